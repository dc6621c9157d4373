package pod

import "fmt"

// ReasonFailedMount is the reason of the errors that keep a volume from being set up or mounted.
const ReasonFailedMount = "FailedMount"

// VolumeError wraps an error about one volume of a pod.
func VolumeError(class Class, volume string, err error) error {
	subject := fmt.Sprintf("volume %q", volume)
	return OperationError(class, ReasonFailedMount, "set up "+subject, WithCause(err, Cause{Subject: subject}))
}

// VolumeErrorf returns a [VolumeError] of no particular class. The format supports %w.
func VolumeErrorf(volume, format string, args ...any) error {
	return VolumeError(ClassUnknown, volume, fmt.Errorf(format, args...))
}

// MissingVolumeError is for a volume that waits for something outside the pod. Its class keeps a revision from being blamed.
func MissingVolumeError(volume string, err error) error {
	return VolumeError(ClassMissing, volume, err)
}
