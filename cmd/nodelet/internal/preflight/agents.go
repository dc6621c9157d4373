package preflight

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"

	"github.com/prometheus/procfs"
	"golang.org/x/sys/unix"
	runtimeapi "k8s.io/cri-api/pkg/apis/runtime/v1"

	"nodelet.dev/nodelet/internal/apis/config"
	"nodelet.dev/nodelet/internal/host/filetree"
	"nodelet.dev/nodelet/internal/host/printable"
	"nodelet.dev/nodelet/runtime/convert"
)

// lockStatus is the result of the root directory check, and the process that holds the lock.
type lockStatus struct {
	result Result
	pid    int // zero when there is none
}

// checkRootDir checks whether the root directory is in use. An agent on this host is the expected lock holder. It reads
// /proc/locks, because taking the lock even briefly could make a starting agent fail.
func checkRootDir(m Machine, dir string) lockStatus {
	const name = "root directory"
	path := filepath.Join(dir, "lock")
	info, err := os.Stat(m.path(path))
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return lockStatus{result: ok(name, "%s, not used by an agent yet", dir)}
	case errors.Is(err, fs.ErrPermission):
		return lockStatus{result: warn(name, "run it with sudo", "cannot access %s: permission denied", dir)}
	case err != nil:
		return lockStatus{result: fail(name, "choose another path with --root-dir, or make it a directory",
			"cannot use %s: %v", dir, filetree.WithoutPath(err))}
	}
	pid, held := lockHolder(m, info, path)
	if !held {
		return lockStatus{result: ok(name, "%s, not in use", dir)}
	}
	if pid == 0 {
		return lockStatus{result: warn(name, "stop that process, or choose another directory with --root-dir",
			"%s is locked by a process in another container", path)}
	}
	return lockStatus{pid: pid, result: ok(name, "%s, in use by the running agent (pid %d)", dir, pid)}
}

// AgentPID returns the process that holds the lock of a root directory, or 0.
func AgentPID(m Machine, rootDir string) int { return checkRootDir(m, rootDir).pid }

// lockHolder returns the process that has locked a file. For some file systems, /proc/locks and stat report different
// devices; the PID in the file must match then.
func lockHolder(m Machine, info fs.FileInfo, path string) (pid int, held bool) {
	st, is := info.Sys().(*syscall.Stat_t)
	if !is {
		return 0, false
	}
	device := fmt.Sprintf("%02x:%02x:%d", unix.Major(st.Dev), unix.Minor(st.Dev), st.Ino)
	inode := fmt.Sprintf(":%d", st.Ino)
	for line := range strings.Lines(m.readFile("/proc/locks")) {
		// Format: 1: FLOCK ADVISORY WRITE 4711 fe:00:131 0 EOF. Waiters have "->" as the second field.
		f := strings.Fields(line)
		if len(f) < 6 || f[1] != "FLOCK" || !strings.HasSuffix(f[5], inode) {
			continue
		}
		if f[5] == device || f[4] == m.readFile(path) {
			pid, err := strconv.Atoi(f[4])
			return max(pid, 0), err == nil
		}
	}
	return 0, false
}

// checkOtherAgents checks for other agents on the same runtime: a kubelet kills unknown pods, and another nodelet adopts ours. It
// does not read their configuration files, so it knows an endpoint only from the command line.
func checkOtherAgents(m Machine, endpoint string, agentPID int, sandboxes []*runtimeapi.PodSandbox) Result {
	const name = "other agents"
	foreign := foreignPods(sandboxes)
	stop := "stop it: systemctl disable --now kubelet"
	var suspects []string
	for _, p := range m.processes("kubelet") {
		program := readProcess(m, p.pid, procfs.Proc.Executable)
		switch otherEndpoint := flagValue(p.args, "--container-runtime-endpoint"); {
		case strings.HasPrefix(filepath.Base(program), "nodelet"): // an upgrade appends " (deleted)"
			return warn(name, "nothing, but leave nodelet.service stopped",
				"nodelet runs as the kubelet (pid %d), with another configuration than the one checked here", p.pid)
		case otherEndpoint == "" && len(foreign) == 0:
			suspects = append(suspects, fmt.Sprintf("kubelet (pid %d)", p.pid))
		case otherEndpoint == "" || socketPath(otherEndpoint) == socketPath(endpoint):
			return fail(name, stop, "a kubelet (pid %d) uses the same runtime: it will kill nodelet's pods", p.pid)
		}
	}
	for _, p := range m.processes("nodelet") {
		if p.pid == m.PID || p.pid == agentPID || !slices.Contains(p.args, "run") {
			continue
		}
		switch otherEndpoint := flagValue(p.args, "--runtime-endpoint"); {
		case otherEndpoint == "":
			suspects = append(suspects, fmt.Sprintf("nodelet (pid %d)", p.pid))
		case socketPath(otherEndpoint) == socketPath(endpoint):
			return fail(name, "stop one of them, or give it a runtime of its own with --runtime-endpoint",
				"another nodelet (pid %d) uses the same runtime with another root directory: they will adopt each other's pods", p.pid)
		}
	}
	switch {
	case len(foreign) > 0:
		return fail(name, "drain the node, then list them with crictl pods and remove them with crictl rmp -f ID",
			"the runtime has pods of a kubelet (%s): nodelet cannot adopt them, and they keep their names, ports and volumes", abbreviate(foreign))
	case len(suspects) > 0:
		return warn(name, "make sure that it uses another runtime, or stop it", "%s may use the same runtime", strings.Join(suspects, " and "))
	}
	return ok(name, "none on this runtime")
}

// abbreviate joins the first few items and counts the rest.
func abbreviate(list []string) string {
	const most = 3
	return printable.List(list, ", ", most)
}

// RunningPods returns all pods with a ready sandbox, including those of other agents, or nil if the runtime is unavailable.
func RunningPods(ctx context.Context, m Machine, c *config.Configuration) []string {
	path := socketPath(c.ContainerRuntimeEndpoint)
	cri, err := m.Runtime(path, path)
	if err != nil {
		return nil
	}
	defer func() { _ = cri.Close() }()
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	up := &runtimeapi.PodSandboxStateValue{State: runtimeapi.PodSandboxState_SANDBOX_READY}
	list, err := cri.ListPodSandbox(ctx, &runtimeapi.ListPodSandboxRequest{Filter: &runtimeapi.PodSandboxFilter{State: up}})
	if err != nil {
		return nil
	}
	names := make([]string, 0, len(list.GetItems()))
	for _, s := range slices.DeleteFunc(list.GetItems(), isTrial) {
		names = append(names, s.GetMetadata().GetNamespace()+"/"+s.GetMetadata().GetName())
	}
	return names
}

// foreignPods returns the pods that another agent, such as a kubelet, created. Programs built on nodelet's engine may
// share the runtime.
func foreignPods(sandboxes []*runtimeapi.PodSandbox) []string {
	var list []string
	for _, s := range sandboxes {
		if s.GetLabels()[convert.LabelOwned] != "" || s.GetLabels()[convert.LabelPodUID] == "" {
			continue
		}
		list = append(list, s.GetMetadata().GetNamespace()+"/"+s.GetMetadata().GetName())
	}
	slices.Sort(list)
	return list
}
