package cgroups

import (
	"errors"
	"fmt"
	"io"
	"net"
	"strings"

	"github.com/godbus/dbus/v5"

	"nodelet.dev/nodelet/internal/pod"
)

// systemdError classifies a systemd or D-Bus error, and strips the unit properties that the library adds to it.
func systemdError(n Name, d Driver, err error) error {
	if err == nil || d != Systemd {
		return err
	}
	if busErr, is := errors.AsType[dbus.Error](err); is {
		return pod.Errorf(classifyDBusError(busErr.Name), "", "systemd rejected the request for unit %s: %w (%s)", n.unit(), busErr, busErr.Name)
	}
	// A call that is pending when the bus closes gets the error of the connection's read.
	isClosed := errors.Is(err, dbus.ErrClosed) || errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF)
	if _, is := errors.AsType[*net.OpError](err); is || isClosed {
		return pod.Errorf(pod.ClassUnavailable, "", "systemd cannot be reached over the system bus: %w", err)
	}
	return err
}

// classifyDBusError classifies a D-Bus error name.
func classifyDBusError(name string) pod.Class {
	_, last, _ := strings.Cut(name, "Error.")
	switch last {
	case "ServiceUnknown", "NameHasNoOwner", "Disconnected", "NoServer", "Spawn.ChildExited":
		return pod.ClassUnavailable
	case "NoReply", "Timeout", "TimedOut":
		return pod.ClassDeadline
	case "InvalidArgs", "PropertyReadOnly", "UnknownProperty", "UnknownMethod", "NotSupported":
		return pod.ClassInvalid
	default:
		return pod.ClassUnknown
	}
}

// wrapError adds context to err and preserves its class.
func wrapError(format string, err error, args ...any) error {
	return pod.Errorf(pod.ClassOf(err), Reason, "%w", fmt.Errorf(format+": %w", append(args, err)...))
}
