package runtime

import (
	"context"
	"errors"
	"fmt"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"nodelet.dev/nodelet/internal/pod"
)

// Reasons that Kubernetes shows for failures of the runtime.
const (
	ReasonCreateSandbox   = "CreatePodSandboxError"
	ReasonNetwork         = "NetworkNotReady"
	ReasonKillSandbox     = "KillPodSandboxError"
	ReasonCreateContainer = "CreateContainerError"
	ReasonRunContainer    = "RunContainerError"
	ReasonKillContainer   = "KillContainerError"
	ReasonPull            = "ErrImagePull"
	ReasonRegistry        = "RegistryUnavailable"
	ReasonNeverPull       = "ErrImageNeverPull"
	ReasonInvalidImage    = "InvalidImageName"
	ReasonInspectImage    = "ImageInspectError"
	ReasonSignature       = "SignatureValidationFailed"
)

// wrapError classifies err and prefixes it with "cannot " and the formatted operation. It returns nil for nil.
func wrapError(err error, reason, format string, args ...any) error {
	if err == nil {
		return nil
	}
	return &pod.Error{Class: classOf(err), Reason: reason, Err: fmt.Errorf("cannot "+format+": %w", append(args, trimRPCPrefix(err))...)}
}

// rpcError omits gRPC's prefix from an error message, which users read in events and statuses.
type rpcError struct{ err error }

func (e rpcError) Error() string {
	if isCRIDisabled(e.err) {
		return criDisabledMessage
	}
	return status.Convert(e.err).Message()
}

func (e rpcError) Unwrap() error { return e.err }

func trimRPCPrefix(err error) error {
	if _, ok := status.FromError(err); !ok {
		return err
	}
	return rpcError{err}
}

// classOf classifies an error by its gRPC status. A runtime without a CRI service counts as unavailable.
func classOf(err error) pod.Class {
	if class := pod.ClassOf(err); class != pod.ClassUnknown {
		return class
	}
	switch {
	case errors.Is(err, context.DeadlineExceeded):
		return pod.ClassDeadline
	case errors.Is(err, context.Canceled):
		return pod.ClassCancelled
	case isCRIDisabled(err):
		return pod.ClassUnavailable
	}
	switch status.Code(err) {
	case codes.OK:
		return pod.ClassNone
	case codes.NotFound:
		return pod.ClassNotFound
	case codes.AlreadyExists:
		return pod.ClassExists
	case codes.Unavailable:
		return pod.ClassUnavailable
	case codes.DeadlineExceeded:
		return pod.ClassDeadline
	case codes.Canceled:
		return pod.ClassCancelled
	case codes.InvalidArgument, codes.FailedPrecondition, codes.OutOfRange, codes.Unimplemented:
		return pod.ClassInvalid
	case codes.Unauthenticated, codes.PermissionDenied:
		return pod.ClassUnauthorized
	case codes.Unknown, codes.Internal, codes.Aborted, codes.ResourceExhausted, codes.DataLoss:
		return pod.ClassUnknown
	}
	return pod.ClassUnknown
}

func isNotFound(err error) bool { return classOf(err) == pod.ClassNotFound }

// isUnimplemented reports whether the runtime serves CRI but lacks the method.
func isUnimplemented(err error) bool {
	if err == nil || isCRIDisabled(err) {
		return false
	}
	for e := err; e != nil; e = errors.Unwrap(e) {
		if status.Code(e) == codes.Unimplemented {
			return true
		}
	}
	return false
}
