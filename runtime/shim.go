package runtime

import (
	"errors"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"

	"github.com/prometheus/procfs"
	"golang.org/x/sys/unix"
	"k8s.io/apimachinery/pkg/util/sets"
	"k8s.io/klog/v2"

	"nodelet.dev/nodelet/internal/host/readlimit"
	"nodelet.dev/nodelet/internal/pod"
)

func killShim(sandboxID, containerID string) error {
	all := processes()
	if containerID != "" && killAll(all, containerID) {
		return pod.Errorf(pod.ClassDeadline, ReasonKillContainer, "cannot stop container %s: its processes were still running", containerID)
	}
	for _, p := range all {
		if shimSandboxID(p.pid) == sandboxID {
			return wrapError(killShimProcess(p.pid, sandboxID), ReasonKillSandbox, "kill the shim of sandbox %s", sandboxID)
		}
	}
	return wrapError(errors.New("there is no such process"), ReasonKillSandbox, "kill the shim of sandbox %s", sandboxID)
}

func (k *processKiller) killOrphanedShims() {
	for pid, sandbox := range k.removed.shims() {
		klog.InfoS("Killing the leaked shim of a removed sandbox", "pid", pid, "sandbox", sandbox)
		if err := killShimProcess(pid, sandbox); err != nil {
			klog.ErrorS(err, "Cannot kill the leaked shim of a removed sandbox", "sandbox", sandbox)
		}
	}
}

// removedSandboxes holds the removed sandboxes that have yet to be checked for leaked shims.
type removedSandboxes struct {
	mu               sync.Mutex
	recent, previous sets.Set[string]
}

func (r *removedSandboxes) add(id string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.recent == nil {
		r.recent = sets.New[string]()
	}
	r.recent.Insert(id)
}

// shims maps the PIDs of leaked shims to their sandboxes. It skips sandboxes removed since the last call, because a
// shim takes a moment to exit.
func (r *removedSandboxes) shims() map[int]string {
	r.mu.Lock()
	ids := r.previous
	r.recent, r.previous = nil, r.recent
	r.mu.Unlock()
	if len(ids) == 0 {
		return nil // avoid scanning /proc
	}
	leaked := map[int]string{}
	all, _ := procfs.AllProcs() // none without /proc
	for _, p := range all {
		if id := shimSandboxID(p.PID); ids.Has(id) {
			leaked[p.PID] = id
		}
	}
	return leaked
}

// killAll kills the processes of a container and reports whether there were any.
func killAll(all []process, containerID string) (found bool) {
	for _, p := range all {
		if !p.zombie && inContainer(p.pid, containerID) {
			found = true
			_ = signalByPidfd(p.pid, containerID, unix.SIGKILL) // the caller retries
		}
	}
	return found
}

func killShimProcess(pid int, sandboxID string) error {
	return signalIf(pid, unix.SIGKILL, func() (bool, error) { return shimSandboxID(pid) == sandboxID, nil })
}

// shimSandboxID returns the sandbox ID of a shim process, or "" for any other process.
func shimSandboxID(pid int) string {
	if id, cleanup := shimCommand(pid); !cleanup {
		return id
	}
	return ""
}

// shimCommand parses the arguments common to all containerd shims. cleanup is set for the "delete" command, which
// cleans up after a dead shim. Processes in containers are ignored, because they could impersonate a shim.
func shimCommand(pid int) (id string, cleanup bool) {
	args := strings.Split(readlimit.CommandLine("/proc", pid), "\x00")
	at := slices.Index(args, "-id") + 1
	if !strings.HasPrefix(filepath.Base(args[0]), "containerd-shim") || at == 0 || at == len(args) {
		return "", false
	}
	if inside, err := inCgroup(pid, containerCgroupPattern.MatchString); err != nil || inside {
		return "", false
	}
	return args[at], slices.Contains(args, "delete")
}

// containerCgroupPattern matches a container ID in a cgroup path, with either cgroup driver.
var containerCgroupPattern = regexp.MustCompile(`(?m)[/:-][0-9a-f]{64}(\.scope)?(/|$)`)
