package preflight

import (
	"context"
	"errors"
	"os"
	"slices"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"
	runtimeapi "k8s.io/cri-api/pkg/apis/runtime/v1"
)

// trialRuntime keeps even the sandboxes that fail to start.
type trialRuntime struct {
	*fakeRuntime

	requests []*runtimeapi.RunPodSandboxRequest
	// addresses, if set, is the size of the pod subnet.
	addresses *int
}

func (f *trialRuntime) RunPodSandbox(ctx context.Context, r *runtimeapi.RunPodSandboxRequest, _ ...grpc.CallOption) (*runtimeapi.RunPodSandboxResponse, error) {
	id := r.GetConfig().GetMetadata().GetUid()
	f.requests, f.sandboxes = append(f.requests, r), append(f.sandboxes, &runtimeapi.PodSandbox{Id: id, Labels: r.GetConfig().GetLabels()})
	if f.addresses != nil && len(f.sandboxes) > *f.addresses {
		return nil, errors.New(`plugin type="bridge" failed (add): failed to allocate for range 0: no IP addresses available in range set`)
	}
	return &runtimeapi.RunPodSandboxResponse{PodSandboxId: id}, f.call(ctx, "Run"+r.GetRuntimeHandler())
}

func (f *trialRuntime) PodSandboxStatus(context.Context, *runtimeapi.PodSandboxStatusRequest, ...grpc.CallOption) (*runtimeapi.PodSandboxStatusResponse, error) {
	return &runtimeapi.PodSandboxStatusResponse{}, nil
}

func (f *trialRuntime) StopPodSandbox(context.Context, *runtimeapi.StopPodSandboxRequest, ...grpc.CallOption) (*runtimeapi.StopPodSandboxResponse, error) {
	return &runtimeapi.StopPodSandboxResponse{}, nil
}

func (f *trialRuntime) RemovePodSandbox(_ context.Context, r *runtimeapi.RemovePodSandboxRequest, _ ...grpc.CallOption) (*runtimeapi.RemovePodSandboxResponse, error) {
	f.sandboxes = slices.DeleteFunc(slices.Clone(f.sandboxes), func(s *runtimeapi.PodSandbox) bool { return s.GetId() == r.GetPodSandboxId() })
	return &runtimeapi.RemovePodSandboxResponse{}, nil
}

func trialMachine(t *testing.T) (Machine, *trialRuntime) {
	t.Helper()
	m, f := healthyHost().machine(t), &trialRuntime{fakeRuntime: newRuntime()}
	m.Runtime = func(string, string) (Runtime, error) { return f, nil }
	return m, f
}

func TestTrialPod(t *testing.T) {
	id := `"` + strings.Repeat("ab", 32) + `"`
	fails := func(message string) func(*podTrial, *trialRuntime) {
		return func(_ *podTrial, f *trialRuntime) { f.fails = map[string]error{"Run": errors.New(message)} }
	}
	for name, c := range map[string]struct {
		change  func(*podTrial, *trialRuntime)
		earlier Result
		want    string
		starts  int
	}{
		"no process": {func(*podTrial, *trialRuntime) {}, fail("clock", "", ""), "warn pod traffic: not tested: the runtime does not report the process", 2},
		"not root":   {func(p *podTrial, _ *trialRuntime) { p.machine.UID = 1000 }, Result{}, "warn trial pod: not started, and the pod network was not tested: this needs root", 0},
		"no image":   {func(p *podTrial, _ *trialRuntime) { p.runtime.imageMissing = true }, Result{}, "fail trial pod: not started", 0},
		"forwarding": {func(*podTrial, *trialRuntime) {}, fail("forwarding", "", ""), "another check failed", 0},
		"cluster":    {func(p *podTrial, _ *trialRuntime) { p.config.Kubeconfig = "/k" }, Result{}, "ok trial pod: a sandbox starts on the host network", 1},
		"busy":       {func(_ *podTrial, f *trialRuntime) { f.hangs = map[string]bool{"Run": true} }, Result{}, "1m0s | run the check again when the machine is less busy", 1},
		"no address": {func(_ *podTrial, f *trialRuntime) { f.addresses = new(0) }, Result{}, `in range set (CNI plug-in "bridge") | the pod subnet is full`, 1},
		"one address": {
			func(_ *podTrial, f *trialRuntime) { f.addresses = new(1) },
			Result{},
			"\nwarn pod traffic: not tested: a second sandbox does not start", 2,
		},
		"runc": {
			fails("failed to start sandbox " + id + ": failed to create shim task: OCI runtime create failed: unable to retrieve OCI runtime error " +
				`(open /run/log.json: no such file or directory): exec: "runc": executable file not found in $PATH`),
			Result{},
			`command "runc": executable file not found in $PATH | install that program`, 1,
		},
		"named plugin": {fails(`plugin type="bridge" name="pods" failed (add): no IP ranges specified`), Result{}, "| correct the CNI", 1},
		"plugin": {
			fails("failed to setup network for sandbox " + id + `: plugin type="bridge" failed (add): no IP ranges specified`),
			Result{},
			`fail trial pod: no pod can start: no IP ranges specified (CNI plug-in "bridge") | correct the CNI`, 1,
		},
	} {
		t.Run(name, func(t *testing.T) {
			m, f := trialMachine(t)
			p := podTrial{machine: m, config: defaultConfig(), runtime: &runtimeInfo{}}
			c.change(&p, f)
			synctest.Test(t, func(t *testing.T) {
				require.Contains(t, strings.Join(lines(p.run(t.Context(), []Result{c.earlier})...), "\n"), c.want)
			})
			require.Len(t, f.requests, c.starts)
			require.Empty(t, f.sandboxes)
		})
	}
}

