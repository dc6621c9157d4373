package runtime

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"sync"
	"syscall"

	"k8s.io/klog/v2"
)

// A runtime cancels the calls of a client that disconnects. A container that was starting is then killed, and nobody can tell
// whether its program had begun to run. A job could thus run twice or never. A keeper process therefore holds open the connection that
// carries create and start calls. If the agent is killed, the runtime completes those calls and the next agent sees the results.

// keeperScript waits for the agent to exit, then holds the connection for another minute, so that the agent's calls can
// finish. The connection carries no events, so no data accumulates.
const keeperScript = "read -r _ <&3; exec sleep 60"

// uninterruptibleConn is a connection that a keeper holds open too.
type uninterruptibleConn struct {
	net.Conn
	stopKeeper func() // kills the keeper; idempotent
}

// Close closes the connection and kills its keeper.
func (c *uninterruptibleConn) Close() error {
	err := c.Conn.Close()
	c.stopKeeper()
	return err
}

// dialUninterruptible connects to a Unix socket and starts a keeper on a best-effort basis.
func dialUninterruptible(ctx context.Context, endpoint string) (net.Conn, error) {
	conn, err := dialSocket(ctx, endpoint)
	if err != nil {
		return nil, err
	}
	stopKeeper, err := startKeeper(conn)
	if err != nil {
		klog.InfoS("Cannot hold the connection to the runtime open: a container that is starting when the agent is killed may start twice",
			"err", err)
		return conn, nil
	}
	return &uninterruptibleConn{Conn: conn, stopKeeper: stopKeeper}, nil
}

// startKeeper starts a keeper for conn and returns a function that kills it.
func startKeeper(conn net.Conn) (stopKeeper func(), err error) {
	socket, ok := conn.(*net.UnixConn)
	if !ok {
		return nil, fmt.Errorf("%T is not a unix socket", conn)
	}
	socketFile, err := socket.File()
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, socketFile.Close()) }()
	// The write end lives as long as this process.
	read, write, err := os.Pipe()
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, read.Close()) }()
	keeper := exec.Command("/bin/sh", "-c", keeperScript) //nolint:noctx // it outlives every context on purpose
	keeper.ExtraFiles = []*os.File{read, socketFile}
	keeper.SysProcAttr = &syscall.SysProcAttr{Setsid: true} // detach from terminal signals
	if err := errors.Join(keeper.Start(), setNonblocking(socket)); err != nil {
		return nil, errors.Join(err, write.Close())
	}
	return sync.OnceFunc(func() {
		// An error means that the keeper has already exited. Wait reaps the process.
		_ = keeper.Process.Kill()
		_ = keeper.Wait()
		_ = write.Close()
	}), nil
}

// setNonblocking restores the socket's mode. Passing a duplicate to a child process makes both descriptors blocking.
func setNonblocking(socket *net.UnixConn) error {
	raw, err := socket.SyscallConn()
	if err != nil {
		return err
	}
	var setErr error
	err = raw.Control(func(fd uintptr) { setErr = syscall.SetNonblock(int(fd), true) })
	return errors.Join(err, setErr)
}
