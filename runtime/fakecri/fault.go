package fakecri

import (
	"context"
	"path"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	runtimeapi "k8s.io/cri-api/pkg/apis/runtime/v1"
)

// Mode is the way in which a [Fault] affects a call.
type Mode int

const (
	// FailBefore returns the error without executing the call.
	FailBefore Mode = iota
	// FailAfter executes the call and then returns the error, which simulates a lost response.
	FailAfter
	// Late executes the call only after the caller has canceled it and Delay has passed.
	Late
	// HangBefore blocks until the call is canceled, without executing it.
	HangBefore
	// HangAfter executes the call and then blocks until it is canceled.
	HangAfter
	// Slow executes the call after Delay, unless it is canceled first.
	Slow
)

// Fault describes a failure to inject into the calls that match all of its filters.
type Fault struct {
	// RPC is a method name, such as "StartContainer". Empty matches all methods. "Event" matches the publishing of a
	// container event, which is then dropped.
	RPC string
	// Container, UID and Image filter by container name, pod UID and image name. Empty matches all.
	Container, UID, Image string
	// Match is an optional additional filter. It runs with the server's lock held and must not call the server.
	Match func(Call) bool
	// Nth is the first matching call to affect, counted from 1. Zero means 1.
	Nth int
	// Times is the number of calls to affect. Zero means one, and a negative number means all.
	Times int
	// Mode is FailBefore by default.
	Mode Mode
	// Err is the error to return. It defaults to Unavailable.
	Err error
	// Delay is for Late and Slow.
	Delay time.Duration

	seen, applied int
}

// Inject adds a fault and returns a function that removes it. If several faults match a call, the oldest applies.
func (s *Server) Inject(f Fault) (remove func()) {
	if f.Err == nil {
		f.Err = status.Error(codes.Unavailable, "injected fault")
	}
	f.Nth, f.Times = max(f.Nth, 1), max(f.Times, -1)
	if f.Times == 0 {
		f.Times = 1
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.faults = append(s.faults, &f)
	return func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		f.Times = 0
	}
}

// ClearFaults removes all faults. It does not unblock hanging calls.
func (s *Server) ClearFaults() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.faults = nil
}

func (s *Server) nextFaultLocked(call Call) *Fault {
	for _, f := range s.faults {
		if !f.matches(call) {
			continue
		}
		f.seen++
		if f.seen >= f.Nth && (f.Times < 0 || f.applied < f.Times) {
			f.applied++
			copied := *f
			return &copied
		}
	}
	return nil
}

func (f *Fault) matches(call Call) bool {
	if f.RPC == "" && call.RPC == eventCall {
		return false
	}
	accepts := func(want, got string) bool { return want == "" || want == got }
	return accepts(f.RPC, call.RPC) && accepts(f.Container, call.Container) && accepts(f.UID, call.UID) &&
		accepts(f.Image, call.Image) && (f.Match == nil || f.Match(call))
}

// serve intercepts a unary call to record it and to apply faults and latency.
func (s *Server) serve(ctx context.Context, req any, info *grpc.UnaryServerInfo, handler grpc.UnaryHandler) (any, error) {
	rpc := path.Base(info.FullMethod)
	index, fault := s.recordCallStart(rpc, req)
	resp, err := s.withFault(ctx, fault, req, func(ctx context.Context, req any) (any, error) {
		if err := s.sleep(ctx, s.latency(rpc)); err != nil {
			return nil, err
		}
		return handler(ctx, req)
	})
	s.recordCallEnd(index, resp, err)
	return resp, err
}

func (s *Server) latency(rpc string) time.Duration {
	if latency, found := s.options.Latency[rpc]; found {
		return latency
	}
	return s.options.Latency[""]
}

func (s *Server) withFault(ctx context.Context, f *Fault, req any, handler grpc.UnaryHandler) (any, error) {
	if f == nil {
		return handler(ctx, req)
	}
	switch f.Mode {
	case FailBefore:
		return nil, f.Err
	case FailAfter:
		if _, err := handler(ctx, req); err != nil {
			return nil, err
		}
		return nil, f.Err
	case Late:
		s.hang(ctx)
		serverCtx := channelContext{s.closed}
		if err := s.sleep(serverCtx, f.Delay); err != nil {
			return nil, err
		}
		return handler(serverCtx, req)
	case HangBefore:
		s.hang(ctx)
		return nil, contextError(ctx)
	case HangAfter:
		_, err := handler(ctx, req)
		s.hang(ctx)
		if err == nil {
			err = contextError(ctx)
		}
		return nil, err
	case Slow:
		if err := s.sleep(ctx, f.Delay); err != nil {
			return nil, err
		}
		return handler(ctx, req)
	default:
		panic("fakecri: unknown fault mode")
	}
}

func (s *Server) hang(ctx context.Context) {
	select {
	case <-ctx.Done():
	case <-s.closed:
	}
}

func (s *Server) sleep(ctx context.Context, d time.Duration) error {
	if d <= 0 {
		return nil
	}
	timer := time.NewTimer(d)
	defer timer.Stop()
	select {
	case <-timer.C:
		return nil
	case <-ctx.Done():
		return contextError(ctx)
	case <-s.closed:
		return status.Error(codes.Unavailable, "the fake runtime is closed")
	}
}

func contextError(ctx context.Context) error {
	if err := ctx.Err(); err != nil {
		return status.FromContextError(err).Err()
	}
	return status.Error(codes.Unavailable, "the fake runtime is closed")
}

func isKnownRPC(name string) bool {
	if name == eventCall || name == "GetContainerEvents" {
		return true
	}
	for _, desc := range []grpc.ServiceDesc{runtimeapi.RuntimeService_ServiceDesc, runtimeapi.ImageService_ServiceDesc} {
		for _, method := range desc.Methods {
			if method.MethodName == name {
				return true
			}
		}
	}
	return false
}
