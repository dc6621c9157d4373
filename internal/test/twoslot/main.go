// Command twoslot is a small TCP server for the two slots of a hot upgrade. Each
// connection gets one line that says who answered, and is closed.
//
//	twoslot serve ADDRESS DIR   serve, as SIDECARSET_VERSION and its like say
//	twoslot ready DIR           wait until serve has taken over, or has nothing to do
//
// Both slots are in one pod, so they have its network, and DIR is a volume of both. The
// side that serves waits at a socket in DIR for one that is to take over, and hands it
// the listening socket: connections that nobody took yet are not lost. Then it finishes
// the connections that it has, and idles.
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

// Files below DIR and, as readyFile, in the container's own file system.
const (
	handoverSocket = "handover.sock"
	readyFile      = "/tmp/twoslot.ready"
)

// patience is how long the other side may take to hand over before the new one listens
// for itself.
const patience = 10 * time.Second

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

// ready waits for the process of the same container.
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

// version reads one of the variables of the contract.
func version(name string) int64 {
	n, err := strconv.ParseInt(os.Getenv(name), 10, 64)
	if err != nil {
		return 0
	}
	return n
}

// serve is the program of a slot. A container that is upgraded cold has neither
// variable, and serves.
func serve(ctx context.Context, address, dir string) error {
	own, other := version("SIDECARSET_VERSION"), version("SIDECARSET_VERSION_ALT")
	_, slotted := os.LookupEnv("SIDECARSET_VERSION")
	if slotted && (own == 0 || other > own) { // the empty slot, or the older side, started again
		return idle(ctx)
	}
	listener, err := takeOver(ctx, address, dir, other > 0)
	if err != nil {
		return err
	}
	s := &server{listener: listener, line: fmt.Sprintf("version %s, number %d\n", os.Getenv("TWOSLOT_VERSION"), own)}
	var parts sync.WaitGroup
	parts.Go(s.accept)
	if err := isReady(); err != nil {
		return err
	}
	handed, err := s.handOver(ctx, filepath.Join(dir, handoverSocket))
	s.stop()
	parts.Wait()
	if handed && err == nil {
		return idle(ctx)
	}
	return err
}

func isReady() error { return os.WriteFile(readyFile, nil, 0o600) }

func idle(ctx context.Context) error {
	if err := isReady(); err != nil {
		return err
	}
	<-ctx.Done()
	return nil
}

// takeOver returns the listening socket: that of the other side if it has one, and else
// an own one.
func takeOver(ctx context.Context, address, dir string, fromOther bool) (*net.TCPListener, error) {
	if fromOther {
		if l, err := receive(filepath.Join(dir, handoverSocket)); err == nil {
			return l, nil
		}
	}
	deadline := time.Now().Add(patience)
	for {
		var config net.ListenConfig
		l, err := config.Listen(ctx, "tcp", address)
		if err == nil {
			tcp, ok := l.(*net.TCPListener)
			if !ok {
				return nil, fmt.Errorf("%T is no TCP listener", l)
			}
			return tcp, nil
		}
		if time.Now().After(deadline) || ctx.Err() != nil {
			return nil, err
		}
		time.Sleep(10 * time.Millisecond)
	}
}

// receive asks the side that serves for its listening socket.
func receive(path string) (*net.TCPListener, error) {
	conn, err := net.DialUnix("unix", nil, &net.UnixAddr{Name: path, Net: "unix"})
	if err != nil {
		return nil, err
	}
	defer func() { _ = conn.Close() }()
	if err := conn.SetDeadline(time.Now().Add(patience)); err != nil {
		return nil, err
	}
	rights := make([]byte, syscall.CmsgSpace(4))
	_, n, _, _, err := conn.ReadMsgUnix(make([]byte, 1), rights)
	if err != nil {
		return nil, err
	}
	messages, err := syscall.ParseSocketControlMessage(rights[:n])
	if err != nil || len(messages) != 1 {
		return nil, fmt.Errorf("no socket came: %w", err)
	}
	fds, err := syscall.ParseUnixRights(&messages[0])
	if err != nil || len(fds) != 1 {
		return nil, fmt.Errorf("no socket came: %w", err)
	}
	file := os.NewFile(uintptr(fds[0]), "listener")
	defer func() { _ = file.Close() }()
	l, err := net.FileListener(file)
	if err != nil {
		return nil, err
	}
	tcp, ok := l.(*net.TCPListener)
	if !ok {
		return nil, fmt.Errorf("%T is no TCP listener", l)
	}
	return tcp, nil
}

// server answers connections.
type server struct {
	listener *net.TCPListener
	line     string
	leaving  atomic.Bool
	open     sync.WaitGroup
}

// accept answers connections until the server leaves.
func (s *server) accept() {
	for {
		conn, err := s.listener.AcceptTCP()
		if err != nil {
			if s.leaving.Load() {
				s.open.Wait()
				return
			}
			time.Sleep(time.Millisecond)
			continue
		}
		s.open.Go(func() {
			_, _ = conn.Write([]byte(s.line)) // the client may have gone
			_ = conn.Close()
		})
	}
}

// stop ends accept without closing the socket of the other side: a deadline in the past
// wakes it, and what waits in the queue stays there.
func (s *server) stop() {
	s.leaving.Store(true)
	_ = s.listener.SetDeadline(time.Unix(1, 0))
}

// handOver waits for another side that asks for the listening socket. It returns false
// when the server is to end instead.
func (s *server) handOver(ctx context.Context, path string) (handed bool, err error) {
	fresh := path + ".new"
	_ = os.Remove(fresh)
	door, err := net.ListenUnix("unix", &net.UnixAddr{Name: fresh, Net: "unix"})
	if err != nil {
		return false, err
	}
	door.SetUnlinkOnClose(false)
	defer func() { _ = door.Close() }()
	if err := os.Rename(fresh, path); err != nil {
		return false, err
	}
	defer context.AfterFunc(ctx, func() { _ = door.Close() })()
	for {
		conn, err := door.AcceptUnix()
		if ctx.Err() != nil {
			return false, nil
		}
		if err != nil {
			return false, err
		}
		err = s.give(conn)
		_ = conn.Close()
		if err == nil {
			return true, nil
		}
	}
}

func (s *server) give(conn *net.UnixConn) error {
	file, err := s.listener.File()
	if err != nil {
		return err
	}
	defer func() { _ = file.Close() }()
	_, _, err = conn.WriteMsgUnix([]byte{0}, syscall.UnixRights(int(file.Fd())), nil)
	return err
}
