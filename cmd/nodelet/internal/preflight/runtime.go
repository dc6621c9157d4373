package preflight

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/prometheus/procfs"
	runtimeapi "k8s.io/cri-api/pkg/apis/runtime/v1"

	"nodelet.dev/nodelet/internal/apis/config"
	"nodelet.dev/nodelet/internal/host/criinfo"
	"nodelet.dev/nodelet/internal/host/filetree"
)

// containerdFile is the default path of containerd's configuration.
const containerdFile = "/etc/containerd/config.toml"

// runtimeInfo holds the results of the runtime checks and the information that they gathered.
type runtimeInfo struct {
	results    []Result
	name       string
	pid        int
	version    string
	configFile string // path of the configuration file
	config     criinfo.Config
	status     *runtimeapi.StatusResponse
	sandboxes  []*runtimeapi.PodSandbox // without those of trials
	// systemdDriver is set if the runtime uses the systemd cgroup driver, and imageMissing if it lacks its sandbox image.
	systemdDriver, imageMissing bool
	// dump caches the result of configDump.
	dump *string
}

// configDump returns the configuration that containerd's files have now, or "". It starts containerd's binary at most once.
func (r *runtimeInfo) configDump(ctx context.Context, m Machine) string {
	if r.dump == nil {
		r.dump = new(m.Config(ctx, r.pid, r.configFile))
	}
	return *r.dump
}

// add adds results, and reports whether none is a failure.
func (r *runtimeInfo) add(results ...Result) bool {
	r.results = append(r.results, results...)
	return !slices.ContainsFunc(results, func(r Result) bool { return r.Status == Fail })
}

// checkRuntime runs the runtime checks. It stops early if the runtime is unreachable.
func checkRuntime(ctx context.Context, m Machine, c *config.Configuration) runtimeInfo {
	r := runtimeInfo{configFile: containerdFile}
	runtime, images := socketPath(c.ContainerRuntimeEndpoint), socketPath(cmp.Or(c.ImageServiceEndpoint, c.ContainerRuntimeEndpoint))
	for _, path := range []string{runtime, images} {
		pid, result := checkSocket(ctx, m, path)
		if path == runtime || result.Status != OK {
			r.add(result)
		}
		if result.Status != OK {
			return r
		}
		if path == runtime {
			r.pid = pid
			r.name = readProcess(m, pid, procfs.Proc.Comm)
			r.configFile = cmp.Or(flagValue(m.commandLine(pid), "--config", "-config", "-c"), containerdFile)
		}
		if images == runtime {
			break
		}
	}
	cri, err := m.Runtime(runtime, images)
	if err != nil {
		r.add(fail("runtime", "check the runtime's log: journalctl -u containerd", "%v", err))
		return r
	}
	if r.identify(ctx, m.Now, cri) && r.loadStatus(ctx, cri) {
		r.add(r.checkCgroupDriver(ctx, m, cri, c.CgroupDriver), r.checkSandboxImage(ctx, m, cri))
		r.add(r.checkRegistries(m)...)
		r.add(r.checkNetwork(m)...)
		r.add(r.checkEventSource())
	}
	if err := cri.Close(); err != nil {
		r.add(warn("runtime", "run the check again", "cannot close the connection: %v", err))
	}
	return r
}

// socketPath returns the path of a unix endpoint, and any other endpoint unchanged.
func socketPath(endpoint string) string { return strings.TrimPrefix(endpoint, "unix://") }

