package testenv

import (
	"bufio"
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"maps"
	"net"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/godbus/dbus/v5"
	"golang.org/x/sys/unix"
)

// Logind is a fake system bus with systemd-logind and systemd. It implements inhibitor locks, PrepareForShutdown and
// the inhibit delay for graceful shutdown, and slices for cgroups. It is safe for concurrent use.
type Logind struct {
	listener *net.UnixListener
	dir      string
	wait     sync.WaitGroup

	mu             sync.Mutex // guards the fields below
	conns          map[*net.UnixConn]bool
	delay          time.Duration
	preparing      bool
	locks          int
	reloads        int
	ignoresDropIns bool
	units          units
}

// NewLogind listens on a socket in dir, whose path must be short, and reads drop-ins from dir/logind.conf.d. delay is
// the initial InhibitDelayMaxUSec.
func NewLogind(dir string, delay time.Duration) (*Logind, error) {
	listener, err := net.ListenUnix("unix", &net.UnixAddr{Name: filepath.Join(dir, "bus"), Net: "unix"})
	if err != nil {
		return nil, fmt.Errorf("cannot listen as a system bus: %w", err)
	}
	l := &Logind{listener: listener, dir: dir, delay: delay, conns: map[*net.UnixConn]bool{}, units: units{loaded: map[string]bool{}}}
	l.wait.Go(l.accept)
	return l, nil
}

// Address is the value of DBUS_SYSTEM_BUS_ADDRESS.
func (l *Logind) Address() string { return "unix:path=" + filepath.Join(l.dir, "bus") }

// DropIns is the directory of drop-ins.
func (l *Logind) DropIns() string { return filepath.Join(l.dir, "logind.conf.d") }

// Locks returns the number of held inhibitor locks.
func (l *Logind) Locks() int {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.locks
}

// Reloads returns the number of reload requests.
func (l *Logind) Reloads() int {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.reloads
}

// IgnoreDropIns makes later reloads ignore the drop-ins.
func (l *Logind) IgnoreDropIns() {
	l.mu.Lock()
	l.ignoresDropIns = true
	l.mu.Unlock()
}

// PrepareForShutdown emits PrepareForShutdown: true when a shutdown starts, false when it is canceled.
func (l *Logind) PrepareForShutdown(begins bool) error {
	l.mu.Lock()
	l.preparing = begins
	l.mu.Unlock()
	return l.signal("/org/freedesktop/login1", "org.freedesktop.login1.Manager", "PrepareForShutdown", begins)
}

// signal broadcasts a signal to all clients.
func (l *Logind) signal(path dbus.ObjectPath, iface, member string, body ...any) error {
	l.mu.Lock()
	conns := slices.Collect(maps.Keys(l.conns))
	l.mu.Unlock()
	var all error
	for _, c := range conns {
		all = errors.Join(all, send(c, &dbus.Message{
			Type: dbus.TypeSignal, Headers: map[dbus.HeaderField]dbus.Variant{
				dbus.FieldPath: dbus.MakeVariant(path), dbus.FieldInterface: dbus.MakeVariant(iface), dbus.FieldMember: dbus.MakeVariant(member),
			}, Body: body,
		}))
	}
	return all
}

// DropConnections closes all connections, as a bus restart does. Locks remain held.
func (l *Logind) DropConnections() {
	l.mu.Lock()
	defer l.mu.Unlock()
	for c := range l.conns {
		_ = c.Close() // unblocks its reader
		delete(l.conns, c)
	}
}

// Close stops the bus and waits until all locks are released.
func (l *Logind) Close() error {
	err := l.listener.Close()
	l.DropConnections()
	l.wait.Wait()
	return err
}

func (l *Logind) accept() {
	for {
		c, err := l.listener.AcceptUnix()
		if err != nil {
			return // it is closed
		}
		l.wait.Go(func() {
			l.serve(c)
			l.mu.Lock()
			delete(l.conns, c)
			l.mu.Unlock()
			_ = c.Close() // it may be closed already
		})
	}
}

// serve authenticates a client and then handles its messages.
func (l *Logind) serve(c *net.UnixConn) {
	in := bufio.NewReader(c)
	if !authenticate(c, in) {
		return
	}
	l.mu.Lock()
	l.conns[c] = true
	l.mu.Unlock()
	for {
		m, err := dbus.DecodeMessage(in)
		if err != nil {
			return
		}
		body, name := l.handleCall(m)
		reply := &dbus.Message{Type: dbus.TypeMethodReply, Headers: map[dbus.HeaderField]dbus.Variant{
			dbus.FieldReplySerial: dbus.MakeVariant(m.Serial()), dbus.FieldDestination: dbus.MakeVariant(":1.1"),
		}, Body: body}
		if name != "" {
			reply.Type = dbus.TypeError
			reply.Headers[dbus.FieldErrorName] = dbus.MakeVariant(name)
		}
		err = send(c, reply)
		if len(body) == 1 {
			if fd, is := body[0].(dbus.UnixFD); is {
				_ = unix.Close(int(fd)) // the client has received a duplicate
			}
		}
		if err != nil {
			return
		}
		l.emitJobRemoved()
	}
}

