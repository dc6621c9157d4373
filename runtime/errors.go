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

// ErrorClass says what kind of failure an [Error] is. Its String method returns one word, such as "notfound".
type ErrorClass = pod.Class

// The classes of errors.
const (
	ClassNone         ErrorClass = pod.ClassNone         // no error
	ClassUnknown      ErrorClass = pod.ClassUnknown      // no other class applies
	ClassNotFound     ErrorClass = pod.ClassNotFound     // the sandbox, container or image does not exist
	ClassExists       ErrorClass = pod.ClassExists       // the attempt number was used before
	ClassUnavailable  ErrorClass = pod.ClassUnavailable  // the runtime or the registry cannot be reached
	ClassDeadline     ErrorClass = pod.ClassDeadline     // the call timed out
	ClassCancelled    ErrorClass = pod.ClassCancelled    // the caller cancelled the call
	ClassInvalid      ErrorClass = pod.ClassInvalid      // repeating the request cannot succeed
	ClassUnauthorized ErrorClass = pod.ClassUnauthorized // a registry refused the credentials
	ClassNetwork      ErrorClass = pod.ClassNetwork      // the pod network is not ready
	ClassConflict     ErrorClass = pod.ClassConflict     // something else holds a resource, such as a host port
	ClassMissing      ErrorClass = pod.ClassMissing      // something that the pod refers to does not exist, such as a Secret
)

// ClassOf returns the class of the first [Error] that err is or wraps. It returns ClassNone for nil, and ClassUnknown
// for other errors.
func ClassOf(err error) ErrorClass { return pod.ClassOf(err) }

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
