package systemd

import (
	"context"
	"fmt"
	"os"
	"time"

	"github.com/godbus/dbus/v5"
	"golang.org/x/sys/unix"
)

// D-Bus names of logind and systemd.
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

// callTimeout limits each call and each connection attempt. Timeouts during a slow boot are retried.
const callTimeout = 5 * time.Second

// signalBuffer is the number of signals buffered during a call.
const signalBuffer = 16

// logindConn is a connection to logind. It is not safe for concurrent use.
//
// The login1 package of go-systemd is not used: it cannot read manager properties, has no call timeouts and does
// not report a lost connection.
type logindConn struct {
	conn    *dbus.Conn
	cancel  context.CancelFunc
	signals chan *dbus.Signal // closed when the connection is lost
	// Set by refresh.
	preparing bool
	delay     time.Duration
}

// dialLogind connects to the system bus, honouring DBUS_SYSTEM_BUS_ADDRESS, and subscribes to logind's signals.
// The connection closes when connCtx is done.
func dialLogind(connCtx, ctx context.Context) (*logindConn, error) {
	connCtx, cancel := context.WithCancel(connCtx)
	callCtx, cancelCall := context.WithTimeout(ctx, callTimeout)
	defer cancelCall()
	stop := context.AfterFunc(callCtx, cancel) // the peer may never respond
	conn, err := dbus.ConnectSystemBus(dbus.WithContext(connCtx))
	if err != nil {
		cancel()
		return nil, fmt.Errorf("cannot reach the system bus: %w", err)
	}
	l := &logindConn{conn: conn, cancel: cancel, signals: make(chan *dbus.Signal, signalBuffer)}
	conn.Signal(l.signals)
	err = conn.AddMatchSignalContext(callCtx, dbus.WithMatchSender(logindName), dbus.WithMatchObjectPath(logindPath),
		dbus.WithMatchInterface(logindIface), dbus.WithMatchMember(logindSignal))
	if err == nil && !stop() {
		err = callCtx.Err()
	}
	if err != nil {
		l.close()
		return nil, fmt.Errorf("cannot subscribe to systemd-logind on the system bus: %w", err)
	}
	return l, nil
}

func (l *logindConn) close() {
	_ = l.conn.Close() // it may be closed already
	l.cancel()
}

func (l *logindConn) call(ctx context.Context, name string, path dbus.ObjectPath, method string, args ...any) *dbus.Call {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	return l.conn.Object(name, path).CallWithContext(ctx, method, 0, args...)
}

// inhibit takes a lock that delays a shutdown.
func (l *logindConn) inhibit(ctx context.Context) (*os.File, error) {
	var fd dbus.UnixFD
	err := l.call(ctx, logindName, logindPath, logindIface+".Inhibit", "shutdown", "nodelet", "Terminating the node's pods",
		"delay").Store(&fd)
	if err != nil {
		return nil, fmt.Errorf("cannot take a shutdown inhibitor lock from systemd-logind: %w", err)
	}
	unix.CloseOnExec(int(fd)) // child processes must not inherit the lock
	return os.NewFile(uintptr(fd), "shutdown lock"), nil
}

// refresh reads whether a shutdown is in progress, and the maximum inhibitor delay.
func (l *logindConn) refresh(ctx context.Context) error {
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

// maxDelay caps the delay, because logind reports "infinity" as the largest uint64.
const maxDelay = 365 * 24 * time.Hour

func (l *logindConn) property(ctx context.Context, name string, into any) error {
	var v dbus.Variant
	err := l.call(ctx, logindName, logindPath, "org.freedesktop.DBus.Properties.Get", logindIface, name).Store(&v)
	if err == nil {
		err = v.Store(into)
	}
	if err != nil {
		return fmt.Errorf("cannot read the property %s of systemd-logind: %w", name, err)
	}
	return nil
}

// reload reloads logind's configuration with SIGHUP, which works since systemd 244. There is no D-Bus method before 256.
func (l *logindConn) reload(ctx context.Context) error {
	err := l.call(ctx, systemdName, systemdPath, systemdIface+".KillUnit", logindUnit, "main", int32(unix.SIGHUP)).Err
	if err != nil {
		return fmt.Errorf("cannot reload systemd-logind: %w", err)
	}
	return nil
}

// parsePrepareForShutdown decodes a PrepareForShutdown signal.
func parsePrepareForShutdown(s *dbus.Signal) (begins, ok bool) {
	if s.Path != logindPath || s.Name != logindIface+"."+logindSignal || len(s.Body) != 1 {
		return false, false
	}
	begins, ok = s.Body[0].(bool)
	return begins, ok
}

// MaxShutdownDelay returns how long logind waits for inhibitor locks.
func MaxShutdownDelay(ctx context.Context) (delay time.Duration, err error) {
	l, err := dialLogind(ctx, ctx)
	if err != nil {
		return 0, err
	}
	defer l.close()
	if err := l.refresh(ctx); err != nil {
		return 0, err
	}
	return l.delay, nil
}
