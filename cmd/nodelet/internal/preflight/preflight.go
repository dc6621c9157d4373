package preflight

import (
	"context"
	"fmt"
	"time"

	"nodelet.dev/nodelet/internal/apis/config"
)

// Status is the outcome of a check.
type Status string

// The outcomes. A warning does not keep an agent from working.
const (
	OK   Status = "ok"
	Warn Status = "warn"
	Fail Status = "fail"
)

// Result is what a check found.
type Result struct {
	Name    string `json:"name"`
	Status  Status `json:"status"`
	Message string `json:"message"`
	// Fix says what to do about a warning or failure.
	Fix string `json:"fix,omitempty"`
	// Changes do it, where a program can.
	Changes []Change `json:"-"`
}

// Change is one step that mends what a check found. It is a file that changes, or an
// image that the runtime gets.
type Change struct {
	File string
	// Edit returns what the file is to hold, given what it holds: nothing if there is none.
	Edit func(text string) (string, error)
	// Restart says that the runtime reads the file at its start alone.
	Restart bool

	Image string
}

// by gives a result the changes that mend what it found.
func (r Result) by(changes ...Change) Result {
	r.Changes = changes
	return r
}

// holds is the edit that replaces all of a file.
func holds(text string) func(string) (string, error) {
	return func(string) (string, error) { return text, nil }
}

// callTimeout bounds each question to the runtime.
const callTimeout = 5 * time.Second

// Run makes the checks, one after the other. It takes no longer than callTimeout
// for each question that the runtime leaves unanswered. c is nil when there is no
// usable configuration: what depends on it is then not looked at.
func Run(ctx context.Context, m Machine, c *config.Configuration) []Result {
	list := []Result{root(m), kernel(m), clock(m), cgroups(m), forwarding(m)}
	if c == nil {
		return list
	}
	held := lock(m, c.RootDirectory)
	list = append(list, services(m, c.Services.Off()), held.result)
	r := look(ctx, m, c)
	list = append(list, r.results...)
	list = append(list, shuttingDown(ctx, m, config.ShutdownDelay(c.ShutdownLevels())))
	list = append(list, disk(m, []string{c.RootDirectory, c.PodLogsDir, r.config.ContainerdRootDir}))
	list = append(list, membership(ctx, m, c)...)
	return append(list, others(m, c.ContainerRuntimeEndpoint, held.pid, r.sandboxes))
}

func ok(name, format string, args ...any) Result {
	return Result{Name: name, Status: OK, Message: fmt.Sprintf(format, args...)}
}

func warn(name, fix, format string, args ...any) Result {
	return Result{Name: name, Status: Warn, Fix: fix, Message: fmt.Sprintf(format, args...)}
}

func fail(name, fix, format string, args ...any) Result {
	return Result{Name: name, Status: Fail, Fix: fix, Message: fmt.Sprintf(format, args...)}
}
