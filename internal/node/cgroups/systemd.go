package cgroups

import (
	"errors"
	"fmt"
	"net"
	"strings"

	"github.com/godbus/dbus/v5"

	"nodelet.dev/nodelet/internal/pod"
)

// asked gives what comes back from systemd, or from the way to it, a class, and says it
// without the properties of the unit that the library puts into its texts.
func asked(n Name, d Driver, err error) error {
	if err == nil || d != Systemd {
		return err
	}
	if refused, is := errors.AsType[dbus.Error](err); is {
		return pod.Errorf(classOfBus(refused.Name), "", "systemd refuses it for the unit %s: %w (%s)", n.unit(), refused, refused.Name)
	}
	if _, is := errors.AsType[*net.OpError](err); is || errors.Is(err, dbus.ErrClosed) {
		return pod.Errorf(pod.ClassUnavailable, "", "systemd cannot be reached over the system bus: %w", err)
	}
	return err
}

// classOfBus returns what the name of an error on the bus means.
func classOfBus(name string) pod.Class {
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

// failed tells what could not be done, with the class of the cause.
func failed(format string, err error, args ...any) error {
	return pod.Errorf(pod.ClassOf(err), Reason, "%w", fmt.Errorf(format+": %w", append(args, err)...))
}
