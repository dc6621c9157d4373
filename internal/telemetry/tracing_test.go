package telemetry

import (
	"context"
	"errors"
	"net"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/codes"
	sdktrace "go.opentelemetry.io/otel/sdk/trace"
	"go.opentelemetry.io/otel/sdk/trace/tracetest"
	collector "go.opentelemetry.io/proto/otlp/collector/trace/v1"
	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"
)

// TestSpanTree checks for a span per action, a child span per CRI call, and none for a call without a parent.
func TestSpanTree(t *testing.T) {
	exporter := tracetest.NewInMemoryExporter()
	tr := newWithExporter(exporter, Options{PerMillion: million, Node: "edge", Version: "v1"})
	parentlessCtx, end := tr.Call(t.Context(), "ListContainers")
	require.Equal(t, t.Context(), parentlessCtx)
	end(nil)
	spanCtx, endBatch := tr.Start(t.Context(), "batch", attribute.String("k8s.pod.name", "web"))
	call, endCall := tr.Call(spanCtx, "StartContainer")
	sent, ok := metadata.FromOutgoingContext(call)
	require.True(t, ok)
	endCall(errors.New("no such container"))
	_, endPull := tr.Call(spanCtx, "PullImage")
	endPull(nil)
	endBatch(nil)
	require.NoError(t, tr.provider.ForceFlush(t.Context()))
	spans := exporter.GetSpans()
	require.Len(t, spans, 3)
	start, pull, batch := spans[0], spans[1], spans[2]
	require.Equal(t, "batch", batch.Name)
	require.False(t, batch.Parent.IsValid())
	require.Contains(t, batch.Attributes, attribute.String("k8s.pod.name", "web"))
	require.Contains(t, batch.Resource.Attributes(), attribute.String("k8s.node.name", "edge"))
	require.Contains(t, batch.Resource.Attributes(), attribute.String("service.name", "nodelet"))
	require.Equal(t, codes.Unset, batch.Status.Code)
	require.Equal(t, "runtime.v1.RuntimeService/StartContainer", start.Name)
	require.Equal(t, batch.SpanContext.SpanID(), start.Parent.SpanID())
	require.Equal(t, batch.SpanContext.TraceID(), start.SpanContext.TraceID())
	require.Equal(t, sdktrace.Status{Code: codes.Error, Description: "no such container"}, start.Status)
	require.Equal(t, []string{"00-" + start.SpanContext.TraceID().String() + "-" + start.SpanContext.SpanID().String() + "-01"}, sent.Get("traceparent"))
	require.Equal(t, "runtime.v1.ImageService/PullImage", pull.Name)
	require.NoError(t, tr.Shutdown(t.Context()))
}

// TestNilTracer checks that a nil Tracer does not allocate.
func TestNilTracer(t *testing.T) {
	var tr *Tracer
	require.NoError(t, tr.Connect(t.Context()))
	ctx := t.Context()
	require.Zero(t, testing.AllocsPerRun(100, func() {
		_, end := tr.Start(ctx, "batch")
		end(nil)
		_, end = tr.Call(ctx, "Status")
		end(nil)
	}))
	require.NoError(t, tr.Shutdown(t.Context()))
}

// TestSampling checks that whole traces are sampled at about the configured rate.
func TestSampling(t *testing.T) {
	exporter := tracetest.NewInMemoryExporter()
	tr := newWithExporter(exporter, Options{PerMillion: 500_000})
	for range 400 {
		spanCtx, end := tr.Start(t.Context(), "batch")
		_, endCall := tr.Call(spanCtx, "Status")
		endCall(nil)
		end(nil)
	}
	require.NoError(t, tr.provider.ForceFlush(t.Context()))
	spans := exporter.GetSpans()
	require.Zero(t, len(spans)%2)
	require.InDelta(t, 200, len(spans)/2, 80)
	require.NoError(t, tr.Shutdown(t.Context()))
}

// fakeCollector is an OTLP collector.
type fakeCollector struct {
	collector.UnimplementedTraceServiceServer

	mu    sync.Mutex // guards names
	names []string
}

func (s *fakeCollector) Export(_ context.Context, r *collector.ExportTraceServiceRequest) (*collector.ExportTraceServiceResponse, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, resource := range r.GetResourceSpans() {
		for _, scope := range resource.GetScopeSpans() {
			for _, span := range scope.GetSpans() {
				s.names = append(s.names, span.GetName())
			}
		}
	}
	return &collector.ExportTraceServiceResponse{}, nil
}

// TestOTLP checks that spans reach a collector, including those flushed at shutdown.
func TestOTLP(t *testing.T) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	server, s := grpc.NewServer(), &fakeCollector{}
	collector.RegisterTraceServiceServer(server, s)
	ended := make(chan error, 1)
	go func() { ended <- server.Serve(l) }()
	tr := New(Options{Endpoint: l.Addr().String(), PerMillion: million})
	require.NoError(t, tr.Connect(t.Context()))
	_, end := tr.Start(t.Context(), "batch")
	end(nil)
	require.NoError(t, tr.Shutdown(t.Context()))
	s.mu.Lock()
	require.Equal(t, []string{"batch"}, s.names)
	s.mu.Unlock()
	server.Stop()
	require.NoError(t, <-ended)
}

// TestNoCollector checks that an unreachable collector blocks nothing.
func TestNoCollector(t *testing.T) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	require.NoError(t, l.Close())
	tr := New(Options{Endpoint: l.Addr().String(), PerMillion: million})
	require.NoError(t, tr.Connect(t.Context()))
	_, end := tr.Start(t.Context(), "batch")
	end(nil)
	began := time.Now()
	require.ErrorIs(t, tr.Shutdown(t.Context()), context.DeadlineExceeded)
	require.Less(t, time.Since(began), 10*shutdownTimeout)
}
