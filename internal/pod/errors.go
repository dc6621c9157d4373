package pod

import (
	"errors"
	"fmt"
)

// Class categorizes runtime errors, so that callers never have to match error text.
type Class uint8

// Error classes.
const (
	ClassNone         Class = iota // no failure
	ClassUnknown                   // anything else
	ClassNotFound                  // the object does not exist
	ClassExists                    // the name is reserved or the object exists
	ClassUnavailable               // the runtime or the registry cannot be reached
	ClassDeadline                  // the call timed out
	ClassCancelled                 // the caller cancelled the call
	ClassInvalid                   // retrying the same request cannot succeed
	ClassUnauthorized              // a registry refused the credentials
	ClassNetwork                   // the pod network is not ready
	ClassConflict                  // something else holds a resource, such as a host port
	ClassMissing                   // an object that the pod references does not exist
)

// String returns the class as one lower-case word.
func (c Class) String() string {
	names := [...]string{
		"none", "unknown", "notfound", "exists", "unavailable", "deadline", "cancelled", "invalid", "unauthorized", "network",
		"conflict", "missing",
	}
	if int(c) < len(names) {
		return names[c]
	}
	return "unknown"
}

// Error is an error with a class and an optional Kubernetes reason for the container status.
type Error struct {
	Class  Class
	Reason string
	Err    error
}

// Errorf returns a new Error. The format supports %w.
func Errorf(class Class, reason, format string, args ...any) *Error {
	return &Error{Class: class, Reason: reason, Err: fmt.Errorf(format, args...)}
}

// Error returns the text of the wrapped error.
func (e *Error) Error() string { return e.Err.Error() }

// Unwrap returns the wrapped error.
func (e *Error) Unwrap() error { return e.Err }

// ClassOf returns the class of an error: ClassNone for nil, ClassUnknown when
// no error in its tree carries one.
func ClassOf(err error) Class {
	if err == nil {
		return ClassNone
	}
	if e, ok := errors.AsType[*Error](err); ok {
		return e.Class
	}
	return ClassUnknown
}

// ReasonOf returns the reason that the error carries, or fallback.
func ReasonOf(err error, fallback string) string {
	if e, ok := errors.AsType[*Error](err); ok && e.Reason != "" {
		return e.Reason
	}
	return fallback
}

// IsPullRefusal reports whether a failed pull was refused, unlike in an outage: access is denied, the image does not exist, or the
// runtime rejects the registry's answer.
func IsPullRefusal(err error) bool {
	class := ClassOf(err)
	return class == ClassUnauthorized || class == ClassNotFound || class == ClassInvalid
}
