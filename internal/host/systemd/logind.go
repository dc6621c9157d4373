package systemd

import (
	"context"
	"errors"
	"fmt"
	"os"
	"time"

	"github.com/godbus/dbus/v5"
	"golang.org/x/sys/unix"
)

// The names of logind and of systemd on the bus.
const (
	logindName   = "org.freedesktop.login1"
	logindPath   = dbus.ObjectPath("/org/freedesktop/login1")
	logindIface  = "org.freedesktop.login1.Manager"
	logindSignal = "PrepareForShutdown"
	logindUnit   = "systemd-logind.service"

	systemdName  = "org.freedesktop.systemd1"
	systemdPath  = dbus.ObjectPath("/org/freedesktop/systemd1")
	systemdIface = "org.freedesktop.systemd1.Manager"
)

// callTimeout bounds each call, and the making of a connection. What is slower at
// boot is tried again.
const callTimeout = 5 * time.Second

// signalsKept is how many signals wait while logind is asked something.
const signalsKept = 16

// link is a connection to logind. It belongs to one goroutine.
//
// The login1 package of go-systemd is not used: it cannot ask for properties of the
// manager, has no bound on its calls, and does not say when the bus is lost.
type link struct {
	conn    *dbus.Conn
	cancel  context.CancelFunc
	signals chan *dbus.Signal // closed when the connection is lost
	// As of the last look.
	preparing bool
	delay     time.Duration
}

// dial connects to the system bus, which DBUS_SYSTEM_BUS_ADDRESS may name, and
// follows the signals of logind. The connection lasts as long as life.
func dial(life, ctx context.Context) (*link, error) {
	life, cancel := context.WithCancel(life)
	bound, over := context.WithTimeout(ctx, callTimeout)
	defer over()
	stop := context.AfterFunc(bound, cancel) // whoever listens there may never answer
	conn, err := dbus.ConnectSystemBus(dbus.WithContext(life))
	if err != nil {
		cancel()
		return nil, fmt.Errorf("cannot reach the system bus: %w", err)
	}
	l := &link{conn: conn, cancel: cancel, signals: make(chan *dbus.Signal, signalsKept)}
	conn.Signal(l.signals)
	err = conn.AddMatchSignalContext(bound, dbus.WithMatchSender(logindName), dbus.WithMatchObjectPath(logindPath),
		dbus.WithMatchInterface(logindIface), dbus.WithMatchMember(logindSignal))
	if err == nil && !stop() {
		err = bound.Err()
	}
	if err != nil {
		l.close()
		return nil, fmt.Errorf("cannot follow systemd-logind on the system bus: %w", err)
	}
	return l, nil
}

func (l *link) close() {
	_ = l.conn.Close() // it may be closed already
	l.cancel()
}

func (l *link) call(ctx context.Context, name string, path dbus.ObjectPath, method string, args ...any) *dbus.Call {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	return l.conn.Object(name, path).CallWithContext(ctx, method, 0, args...)
}

// inhibit takes a lock that delays a shutdown.
func (l *link) inhibit(ctx context.Context) (*os.File, error) {
	var fd dbus.UnixFD
	err := l.call(ctx, logindName, logindPath, logindIface+".Inhibit", "shutdown", "nodelet", "The pods of the node end first",
		"delay").Store(&fd)
	if err != nil {
		return nil, fmt.Errorf("cannot take a lock of systemd-logind that delays a shutdown: %w", err)
	}
	unix.CloseOnExec(int(fd)) // no child may hold up the shutdown
	return os.NewFile(uintptr(fd), "shutdown lock"), nil
}

// look reads what logind is doing, and how long it waits.
func (l *link) look(ctx context.Context) error {
	var usec uint64
	if err := l.property(ctx, "PreparingForShutdown", &l.preparing); err != nil {
		return err
	}
	if err := l.property(ctx, "InhibitDelayMaxUSec", &usec); err != nil {
		return err
	}
	l.delay = time.Duration(min(usec, uint64(maxDelay/time.Microsecond))) * time.Microsecond
	return nil
}

// maxDelay is more than anybody waits; logind says "infinity" as the largest number.
const maxDelay = 365 * 24 * time.Hour

func (l *link) property(ctx context.Context, name string, into any) error {
	var v dbus.Variant
	err := l.call(ctx, logindName, logindPath, "org.freedesktop.DBus.Properties.Get", logindIface, name).Store(&v)
	if err == nil {
		err = v.Store(into)
	}
	if err != nil {
		return fmt.Errorf("cannot ask systemd-logind for %s: %w", name, err)
	}
	return nil
}

// reload makes logind read its configuration. It has no method for that before
// systemd 256, and takes SIGHUP since 244.
func (l *link) reload(ctx context.Context) error {
	err := l.call(ctx, systemdName, systemdPath, systemdIface+".KillUnit", logindUnit, "main", int32(unix.SIGHUP)).Err
	if err != nil {
		return fmt.Errorf("cannot make systemd-logind read its configuration: %w", err)
	}
	return nil
}

// prepares reads the signal of a shutdown.
func prepares(s *dbus.Signal) (begins, ok bool) {
	if s.Path != logindPath || s.Name != logindIface+"."+logindSignal || len(s.Body) != 1 {
		return false, false
	}
	begins, ok = s.Body[0].(bool)
	return begins, ok
}

// MaxShutdownDelay asks logind how long it waits for those who hold a lock.
func MaxShutdownDelay(ctx context.Context) (delay time.Duration, err error) {
	l, err := dial(ctx, ctx)
	if err != nil {
		return 0, err
	}
	defer l.close()
	if err := l.look(ctx); err != nil {
		return 0, err
	}
	return l.delay, nil
}

var errTooShort = errors.New("it did not take it over")
