package main

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"os/signal"
	"strings"
	"syscall"
	"time"
)

const (
	socket = "/run/nodeinit.sock"
	// restartDelay is RestartSec, which is 10 s in the packaged unit.
	restartDelay = time.Second
	// stopTimeout is systemd's default TimeoutStopSec.
	stopTimeout = 90 * time.Second
)

// kubeletCommand is ExecStart of kubeadm's drop-in, 10-kubeadm.conf, with its Environment and EnvironmentFile lines.
const kubeletCommand = `set -af
KUBELET_KUBECONFIG_ARGS="--bootstrap-kubeconfig=/etc/kubernetes/bootstrap-kubelet.conf --kubeconfig=/etc/kubernetes/kubelet.conf"
KUBELET_CONFIG_ARGS="--config=/var/lib/kubelet/config.yaml"
for file in /var/lib/kubelet/kubeadm-flags.env /etc/default/kubelet; do [ ! -e $file ] || . $file; done
exec kubelet $KUBELET_KUBECONFIG_ARGS $KUBELET_CONFIG_ARGS $KUBELET_KUBEADM_ARGS $KUBELET_EXTRA_ARGS`

// unit is a service with Restart=always. The supervisor's loop owns its fields.
type unit struct {
	name, command string
	shouldRun     bool
	pid           int
	exited        time.Time
}

type units map[string]*unit

// supervise serves systemctl, restarts units and reaps orphans until standard input closes.
func supervise() error {
	all := units{
		"containerd": {name: "containerd", command: "exec containerd"},
		"kubelet":    {name: "kubelet", command: kubeletCommand},
		"nodelet":    {name: "nodelet", command: "exec nodelet run"},
	}
	listener, err := new(net.ListenConfig).Listen(context.Background(), "unix", socket)
	if err != nil {
		return err
	}
	requests, done := make(chan net.Conn), make(chan error)
	go func() {
		for {
			conn, err := listener.Accept()
			if err != nil {
				done <- err
				return
			}
			requests <- conn
		}
	}()
	go func() {
		_, err := io.Copy(io.Discard, os.Stdin)
		done <- err
	}()
	children, tick := make(chan os.Signal, 1), time.Tick(restartDelay/4)
	signal.Notify(children, syscall.SIGCHLD)
	fmt.Println("ready")
	for {
		select {
		case err := <-done:
			return err
		case conn := <-requests:
			if err := all.serve(conn); err != nil {
				fmt.Fprint(conn, err)
			}
			_ = conn.Close()
		case <-children:
			all.reap()
		case <-tick:
			if err := all.restartExited(); err != nil {
				return err
			}
		}
	}
}

func (all units) restartExited() (err error) {
	for _, u := range all {
		if u.shouldRun && time.Since(u.exited) >= restartDelay {
			err = errors.Join(err, u.start())
		}
	}
	return err
}

func (all units) reap() {
	for {
		var status syscall.WaitStatus
		pid, err := syscall.Wait4(-1, &status, syscall.WNOHANG, nil)
		if err != nil || pid == 0 {
			return
		}
		for _, u := range all {
			if u.pid == pid {
				u.pid, u.exited = 0, time.Now()
				fmt.Fprintf(os.Stderr, "%s %s exited with status %d\n", u.exited.Format(time.TimeOnly), u.name, status.ExitStatus())
			}
		}
	}
}

// serve runs one systemctl command. kubeadm parses the messages "Loaded: not-found" and "active".
func (all units) serve(conn net.Conn) error {
	line, err := bufio.NewReader(conn).ReadString('\n')
	if err != nil {
		return err
	}
	// A node never boots again, so enabling or disabling a unit has only its immediate effect.
	line = strings.NewReplacer("enable --now ", "start ", "disable --now ", "stop ").Replace(line)
	verb, name, _ := strings.Cut(strings.TrimSpace(line), " ")
	u, found := all[strings.TrimSuffix(name, ".service")]
	switch {
	case verb == "daemon-reload":
		return nil
	case !found:
		return fmt.Errorf("unit %q: Loaded: not-found", name)
	}
	switch verb {
	case "is-enabled":
		return nil
	case "status", "is-active":
		if u.pid == 0 {
			return errors.New("inactive")
		}
		return nil
	case "start":
		return u.start()
	case "stop":
		return all.stop(u)
	case "kill": // as with --signal=KILL; the unit restarts
		if u.pid == 0 {
			return errors.New("inactive")
		}
		return syscall.Kill(u.pid, syscall.SIGKILL)
	case "restart":
		return errors.Join(all.stop(u), u.start())
	}
	return fmt.Errorf("unknown command %q", verb)
}

func (u *unit) start() error {
	u.shouldRun = true
	if u.pid != 0 {
		return nil
	}
	script := fmt.Sprintf("exec </dev/null >>/var/log/%s.log 2>&1\n%s", u.name, u.command)
	pid, err := syscall.ForkExec("/bin/sh", []string{"sh", "-c", script},
		&syscall.ProcAttr{Env: os.Environ(), Files: []uintptr{0, 1, 2}, Sys: &syscall.SysProcAttr{Setsid: true}})
	if err != nil {
		return fmt.Errorf("cannot start %s: %w", u.name, err)
	}
	u.pid = pid
	return nil
}

func (all units) stop(u *unit) error {
	u.shouldRun = false
	for _, sig := range []syscall.Signal{syscall.SIGTERM, syscall.SIGKILL} {
		if u.pid == 0 {
			break
		}
		if err := syscall.Kill(u.pid, sig); err != nil {
			return fmt.Errorf("cannot stop %s: %w", u.name, err)
		}
		for deadline := time.Now().Add(stopTimeout); u.pid != 0 && time.Now().Before(deadline); all.reap() {
			time.Sleep(20 * time.Millisecond)
		}
	}
	if u.pid != 0 {
		return fmt.Errorf("cannot stop %s: it survived SIGKILL", u.name)
	}
	return nil
}

// systemctl sends a command to the supervisor, which replies with an error message or nothing.
func systemctl(args []string) error {
	conn, err := new(net.Dialer).DialContext(context.Background(), "unix", socket)
	if err != nil {
		return err
	}
	defer func() { _ = conn.Close() }()
	fmt.Fprintln(conn, strings.Join(args, " "))
	reply, err := io.ReadAll(conn)
	switch {
	case err != nil:
		return err
	case len(reply) > 0:
		fmt.Println(string(reply))
		return fmt.Errorf("systemctl %s failed", strings.Join(args, " "))
	case len(args) > 0 && args[0] == "is-active":
		fmt.Println("active")
	}
	return nil
}
