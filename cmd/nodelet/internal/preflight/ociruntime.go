package preflight

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"k8s.io/apimachinery/pkg/util/wait"
	runtimeapi "k8s.io/cri-api/pkg/apis/runtime/v1"

	"nodelet.dev/nodelet/internal/apis/config"
	"nodelet.dev/nodelet/internal/host/criinfo"
)

// runcShim is the runtime type that runs runc and compatible binaries.
const runcShim = "io.containerd.runc.v2"

// RuntimeSwitch replaces the OCI runtime binary of containerd's default handler. The handler keeps its name and other
// settings, and containerd stores the binary with each sandbox, so existing pods are not affected.
type RuntimeSwitch struct {
	// From and To are the paths of the current and the desired binary.
	From, To string

	machine Machine
	socket  string
	runtime runtimeInfo
}

// NewRuntimeSwitch prepares the switch to a binary, given by path or by a name in PATH. It changes nothing.
func NewRuntimeSwitch(ctx context.Context, m Machine, c *config.Configuration, binary string) (*RuntimeSwitch, error) {
	path, err := exec.LookPath(binary)
	if err == nil {
		path, err = filepath.Abs(path)
	}
	if err != nil {
		return nil, fmt.Errorf("%w; install it, or give the path of its binary", err)
	}
	r := checkRuntime(ctx, m, c)
	for _, result := range r.results {
		switch {
		case slices.ContainsFunc(result.Changes, func(c Change) bool { return result.Status == Fail || c.Image != "" }):
			return nil, fmt.Errorf("%s: %s; run nodelet setup without --oci-runtime first", result.Name, result.Message)
		case result.Status == Fail && r.status == nil:
			return nil, fmt.Errorf("%s: %s; %s", result.Name, result.Message, result.Fix)
		}
	}
	name := r.config.Containerd.DefaultRuntimeName
	if r.config.Containerd.Runtimes[name].Type != runcShim {
		return nil, fmt.Errorf("the default runtime handler of %s is not of type %s; change its configuration by hand", r.name, runcShim)
	}
	current := cmp.Or(r.config.Binary(name), "runc")
	resolved, _ := exec.LookPath(current) // a binary that is missing can be replaced too
	return &RuntimeSwitch{
		From: cmp.Or(resolved, current), To: path, machine: m, socket: socketPath(c.ContainerRuntimeEndpoint), runtime: r,
	}, nil
}

func (s *RuntimeSwitch) defaultHandler() string {
	return s.runtime.config.Containerd.DefaultRuntimeName
}

// Changes returns two alternative changes to containerd's configuration. The first adds a handler that only the trial
// uses, so that no pod starts with an untested binary. The second selects the binary.
func (s *RuntimeSwitch) Changes() (trial, final Change) {
	name := s.defaultHandler()
	// A handler in the file replaces containerd's built-in one, so the default handler needs its type in both.
	keepDefault := handlerSetting(name, runcShim, "runtime_type")
	settings := []setting{keepDefault, handlerSetting(trialName, runcShim, "runtime_type")}
	options := s.runtime.config.Containerd.Runtimes[name].Options
	for _, key := range slices.Sorted(maps.Keys(options)) {
		value := options[key]
		if number, ok := value.(float64); ok {
			value = int64(number) // decoded from JSON; the shim has only integers
		}
		settings = append(settings, handlerSetting(trialName, value, "options", key))
	}
	settings = append(settings, handlerSetting(trialName, s.To, "options", criinfo.BinaryOption))
	trial = s.runtime.configure(func(int) []setting { return settings })
	final = s.runtime.configure(func(int) []setting {
		return []setting{keepDefault, handlerSetting(name, s.To, "options", criinfo.BinaryOption)}
	})
	return trial, final
}

// Try starts and removes a sandbox with the trial handler.
func (s *RuntimeSwitch) Try(ctx context.Context) error {
	if err := s.awaitHandler(ctx, trialName); err != nil {
		return err
	}
	t, err := newTrial(ctx, s.machine, s.socket, s.runtime.systemdDriver)
	if err != nil {
		return err
	}
	// The host network keeps a fault of the pod network from counting against the binary.
	if _, err = t.start(ctx, trialName, runtimeapi.NamespaceMode_NODE); err != nil {
		err = fmt.Errorf("the trial sandbox did not start: %w\n%s", err, s.advice(ctx, t, err))
	}
	return errors.Join(err, t.close(ctx))
}

// Verify checks that containerd's default handler uses the desired binary.
func (s *RuntimeSwitch) Verify(ctx context.Context) error {
	return s.awaitHandler(ctx, s.defaultHandler())
}

// awaitHandler waits for a restarted containerd, and checks that a handler has the desired binary.
func (s *RuntimeSwitch) awaitHandler(ctx context.Context, name string) error {
	cri, err := s.machine.Runtime(s.socket, s.socket)
	if err != nil {
		return err
	}
	defer func() { _ = cri.Close() }()
	var response *runtimeapi.StatusResponse
	if wait.PollUntilContextTimeout(ctx, 100*time.Millisecond, trialTimeout, true, func(ctx context.Context) (bool, error) {
		response, err = cri.Status(ctx, &runtimeapi.StatusRequest{Verbose: true})
		return err == nil, nil
	}) != nil {
		return fmt.Errorf("containerd is not ready after its restart: %w; see journalctl -u containerd", err)
	}
	if criinfo.Parse(response.GetInfo()).Binary(name) != s.To {
		return fmt.Errorf("containerd did not apply the change to %s; if an imported file overrides it, set %s there by hand",
			s.runtime.configFile, criinfo.BinaryOption)
	}
	return nil
}

// advice says what to do about a failed trial. It blames the binary only if a sandbox starts with the current one.
func (s *RuntimeSwitch) advice(ctx context.Context, t *trial, failure error) string {
	switch reason := failure.Error(); {
	case errors.Is(failure, errTrialTimeout):
		return "the machine may be too busy: try again later; if it is idle, see journalctl -u containerd"
	case strings.Contains(reason, "unknown version specified"):
		return fmt.Sprintf("%s is too old for containerd %s: install a newer release, such as crun 1.27", s.To, s.runtime.version)
	case strings.Contains(reason, "hybrid mode"):
		return "crun does not support hybrid cgroups: boot with systemd.unified_cgroup_hierarchy=1 to use cgroup v2"
	}
	if _, err := t.start(ctx, "", runtimeapi.NamespaceMode_NODE); err != nil {
		return fmt.Sprintf("no sandbox starts with %s either, so the binary may not be the cause: run nodelet check", s.From)
	}
	return fmt.Sprintf("check that %s is a current OCI runtime that supports containerd's cgroup driver; see journalctl -u containerd", s.To)
}
