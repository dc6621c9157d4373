package controlplane

import (
	"fmt"
	"os"
	"os/exec"
	goruntime "runtime"
	"syscall"
)

// process is a program that runs until it is killed.
type process struct {
	process *os.Process
	exited  chan struct{} // closed on exit
}

// start runs a command with its output in a log file. The kernel kills it when this process exits.
func start(cmd *exec.Cmd, log string) (*process, error) {
	out, err := os.OpenFile(log, os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600)
	if err != nil {
		return nil, fmt.Errorf("cannot open the log of %s: %w", cmd.Path, err)
	}
	defer func() { _ = out.Close() }()
	cmd.Stdout, cmd.Stderr = out, out
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	p, started := &process{exited: make(chan struct{})}, make(chan error)
	go func() {
		// Pdeathsig fires when the parent thread exits, so this thread must outlive the child.
		goruntime.LockOSThread()
		defer goruntime.UnlockOSThread()
		defer close(p.exited)
		err := cmd.Start()
		started <- err
		if err == nil {
			_ = cmd.Wait() // the log has the reason
		}
	}()
	if err := <-started; err != nil {
		return nil, fmt.Errorf("cannot start %s: %w", cmd.Path, err)
	}
	p.process = cmd.Process
	return p, nil
}

// kill sends SIGKILL and waits for the exit.
func (p *process) kill() {
	_ = p.process.Kill() // it may have exited
	<-p.exited
}

func (p *process) running() bool {
	select {
	case <-p.exited:
		return false
	default:
		return true
	}
}