// authenticate runs the SASL handshake, and accepts every client.
func authenticate(c *net.UnixConn, in *bufio.Reader) bool {
	if zero, err := in.ReadByte(); err != nil || zero != 0 {
		return false
	}
	for {
		line, err := in.ReadString('\n')
		if err != nil {
			return false
		}
		answer := "ERROR"
		switch line = strings.TrimSpace(line); {
		case line == "AUTH":
			answer = "REJECTED EXTERNAL"
		case strings.HasPrefix(line, "AUTH EXTERNAL"):
			answer = "OK 0123456789abcdef0123456789abcdef"
		case line == "DATA":
			answer = "OK 0123456789abcdef0123456789abcdef"
		case line == "NEGOTIATE_UNIX_FD":
			answer = "AGREE_UNIX_FD"
		case line == "BEGIN":
			return true
		}
		if _, err := c.Write([]byte(answer + "\r\n")); err != nil {
			return false
		}
	}
}

// handleCall handles a method call. It returns the reply body and, on failure, a D-Bus error name.
func (l *Logind) handleCall(m *dbus.Message) (body []any, failure string) {
	header := func(f dbus.HeaderField) string {
		text, _ := m.Headers[f].Value().(string)
		return text
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	switch call := header(dbus.FieldInterface) + "." + header(dbus.FieldMember); call {
	case "org.freedesktop.DBus.Hello":
		return []any{":1.1"}, ""
	case "org.freedesktop.DBus.AddMatch":
		return nil, ""
	case "org.freedesktop.DBus.Properties.Get":
		switch m.Body[1] {
		case "PreparingForShutdown":
			return []any{dbus.MakeVariant(l.preparing)}, ""
		case "InhibitDelayMaxUSec":
			return []any{dbus.MakeVariant(uint64(l.delay / time.Microsecond))}, ""
		case "Version":
			return []any{dbus.MakeVariant(systemdVersion)}, ""
		}
		return []any{"no such property"}, "org.freedesktop.DBus.Error.UnknownProperty"
	case "org.freedesktop.login1.Manager.Inhibit":
		if l.preparing {
			return []any{"The operation inhibition has been requested for is already running"}, "org.freedesktop.login1.OperationInProgress"
		}
		return l.lock()
	case "org.freedesktop.systemd1.Manager.KillUnit":
		l.reloads++
		if !l.ignoresDropIns {
			l.delay = l.dropInDelay()
		}
		return nil, ""
	default:
		if method, is := strings.CutPrefix(call, "org.freedesktop.systemd1.Manager."); is {
			if body, failure, known := l.units.handleCall(method, m.Body); known {
				return body, failure
			}
		}
		return []any{"no such method: " + call}, "org.freedesktop.DBus.Error.UnknownMethod"
	}
}

// lock gives a client one end of a pipe: the lock is held until that is closed.
func (l *Logind) lock() (body []any, failure string) {
	var ends [2]int
	if err := unix.Pipe2(ends[:], unix.O_CLOEXEC); err != nil {
		return []any{err.Error()}, "org.freedesktop.DBus.Error.Failed"
	}
	l.locks++
	readEnd := os.NewFile(uintptr(ends[0]), "lock")
	l.wait.Go(func() {
		_, _ = readEnd.Read(make([]byte, 1)) // returns EOF when the lock is released
		_ = readEnd.Close()
		l.mu.Lock()
		l.locks--
		l.mu.Unlock()
	})
	return []any{dbus.UnixFD(ends[1])}, ""
}

var inhibitDelay = regexp.MustCompile(`(?m)^InhibitDelayMaxSec=(\d+)$`)

// dropInDelay returns the last InhibitDelayMaxSec in the drop-ins, in the order of their names, or else the current delay.
func (l *Logind) dropInDelay() time.Duration {
	files, _ := filepath.Glob(filepath.Join(l.DropIns(), "*.conf")) // the pattern is valid
	delay := l.delay
	for _, file := range files {
		text, _ := os.ReadFile(file) // an unreadable file sets nothing
		for _, m := range inhibitDelay.FindAllSubmatch(text, -1) {
			if n, err := strconv.Atoi(string(m[1])); err == nil {
				delay = time.Duration(n) * time.Second
			}
		}
	}
	return delay
}

// serialOffset is the offset of a message's serial number, for which the library has no setter.
const serialOffset = 8

func send(c *net.UnixConn, m *dbus.Message) error {
	if len(m.Body) > 0 {
		m.Headers[dbus.FieldSignature] = dbus.MakeVariant(dbus.SignatureOf(m.Body...))
	}
	if fds, err := m.CountFds(); err == nil && fds > 0 {
		m.Headers[dbus.FieldUnixFDs] = dbus.MakeVariant(uint32(fds))
	}
	var b bytes.Buffer
	fds, err := m.EncodeToWithFDs(&b, binary.LittleEndian)
	if err != nil {
		return fmt.Errorf("cannot encode a message: %w", err)
	}
	raw := b.Bytes()
	binary.LittleEndian.PutUint32(raw[serialOffset:], 1)
	var rights []byte
	if len(fds) > 0 {
		rights = unix.UnixRights(fds...)
	}
	if _, _, err := c.WriteMsgUnix(raw, rights, nil); err != nil {
		return fmt.Errorf("cannot send a message: %w", err)
	}
	return nil
}
