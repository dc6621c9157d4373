// Command twoslot is a TCP test server that runs in both hot-upgrade slots (containers) of a sidecar.
// It writes its version to each connection and closes it.
//
//	twoslot serve ADDRESS DIR   serve or idle, depending on SIDECARSET_VERSION and SIDECARSET_VERSION_ALT
//	twoslot ready DIR           wait until the server has taken over or is idle
//
// Both slots share the pod's network and the volume DIR. The serving slot passes its listener to the new slot over a
// unix socket in DIR, so queued connections are not lost. It then finishes its open connections and idles.
package main

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"os/signal"
	"path/filepath"
	"strconv"
	"sync"
	"sync/atomic"
	"syscall"
	"time"
)

// The handover socket is in DIR. The ready file is in the container's own file system.
const (
	handoverSocket = "handover.sock"
	readyFile      = "/tmp/twoslot.ready"
)

// handoverTimeout limits the wait for a handover, and then for the port to become free.
const handoverTimeout = 10 * time.Second

func main() {
	if err := run(os.Args[1:]); err != nil {
		fmt.Fprintln(os.Stderr, "twoslot:", err)
		os.Exit(1)
	}
}

func run(args []string) error {
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM, os.Interrupt)
	defer stop()
	switch {
	case len(args) == 3 && args[0] == "serve":
		return serve(ctx, args[1], args[2])
	case len(args) == 2 && args[0] == "ready":
		return ready(ctx)
	}
	return errors.New("usage: twoslot serve ADDRESS DIR, or twoslot ready DIR")
}

// ready waits until the server in the same container is ready.
func ready(ctx context.Context) error {
	for {
		if _, err := os.Stat(readyFile); err == nil {
			return nil
		}
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-time.After(5 * time.Millisecond):
		}
	}
}

// version reads a slot version from the environment, or returns 0.
func version(name string) int64 {
	n, err := strconv.ParseInt(os.Getenv(name), 10, 64)
	if err != nil {
		return 0
	}
	return n
}

// serve runs one slot. With ColdUpgrade, neither version variable is set and it always serves.
func serve(ctx context.Context, address, dir string) error {
	slotVersion, peerVersion := version("SIDECARSET_VERSION"), version("SIDECARSET_VERSION_ALT")
	_, isSlot := os.LookupEnv("SIDECARSET_VERSION")
	if isSlot && (slotVersion == 0 || peerVersion > slotVersion) { // the empty slot, or a restarted old slot
		return idle(ctx)
	}
	listener, err := takeOver(ctx, address, dir, peerVersion > 0)
	if err != nil {
		return err
	}
	s := &server{listener: listener, line: fmt.Sprintf("version %s, number %d\n", os.Getenv("TWOSLOT_VERSION"), slotVersion)}
	var wg sync.WaitGroup
	wg.Go(s.accept)
	if err := markReady(); err != nil {
		return err
	}
	handed, err := s.handOver(ctx, filepath.Join(dir, handoverSocket))
	s.stop()
	wg.Wait()
	if handed && err == nil {
		return idle(ctx)
	}
	return err
}

func markReady() error { return os.WriteFile(readyFile, nil, 0o600) }

func idle(ctx context.Context) error {
	if err := markReady(); err != nil {
		return err
	}
	<-ctx.Done()
	return nil
}

// takeOver receives the other slot's listener, or else opens a new one.
func takeOver(ctx context.Context, address, dir string, fromOther bool) (*net.TCPListener, error) {
	if fromOther {
		if l, err := receive(filepath.Join(dir, handoverSocket)); err == nil {
			return l, nil
		}
	}
	deadline := time.Now().Add(handoverTimeout)
	for {
		var config net.ListenConfig
		l, err := config.Listen(ctx, "tcp", address)
		if err == nil {
			tcp, ok := l.(*net.TCPListener)
			if !ok {
				return nil, fmt.Errorf("%T is not a TCP listener", l)
			}
			return tcp, nil
		}
		if time.Now().After(deadline) || ctx.Err() != nil {
			return nil, err
		}
		time.Sleep(10 * time.Millisecond)
	}
}

// receive requests the listener from the serving slot.
func receive(path string) (*net.TCPListener, error) {
	conn, err := net.DialUnix("unix", nil, &net.UnixAddr{Name: path, Net: "unix"})
	if err != nil {
		return nil, err
	}
	defer func() { _ = conn.Close() }()
	if err := conn.SetDeadline(time.Now().Add(handoverTimeout)); err != nil {
		return nil, err
	}
	rights := make([]byte, syscall.CmsgSpace(4))
	_, n, _, _, err := conn.ReadMsgUnix(make([]byte, 1), rights)
	if err != nil {
		return nil, err
	}
	messages, err := syscall.ParseSocketControlMessage(rights[:n])
	if err != nil || len(messages) != 1 {
		return nil, fmt.Errorf("received no socket: %w", err)
	}
	fds, err := syscall.ParseUnixRights(&messages[0])
	if err != nil || len(fds) != 1 {
		return nil, fmt.Errorf("received no socket: %w", err)
	}
	file := os.NewFile(uintptr(fds[0]), "listener")
	defer func() { _ = file.Close() }()
	l, err := net.FileListener(file)
	if err != nil {
		return nil, err
	}
	tcp, ok := l.(*net.TCPListener)
	if !ok {
		return nil, fmt.Errorf("%T is not a TCP listener", l)
	}
	return tcp, nil
}

// server writes one line to each connection.
type server struct {
	listener *net.TCPListener
	line     string
	stopping atomic.Bool
	open     sync.WaitGroup
}

// accept serves connections until stop is called.
func (s *server) accept() {
	for {
		conn, err := s.listener.AcceptTCP()
		if err != nil {
			if s.stopping.Load() {
				s.open.Wait()
				return
			}
			time.Sleep(time.Millisecond)
			continue
		}
		s.open.Go(func() {
			_, _ = conn.Write([]byte(s.line)) // the client may have disconnected
			_ = conn.Close()
		})
	}
}

// stop interrupts accept with an expired deadline. The shared socket stays open, so queued connections go to the other
// slot.
func (s *server) stop() {
	s.stopping.Store(true)
	_ = s.listener.SetDeadline(time.Unix(1, 0))
}

// handOver waits for the other slot and passes it the listener. It returns false if ctx is done first.
func (s *server) handOver(ctx context.Context, path string) (handed bool, err error) {
	tmp := path + ".new"
	_ = os.Remove(tmp)
	control, err := net.ListenUnix("unix", &net.UnixAddr{Name: tmp, Net: "unix"})
	if err != nil {
		return false, err
	}
	control.SetUnlinkOnClose(false)
	defer func() { _ = control.Close() }()
	if err := os.Rename(tmp, path); err != nil {
		return false, err
	}
	defer context.AfterFunc(ctx, func() { _ = control.Close() })()
	for {
		conn, err := control.AcceptUnix()
		if ctx.Err() != nil {
			return false, nil
		}
		if err != nil {
			return false, err
		}
		err = s.sendListener(conn)
		_ = conn.Close()
		if err == nil {
			return true, nil
		}
	}
}

func (s *server) sendListener(conn *net.UnixConn) error {
	file, err := s.listener.File()
	if err != nil {
		return err
	}
	defer func() { _ = file.Close() }()
	_, _, err = conn.WriteMsgUnix([]byte{0}, syscall.UnixRights(int(file.Fd())), nil)
	return err
}
