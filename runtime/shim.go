package runtime

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"

	"golang.org/x/sys/unix"
	"k8s.io/apimachinery/pkg/util/sets"
	"k8s.io/klog/v2"

	"nodelet.dev/nodelet/internal/host/readlimit"
	"nodelet.dev/nodelet/internal/pod"
)

// KillShim ends the shim of a sandbox: the process from which containerd hears of the
// containers of a pod. When that hangs, a dead container counts as running for ever; when
// it has ended, containerd ends all that is left of the pod.
//
// A container is given when that is the one that does not end, else an empty ID. While
// processes of it live the shim is not to blame: they are killed, and that is an error.
func (c *Client) KillShim(_ context.Context, sandboxID, containerID string) error {
	all := processes()
	if containerID != "" && c.killAll(all, containerID) {
		return pod.Errorf(pod.ClassDeadline, ReasonKillContainer, "cannot end container %s: it had processes that were not dead yet", containerID)
	}
	for _, p := range all {
		if shimOf(p.pid) == sandboxID {
			return failed(endShim(p.pid, sandboxID), ReasonKillSandbox, "end the shim of sandbox %s", sandboxID)
		}
	}
	return failed(errors.New("there is no such process"), ReasonKillSandbox, "end the shim of sandbox %s", sandboxID)
}

// EndLeftShims ends the shims of sandboxes that were removed before it was called the last
// time. containerd forgets a shim when it is restarted while it stops the sandbox, and
// nobody else would end it.
func (c *Client) EndLeftShims() {
	for pid, sandbox := range c.removed.shims() {
		klog.InfoS("Ending the shim of a sandbox that is gone", "pid", pid, "sandbox", sandbox)
		if err := endShim(pid, sandbox); err != nil {
			klog.ErrorS(err, "Cannot end the shim of a sandbox that is gone", "sandbox", sandbox)
		}
	}
}

// removedSandboxes are those whose shims are still to be looked for.
type removedSandboxes struct {
	mu             sync.Mutex // guards the fields below for a few lines at a time
	recent, before sets.Set[string]
}

func (r *removedSandboxes) add(id string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.recent == nil {
		r.recent = sets.New[string]()
	}
	r.recent.Insert(id)
}

// shims returns the processes that are left of the sandboxes removed before the last call,
// with the sandbox of each. A shim takes a moment to end.
func (r *removedSandboxes) shims() map[int]string {
	r.mu.Lock()
	ids := r.before
	r.recent, r.before = nil, r.recent
	r.mu.Unlock()
	if len(ids) == 0 {
		return nil // to look at every process costs something
	}
	left := map[int]string{}
	for _, p := range processes() {
		if id := shimOf(p.pid); ids.Has(id) {
			left[p.pid] = id
		}
	}
	return left
}

// killAll kills the processes of a container and reports whether there were any.
func (c *Client) killAll(all []process, containerID string) (some bool) {
	for _, p := range all {
		if !p.zombie && belongs(p.pid, containerID) {
			some = true
			_ = c.signal(p.pid, containerID, unix.SIGKILL) // the next look tells
		}
	}
	return some
}

func endShim(pid int, sandboxID string) error {
	return signalIf(pid, unix.SIGKILL, func() (bool, error) { return shimOf(pid) == sandboxID, nil })
}

// shimOf returns the sandbox whose shim a process is, empty for any other.
func shimOf(pid int) string {
	if id, clears := shimCommand(pid); !clears {
		return id
	}
	return ""
}

// shimCommand returns what a process of a shim's program is for: all of containerd are told
// that in the same way. Some only clear away behind a shim that died. So can be what a
// container starts, to have it ended in place of the shim: what is in the control group of a
// container is none.
func shimCommand(pid int) (id string, clears bool) {
	args := strings.Split(readlimit.CommandLine("/proc", pid), "\x00")
	at := slices.Index(args, "-id") + 1
	if !strings.HasPrefix(filepath.Base(args[0]), "containerd-shim") || at == 0 || at == len(args) {
		return "", false
	}
	groups, err := readlimit.File(fmt.Sprintf("/proc/%d/cgroup", pid), readlimit.System)
	if err != nil || containerGroup.Match(groups) {
		return "", false
	}
	return args[at], slices.Contains(args, "delete")
}

// containerGroup is found in what /proc/PID/cgroup has for the processes of a container: its
// ID is part of the names, whoever manages them.
var containerGroup = regexp.MustCompile(`(?m)[/:-][0-9a-f]{64}(\.scope)?(/|$)`)