// checkSocket checks that a socket accepts connections, and returns the listener's PID.
func checkSocket(ctx context.Context, m Machine, path string) (pid int, r Result) {
	const name = "runtime socket"
	const start = "start the runtime: systemctl start containerd; or name its socket with --runtime-endpoint"
	if !filepath.IsAbs(path) {
		return 0, fail(name, "use an endpoint such as unix:///run/containerd/containerd.sock",
			"cannot use %s: only unix sockets are supported", path)
	}
	info, err := os.Stat(m.path(path))
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return 0, fail(name, start, "no socket at %s", path)
	case errors.Is(err, fs.ErrPermission):
		return 0, fail(name, "run it with sudo", "cannot access %s: permission denied", path)
	case err != nil:
		return 0, fail(name, start, "cannot access %s: %v", path, filetree.WithoutPath(err))
	case info.Mode().Type() != fs.ModeSocket:
		return 0, fail(name, "name the runtime's socket with --runtime-endpoint", "%s is not a socket", path)
	}
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	pid, err = m.Dial(ctx, path)
	switch {
	case errors.Is(err, fs.ErrPermission):
		return 0, fail(name, "run it with sudo", "cannot open %s: permission denied", path)
	case errors.Is(err, syscall.ECONNREFUSED):
		return 0, fail(name, "start the runtime: systemctl start containerd; to see why it stopped: journalctl -u containerd -n 20",
			"nothing is listening on %s", path)
	case err != nil:
		return 0, fail(name, start, "cannot open %s: %s", path, errorMessage(err))
	}
	return pid, ok(name, "%s", path)
}

// identify gets the runtime's name and version, and reports whether it serves CRI v1.
func (r *runtimeInfo) identify(ctx context.Context, now time.Time, cri Runtime) bool {
	const name = "runtime"
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	version, err := cri.Version(ctx, &runtimeapi.VersionRequest{Version: "v1"})
	runtimeName := cmp.Or(r.name, "containerd")
	switch {
	case isCRIDisabled(err) && runtimeName != "containerd":
		return r.add(fail(name, "name the socket of a CRI runtime with --runtime-endpoint", "%s is running but has no CRI service", runtimeName))
	case isCRIDisabled(err):
		return r.add(fail(name,
			fmt.Sprintf("remove cri from disabled_plugins in %s, then: systemctl restart containerd; if it is not listed, journalctl -u "+
				"containerd shows the cause", r.configFile),
			"containerd is running but has no CRI service").withChanges(r.enableCRI()))
	case err != nil:
		return r.add(fail(name, "check the runtime's log and restart it: journalctl -u containerd; systemctl restart containerd",
			"cannot get its version: %s", errorMessage(err)))
	}
	r.name, r.version = version.GetRuntimeName(), version.GetRuntimeVersion()
	return r.add(checkVersion(now, version))
}

// loadStatus loads the runtime's status and sandboxes for later checks. It reports whether the status is available.
func (r *runtimeInfo) loadStatus(ctx context.Context, cri Runtime) bool {
	const name = "runtime status"
	statusCtx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	st, err := cri.Status(statusCtx, &runtimeapi.StatusRequest{Verbose: true})
	if err != nil {
		fix := "check the runtime's log: journalctl -u containerd"
		if isDiskFull(err) {
			fix = freeDiskFix
		}
		return r.add(fail(name, fix, "cannot get the status: %s", errorMessage(err)))
	}
	r.status, r.config = st, criinfo.Parse(st.GetInfo())
	if ready, message := condition(st, runtimeapi.RuntimeReady); !ready {
		r.add(fail(name, "check the runtime's log: journalctl -u containerd", "%s reports that it is not ready: %s", r.name, message))
	} else {
		r.add(ok(name, "ready"))
	}
	listCtx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	list, err := cri.ListPodSandbox(listCtx, &runtimeapi.ListPodSandboxRequest{})
	if err != nil {
		r.add(fail("sandboxes", "check the runtime's log: journalctl -u containerd", "cannot list the sandboxes: %s", errorMessage(err)))
	}
	r.sandboxes = slices.DeleteFunc(list.GetItems(), isTrial)
	return true
}

// condition returns the status and message of a runtime condition.
func condition(st *runtimeapi.StatusResponse, kind string) (ready bool, message string) {
	for _, c := range st.GetStatus().GetConditions() {
		if c.GetType() == kind {
			return c.GetStatus(), cmp.Or(c.GetMessage(), c.GetReason(), "no reason given")
		}
	}
	return false, "the condition is missing"
}

// checkEventSource infers the source of container events from the version, because checks must not subscribe; see Runtime.
func (r *runtimeInfo) checkEventSource() Result {
	const name = "events"
	major, minor, known := parseVersion(r.version)
	switch {
	case r.name != "containerd" || !known:
		return ok(name, "detected when the agent starts; without events it relists more often")
	case major == 1 && minor < 7:
		return ok(name, "from containerd's own API; CRI events need 1.7")
	}
	return ok(name, "from CRI")
}
