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
	ended   chan struct{} // is closed when it has ended
}

// start starts a program that writes to a log file. It ends at the latest when this process does, however that ends.
func start(cmd *exec.Cmd, log string) (*process, error) {
	out, err := os.OpenFile(log, os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600)
	if err != nil {
		return nil, fmt.Errorf("cannot open the log of %s: %w", cmd.Path, err)
	}
	defer func() { _ = out.Close() }()
	cmd.Stdout, cmd.Stderr = out, out
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	p, started := &process{ended: make(chan struct{})}, make(chan error)
	go func() {
		// To the kernel, the parent of a process is the thread that started it: it must live as long.
		goruntime.LockOSThread()
		defer goruntime.UnlockOSThread()
		defer close(p.ended)
		err := cmd.Start()
		started <- err
		if err == nil {
			_ = cmd.Wait() // its log says why it ended
		}
	}()
	if err := <-started; err != nil {
		return nil, fmt.Errorf("cannot start %s: %w", cmd.Path, err)
	}
	p.process = cmd.Process
	return p, nil
}

// kill ends the program, if it runs, and returns when it has ended.
func (p *process) kill() {
	_ = p.process.Kill() // it may have ended
	<-p.ended
}

func (p *process) running() bool {
	select {
	case <-p.ended:
		return false
	default:
		return true
	}
}
