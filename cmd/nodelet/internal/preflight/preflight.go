package preflight

import (
	"context"
	"fmt"
	"strings"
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

// Result is the outcome of one check.
type Result struct {
	Name    string `json:"name"`
	Status  Status `json:"status"`
	Message string `json:"message"`
	// Fix says what to do about a warning or failure.
	Fix string `json:"fix,omitempty"`
	// Changes apply the fix, if it can be automated.
	Changes []Change `json:"-"`
	// Optional is set if the machine is ready without the Changes.
	Optional bool `json:"-"`
	// SideEffect is a consequence of the Changes that the user must know before agreeing to them.
	SideEffect string `json:"-"`
	// Tunings are applied only on request.
	Tunings []Tuning `json:"-"`
}

// Change is one step of a fix: a file to edit, an image to pull or a command to run.
type Change struct {
	File string
	// Edit maps the file's current content, empty if it is missing, to its new content.
	Edit func(text string) (string, error)
	// Restart is set if the change requires a restart of the runtime.
	Restart bool

	Image string

	Command Command
}

// Command is a program with its arguments, and the one that reverts it.
type Command struct {
	Run  []string `json:"run"`
	Undo []string `json:"undo"`
}

// ShellLine formats arguments for display. They contain nothing that a shell would interpret.
func ShellLine(args []string) string { return strings.Join(args, " ") }

func (r Result) withChanges(changes ...Change) Result {
	r.Changes = changes
	return r
}

// replaceWith returns an edit that replaces the whole file.
func replaceWith(text string) func(string) (string, error) {
	return func(string) (string, error) { return text, nil }
}

// callTimeout bounds each remote call.
const callTimeout = 5 * time.Second

// Run runs the checks sequentially. If c is nil, it skips those that need a configuration.
func Run(ctx context.Context, m Machine, c *config.Configuration) []Result {
	list := []Result{checkRoot(m), checkKernel(m), checkClock(m), checkCgroups(m), checkForwarding(m)}
	list = append(list, readConnectionTable(m).check()...)
	if c == nil {
		return list
	}
	if hung := findHungDirectories(m, c.RootDirectory, c.PodLogsDir, c.ClaimsDirectory, c.StaticPodPath); len(hung) > 0 {
		return append(list, hung...)
	}
	rootDirLock := checkRootDir(m, c.RootDirectory)
	otherProxy := findOtherProxy(m)
	list = append(list, checkServices(ctx, m, c, otherProxy), rootDirLock.result)
	r := checkRuntime(ctx, m, c)
	list = append(list, r.results...)
	list = append(list, r.checkIPv6Only(m, c)...)
	list = append(list, r.checkTuning(ctx, m)...)
	list = append(list, checkShutdown(ctx, m, config.ShutdownDelay(c.ShutdownGroups()), rootDirLock.pid > 0))
	list = append(list, checkDisk(m, c, r.config.ContainerdRootDir))
	list = append(list, checkGit(m, c.Git)...)
	list = append(list, checkCluster(ctx, m, c)...)
	list = append(list, checkOtherAgents(m, c.ContainerRuntimeEndpoint, rootDirLock.pid, r.sandboxes))
	if m.Root != "" {
		return list // the running kernel does not belong to an alternate root
	}
	trial := podTrial{machine: m, config: c, runtime: &r, agentRuns: rootDirLock.pid > 0, otherProxy: otherProxy}
	list = append(list, trial.run(ctx, list)...)
	return append(list, r.checkPodNATRules(ctx)...)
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
