package runtime

import (
	"context"
	"fmt"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	runtimeapi "k8s.io/cri-api/pkg/apis/runtime/v1"

	"nodelet.dev/nodelet/internal/pod"
)

const (
	// execSlack is the time beyond the timeout that the runtime gets to start and kill a command.
	execSlack = 2 * time.Second
	// The search for a command's processes starts execScanLead before the timeout and repeats every execScanInterval.
	execScanLead     = 500 * time.Millisecond
	execScanInterval = 200 * time.Millisecond
	// livenessTimeout is how long a healthy runtime may take to return a status.
	livenessTimeout = 5 * time.Second
	// A cancelled command may be about to start, so the search for it lasts up to execAbortTimeout.
	execAbortTimeout  = 2 * time.Second
	execAbortInterval = 20 * time.Millisecond
)

type execResult struct {
	output string
	code   int
	err    error
}

// ExecSync runs a command in a container and waits for it to exit. The timeout is in whole seconds. The output is
// stdout followed by stderr, truncated to limit bytes.
//
// The error's class is Deadline after a timeout, Cancelled if ctx is done, and Unavailable if the runtime does not respond.
// A timeout or cancellation kills all of the command's processes, because runtimes kill only the main process and then wait
// for the other processes to close the output.
//
// If the main process exits in time but its children keep the output open, the children are killed after the timeout, and
// the main process's exit code is returned.
func (c *Client) ExecSync(
	ctx context.Context, containerID string, command []string, timeout time.Duration, limit int,
) (output string, exitCode int, err error) {
	if err := c.transport.ready(ctx); err != nil {
		return "", 0, err
	}
	s := &execSession{cri: c.cri, containerID: containerID, command: command, startedAt: time.Now(), leaders: map[int]time.Duration{}}
	return s.run(ctx, *c.runCtx.Load(), timeout, limit)
}

// run executes the command. runCtx bounds the cleanup after ctx is done.
func (s *execSession) run(ctx, runCtx context.Context, timeout time.Duration, limit int) (output string, exitCode int, err error) {
	// The call must outlive ctx until the command is killed: containerd leaves the command of a cancelled call running.
	call, cancel := context.WithCancel(valuesContext{runCtx, ctx})
	defer cancel()
	results := make(chan execResult, 1)
	go func() { results <- s.exec(call, timeout, limit) }()
	timer := time.NewTimer(timeout - min(timeout/2, execScanLead))
	defer timer.Stop()
	for {
		select {
		case result := <-results:
			if pod.ClassOf(result.err) == pod.ClassDeadline {
				s.scan(ctx) // the command may have started since the last scan
				s.killOrphans()
			}
			return result.output, result.code, result.err
		case <-ctx.Done():
			s.abort(runCtx, results)
			return "", 0, wrapError(ctx.Err(), "", "run %q in container %s", s.command, s.containerID)
		case <-timer.C:
		}
		if time.Since(s.startedAt) >= timeout+execSlack {
			return s.killOverdue(ctx, results, cancel, timeout)
		}
		// The session can be identified only while its leader runs, so scan before the runtime kills the leader.
		s.scan(ctx)
		if time.Since(s.startedAt) >= timeout {
			// The runtime withholds the exit code until all children have closed the output.
			s.killOrphans()
		}
		timer.Reset(execScanInterval)
	}
}

// abort kills a cancelled command. If the command has not started yet, abort keeps searching, because the runtime may still start it.
func (s *execSession) abort(runCtx context.Context, results <-chan execResult) {
	ctx, done := context.WithTimeout(runCtx, execAbortTimeout)
	defer done()
	ticker := time.NewTicker(execAbortInterval)
	defer ticker.Stop()
	s.abortedAt = sinceBoot()
	for {
		s.scan(ctx)
		if s.initPID == pidNotVisible {
			return
		}
		s.kill()
		select {
		case <-results:
			s.killOrphans()
			return
		case <-ctx.Done():
			return
		case <-ticker.C:
		}
	}
}

// killOverdue kills a command that the runtime failed to time out, and determines whether the command or the runtime
// hung.
func (s *execSession) killOverdue(
	ctx context.Context, results <-chan execResult, cancel context.CancelFunc, timeout time.Duration,
) (output string, exitCode int, err error) {
	s.kill()
	timer := time.NewTimer(execSlack)
	defer timer.Stop()
	timeoutErr := pod.Errorf(pod.ClassDeadline, "", "command %q in container %s timed out after %v",
		s.command, s.containerID, timeout)
	var result execResult
	select {
	case result = <-results:
	case <-timer.C:
		s.kill() // the first attempt may have killed another command's orphans
		cancel()
		result = <-results
	}
	if class := pod.ClassOf(result.err); class == pod.ClassUnavailable || class == pod.ClassNotFound {
		return "", 0, result.err
	}
	// The error does not show whether the command or the runtime timed out.
	statusCtx, done := context.WithTimeout(ctx, livenessTimeout)
	defer done()
	if _, err := containerStatus(statusCtx, s.cri, s.containerID); err != nil && !isNotFound(err) {
		return "", 0, pod.Errorf(pod.ClassUnavailable, "", "cannot run %q in container %s: the container runtime is not responding: %w",
			s.command, s.containerID, err)
	}
	return "", 0, timeoutErr
}

func (s *execSession) exec(ctx context.Context, timeout time.Duration, limit int) execResult {
	id, command := s.containerID, s.command
	r, err := s.cri.ExecSync(ctx, &runtimeapi.ExecSyncRequest{ContainerId: id, Cmd: command, Timeout: max(int64(timeout.Seconds()), 1)})
	out := execResult{output: combineOutput(r.GetStdout(), r.GetStderr(), limit), code: int(r.GetExitCode())}
	switch {
	case status.Code(err) == codes.DeadlineExceeded:
		out.err = pod.Errorf(pod.ClassDeadline, "", "command %q in container %s timed out after %v", command, id, timeout)
	case err != nil:
		out.err = pod.OperationError(classOf(err), "", fmt.Sprintf("run %q in container %s", command, id), trimRPCPrefix(err))
	}
	return out
}

// combineOutput concatenates both streams, truncated to limit bytes.
func combineOutput(stdout, stderr []byte, limit int) string {
	n := min(len(stdout), limit)
	out := make([]byte, 0, min(len(stdout)+len(stderr), limit))
	out = append(out, stdout[:n]...)
	return string(append(out, stderr[:min(len(stderr), limit-n)]...))
}
