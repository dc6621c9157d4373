package hostpaths

import (
	"context"
	"errors"
	"fmt"
	"time"

	"golang.org/x/sys/unix"

	"nodelet.dev/nodelet/internal/host"
)

// Touch returns when the file system of a path has answered, in any way. Unlike stat, statfs is never answered from a cache.
func Touch(path string) { _ = unix.Statfs(path, &unix.Statfs_t{}) }

// answerTimeout is how long a path may take to answer.
const answerTimeout = 5 * time.Second

// ErrNoAnswer is wrapped by the error of [Answers.Await].
var ErrNoAnswer = errors.New("has not answered; check its disk or file server")

// Answers keeps callers from paths whose file systems hang. Nothing could interrupt a caller there, nor the runtime. The zero value is
// ready for use.
type Answers struct {
	// Calls has the outstanding question to each path.
	Calls host.Calls[string, error]
}

// Await returns an error unless a path answers in time. Once a path is overdue, it returns at once.
func (a *Answers) Await(path string) error {
	call, _ := a.Calls.Start(path, func() error { Touch(path); return nil })
	if _, ok := call.Wait(context.Background(), call.Started.Add(answerTimeout)); !ok {
		return awaitingPath(path, fmt.Errorf("host path %s %w", path, ErrNoAnswer))
	}
	return nil
}
