package hostpaths

import (
	"context"
	"errors"
	"fmt"
	"time"

	"golang.org/x/sys/unix"

	"nodelet.dev/nodelet/internal/host"
)

// Probe returns when the file system of a path has answered, in any way. Unlike stat, statfs is never answered from a cache.
func Probe(path string) { _ = unix.Statfs(path, &unix.Statfs_t{}) }

// answerTimeout is how long a path may take to answer.
const answerTimeout = 5 * time.Second

// ErrNoAnswer is wrapped by the error of [Prober.Check].
var ErrNoAnswer = errors.New("has not answered; check its disk or file server")

// Prober keeps callers from paths whose file systems hang. Nothing could interrupt a caller there, nor the runtime. The zero value is
// ready for use.
type Prober struct {
	// Calls has the running probe of each path. Tests start a call there to simulate a path that hangs.
	Calls host.Calls[string, error]
}

// Check returns an error unless a path answers in time. Once a path is overdue, it returns at once.
func (p *Prober) Check(path string) error {
	call, _ := p.Calls.Start(path, func() error { Probe(path); return nil })
	if _, ok := call.Wait(context.Background(), call.Started.Add(answerTimeout)); !ok {
		return awaitingPath(path, fmt.Errorf("host path %s %w", path, ErrNoAnswer))
	}
	return nil
}