func TestTrialHasItsOwnCgroupAndCleansUp(t *testing.T) {
	for systemd, pattern := range map[bool]string{false: `^/nodelet_trial_\w+$`, true: `^/nodelet_trial_\w+\.slice$`} {
		m, f := trialMachine(t)
		f.sandboxes = []*runtimeapi.PodSandbox{{Id: "killed", Labels: map[string]string{trialLabel: "true"}}}
		require.Empty(t, RunningPods(t.Context(), m, defaultConfig()))
		f.sandboxes = []*runtimeapi.PodSandbox{{Id: "killed", Labels: map[string]string{trialLabel: "true"}}}
		ctx, interrupt := context.WithCancel(t.Context())
		trial, err := newTrial(ctx, m, "/run/containerd/containerd.sock", systemd)
		require.NoError(t, err)
		require.Empty(t, f.sandboxes)
		_, err = trial.start(ctx, "", runtimeapi.NamespaceMode_POD)
		require.NoError(t, err)
		parent := f.requests[0].GetConfig().GetLinux().GetCgroupParent()
		require.Regexp(t, pattern, parent)
		require.NoError(t, os.MkdirAll(m.path("/sys/fs/cgroup"+parent+"/sandbox"), 0o755))

		interrupt()
		_, err = newTrial(ctx, m, "/run/containerd/containerd.sock", systemd)
		require.ErrorContains(t, err, "another nodelet check")
		require.Len(t, f.sandboxes, 1, "a second trial leaves the first alone")
		require.NoError(t, trial.close(ctx))
		require.Empty(t, f.sandboxes)
		require.NoDirExists(t, m.path("/sys/fs/cgroup"+parent))
	}
}

func TestSwitchBlamesBinaryOnlyWithEvidence(t *testing.T) {
	for want, change := range map[string]func(*trialRuntime){
		"check that /bin/crun is a current OCI runtime": func(f *trialRuntime) { f.fails = map[string]error{"Run" + trialName: errTest} },
		"no sandbox starts with /bin/runc either":       func(f *trialRuntime) { f.fails = map[string]error{"Run" + trialName: errTest, "Run": errTest} },
		"the machine may be too busy":                   func(f *trialRuntime) { f.hangs = map[string]bool{"Run" + trialName: true} },
	} {
		m, f := trialMachine(t)
		f.info["config"] = `{"containerd":{"runtimes":{"nodelet-trial":{"options":{"BinaryName":"/bin/crun"}}}}}`
		change(f)
		s := RuntimeSwitch{From: "/bin/runc", To: "/bin/crun", machine: m, socket: "/run/containerd/containerd.sock"}
		synctest.Test(t, func(t *testing.T) { require.ErrorContains(t, s.Try(t.Context()), want) })
		require.Empty(t, f.sandboxes)
	}
}
