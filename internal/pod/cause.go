package pod

import (
	"cmp"
	"errors"
	"fmt"
	"strings"

	"nodelet.dev/nodelet/internal/host/printable"
)

// Cause is why an operation has failed, for people. The message of the error, which the API shows, follows the kubelet instead: each
// layer puts its operation in front, so the cause comes last.
type Cause struct {
	// Text is what went wrong, and the remedy. It may quote the runtime or a registry, so notifications must not send it.
	Text string `json:"text,omitempty"`
	// Subject is the image, the volume or the field that Text is about.
	Subject string  `json:"subject,omitempty"`
	Awaited Awaited `json:"awaited,omitzero"`
	// ImageNotFound means that the registry has answered that it does not have the image.
	ImageNotFound bool `json:"imageNotFound,omitempty"`
}

func (c Cause) String() string {
	if c.Subject == "" {
		return c.Text
	}
	return c.Text + " (" + c.Subject + ")"
}

// Awaited is what a pod needs in order to start. It has only names from the manifests, so notifications may send it.
type Awaited struct {
	// Kind is the kind of an object, or one of the constants below.
	Kind string `json:"kind"`
	// Name includes the namespace of an object. Key is set if only that key of a ConfigMap or Secret is missing.
	Name string `json:"name"`
	Key  string `json:"key,omitempty"`
}

// The kinds of [Awaited] that are not objects.
const (
	AwaitedImage    = "image"
	AwaitedHostPath = "host path"
	AwaitedHostPort = "host port"
)

// String returns a phrase such as "key password of Secret shop/db", or "" for the zero value.
func (a Awaited) String() string {
	switch {
	case a.Kind == "":
		return ""
	case a.Kind == AwaitedImage:
		return a.Kind + " " + printable.Image(a.Name)
	case a.Key != "":
		return fmt.Sprintf("key %s of %s %s", a.Key, a.Kind, a.Name)
	}
	return a.Kind + " " + a.Name
}

// causeError is an error with its cause.
type causeError struct {
	error
	cause Cause
}

func (e *causeError) Unwrap() error { return e.error }

// WithCause adds facts to the cause of an error, and keeps its message. The fields of c that are empty keep their values.
func WithCause(err error, c Cause) error {
	old := CauseOf(err)
	return &causeError{err, Cause{
		Text: cmp.Or(c.Text, old.Text), Subject: cmp.Or(c.Subject, old.Subject), Awaited: cmp.Or(c.Awaited, old.Awaited),
		ImageNotFound: c.ImageNotFound || old.ImageNotFound,
	}}
}

// WithAdvice appends advice to both the message and the cause of an error.
func WithAdvice(err error, advice string) error {
	cause := CauseOf(err)
	cause.Text += "; " + advice
	return &causeError{fmt.Errorf("%w; %s", err, advice), cause}
}

// OperationError returns an Error with the message "cannot OPERATION: ERR". Its cause leaves the operation out.
func OperationError(class Class, reason, operation string, err error) *Error {
	return &Error{Class: class, Reason: reason, Err: &causeError{fmt.Errorf("cannot %s: %w", operation, err), CauseOf(err)}}
}

// CauseOf returns the cause of an error that is not nil. If the error has no cause of its own, the text is its message.
func CauseOf(err error) (cause Cause) {
	switch e := err.(type) { //nolint:errorlint // any other wrapper adds words, which must not be lost
	case *Error:
		return CauseOf(e.Err)
	case *causeError:
		return e.cause
	}
	if inner, found := errors.AsType[*causeError](err); found {
		cause = inner.cause
	}
	cause.Text, cause.Subject = ShortenRuntimeMessage(err.Error()), ""
	return cause
}

// JoinErrors is [errors.Join] for errors with causes. The result awaits what the first of them awaits.
func JoinErrors(errs []error) error {
	var texts []string
	for _, err := range errs {
		if err != nil {
			texts = append(texts, CauseOf(err).String())
		}
	}
	if len(texts) == 0 {
		return nil
	}
	return WithCause(errors.Join(errs...), Cause{Text: strings.Join(texts, "; ")})
}
