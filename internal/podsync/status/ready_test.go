package status_test

import (
	"testing"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"

	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/podsync/status"
)

// TestReadiness checks Started and Ready for each probe result.
func TestReadiness(t *testing.T) {
	for name, c := range map[string]struct {
		startup, readiness bool // probes that the container has
		results            pod.ProbeResults
		started, ready     bool
	}{
		"no probes":                              {false, false, pod.ProbeResults{}, true, true},
		"startup pending":                        {true, false, pod.ProbeResults{ContainerID: "web-0"}, false, false},
		"startup passed":                         {true, false, pod.ProbeResults{ContainerID: "web-0", Startup: pod.Passed}, true, true},
		"startup failed":                         {true, false, pod.ProbeResults{ContainerID: "web-0", Startup: pod.Failed}, false, false},
		"startup passed for another container":   {true, false, pod.ProbeResults{ContainerID: "web-9", Startup: pod.Passed}, false, false},
		"readiness pending":                      {false, true, pod.ProbeResults{}, true, false},
		"readiness passed":                       {false, true, pod.ProbeResults{ContainerID: "web-0", Readiness: pod.Passed}, true, true},
		"readiness failed":                       {false, true, pod.ProbeResults{ContainerID: "web-0", Readiness: pod.Failed}, true, false},
		"readiness passed for another container": {false, true, pod.ProbeResults{ContainerID: "web-9", Readiness: pod.Passed}, true, false},
		"readiness passed before startup":        {true, true, pod.ProbeResults{ContainerID: "web-0", Readiness: pod.Passed}, false, false},
	} {
		t.Run(name, func(t *testing.T) {
			in := newInput(t)
			in.Pod.Spec.InitContainers = nil
			web := &in.Pod.Spec.Containers[0]
			if c.startup {
				web.StartupProbe = &corev1.Probe{}
			}
			if c.readiness {
				web.ReadinessProbe = &corev1.Probe{}
			}
			in.Observed.Containers = []pod.Container{running("web-0", "web", 0)}
			cr := in.Record.Container("web")
			cr.Probed = c.results
			in.Record.SetContainer("web", cr)
			s := status.Compute(in).ContainerStatuses[0]
			require.Equal(t, c.started, *s.Started)
			require.Equal(t, c.ready, s.Ready)

			in.Observed.Containers[0].State = pod.StateExited
			s = status.Compute(in).ContainerStatuses[0]
			require.False(t, *s.Started || s.Ready, "a container that is not running is neither started nor ready")
		})
	}
}

// An init container counts as started while it runs.
func TestRunningInitContainerIsStarted(t *testing.T) {
	in := newInput(t)
	in.Observed.Containers = []pod.Container{running("seed-0", "seed", 0)}
	s := status.Compute(in).InitContainerStatuses[0]
	require.True(t, *s.Started)
	require.False(t, s.Ready)
}

// TestPodLevelStatus checks the fields that belong to no container.
func TestPodLevelStatus(t *testing.T) {
	in := newInput(t)
	in.Pod.Spec.Containers = append(in.Pod.Spec.Containers, corev1.Container{Name: "api"})
	in.Pod.Spec.EphemeralContainers = append(in.Pod.Spec.EphemeralContainers, corev1.EphemeralContainer{Name: "ask"})
	in.HostIPs = []string{"192.0.2.1", "2001:db8::1"}
	in.Record.Sandbox.IPs = []string{"10.1.0.1", "fd00::1"}
	st := status.Compute(in)
	require.Equal(t, statusTime(0), *st.StartTime)
	require.EqualValues(t, 7, st.ObservedGeneration)
	require.Equal(t, corev1.PodQOSBestEffort, st.QOSClass)
	require.Equal(t, "192.0.2.1", st.HostIP)
	require.Equal(t, []corev1.HostIP{{IP: "192.0.2.1"}, {IP: "2001:db8::1"}}, st.HostIPs)
	require.Equal(t, "10.1.0.1", st.PodIP)
	require.Equal(t, []corev1.PodIP{{IP: "10.1.0.1"}, {IP: "fd00::1"}}, st.PodIPs)
	require.Equal(t, []string{"seed", "proxy"}, []string{st.InitContainerStatuses[0].Name, st.InitContainerStatuses[1].Name}, "in spec order")
	require.Equal(t, []string{"api", "web"}, []string{st.ContainerStatuses[0].Name, st.ContainerStatuses[1].Name}, "by name")
	require.Equal(t, []string{"ask", "debug"}, []string{st.EphemeralContainerStatuses[0].Name, st.EphemeralContainerStatuses[1].Name}, "by name")
	require.Equal(t, st, status.Compute(in), "equal input gives an equal status")

	in.Observed.Sandboxes[0].Ready = false
	require.Equal(t, "10.1.0.1", status.Compute(in).PodIP, "kept after the sandbox died")

	in.Pod.Spec.HostNetwork = true
	st = status.Compute(in)
	require.Equal(t, "192.0.2.1", st.PodIP)
	require.Len(t, st.PodIPs, 2)
	in.Observed.Sandboxes = nil
	in.Record = pod.Record{}
	st = status.Compute(in)
	require.Empty(t, st.PodIP, "no pod IP before a sandbox exists")
	require.Nil(t, st.StartTime)
}

// The resources and the user come from the runtime.
func TestResourcesAndUser(t *testing.T) {
	in := newInput(t)
	c := running("web-0", "web", 0)
	c.Resources = &corev1.ResourceRequirements{Limits: corev1.ResourceList{"cpu": resource.MustParse("1")}}
	c.User = &corev1.ContainerUser{Linux: &corev1.LinuxContainerUser{UID: 5}}
	in.Observed.Containers = []pod.Container{c}
	s := status.Compute(in).ContainerStatuses[0]
	require.Equal(t, c.Resources, s.Resources)
	require.Equal(t, c.User, s.User)
}

// A terminal phase is published only after all containers have stopped (INV-2).
func TestPublishedPhase(t *testing.T) {
	exited := func(in *status.Input) {
		in.Pod.Spec.RestartPolicy = corev1.RestartPolicyNever
		in.Pod.Spec.InitContainers = nil
		in.Record.Containers["web"] = pod.ContainerRecord{Attempts: 1, Exit: exit("web-0", 0)}
	}
	for name, c := range map[string]struct {
		change          func(*status.Input)
		phase           corev1.PodPhase
		reason, message string
	}{
		"exited but not torn down: not terminal": {exited, corev1.PodRunning, "", ""},
		"exited before it was seen running: not terminal yet": {func(in *status.Input) {
			exited(in)
			in.Record.Status = &corev1.PodStatus{Phase: corev1.PodPending}
		}, corev1.PodPending, "", ""},
		"outcome recorded while containers may run": {func(in *status.Input) {
			exited(in)
			in.Record.Phase, in.Record.Outcome = pod.PhaseTerminating, &pod.Outcome{Phase: corev1.PodFailed, Reason: "DeadlineExceeded"}
		}, corev1.PodRunning, "", ""},
		"outcome recorded and terminated": {func(in *status.Input) {
			exited(in)
			in.Record.Phase, in.Record.Outcome = pod.PhaseTerminated, &pod.Outcome{Phase: corev1.PodFailed, Reason: "DeadlineExceeded", Message: "late"}
		}, corev1.PodFailed, "DeadlineExceeded", "late"},
		"the outcome overrides later observations": {func(in *status.Input) {
			in.Observed.Containers = []pod.Container{running("web-0", "web", 0)}
			in.Record.Phase, in.Record.Outcome = pod.PhaseFinished, &pod.Outcome{Phase: corev1.PodSucceeded}
		}, corev1.PodSucceeded, "", ""},
		"RestartAllContainers with Never is not terminal": {func(in *status.Input) {
			exited(in)
			in.Record.Status = &corev1.PodStatus{Phase: corev1.PodPending}
			in.Record.RestartAll = &pod.RestartAll{Trigger: "web"}
		}, corev1.PodRunning, "", ""},
		"RestartAllContainers with init containers is pending": {func(in *status.Input) {
			in.Record.RestartAll = &pod.RestartAll{Trigger: "web"}
		}, corev1.PodPending, "", ""},
		"exited after it was seen running": {func(in *status.Input) {
			exited(in)
			in.Record.Status = &corev1.PodStatus{Phase: corev1.PodRunning}
		}, corev1.PodRunning, "", ""},
		"terminated without an outcome": {func(in *status.Input) {
			exited(in)
			in.Record.Phase = pod.PhaseTerminated
		}, corev1.PodRunning, "", ""},
		"a pod-level waiting reason": {func(in *status.Input) {
			in.Waits = []pod.Wait{{Reason: "FailedMount", Message: "cannot mount data"}}
		}, corev1.PodPending, "FailedMount", "cannot mount data"},
		"a container keeps running while its in-place update is blocked": {func(in *status.Input) {
			in.Observed.Containers = []pod.Container{running("proxy-0", "proxy", 0), running("web-0", "web", 0)}
			in.Record.Initialized = pod.Initialization{SandboxID: "s0"}
			in.Waits = []pod.Wait{
				{Container: "proxy", Reason: "ContainerCreating"},
				{Container: "seed", Reason: "Other"},
				{Container: "web", Reason: "ErrImagePull", Message: "no such image"},
			}
		}, corev1.PodRunning, "", "container web keeps running unchanged: ErrImagePull: no such image"},
		"a sidecar keeps running while its in-place update is blocked": {func(in *status.Input) {
			in.Observed.Containers = []pod.Container{running("proxy-0", "proxy", 0)}
			in.Waits = []pod.Wait{{Container: "proxy", Reason: "ErrImagePull", Message: "no such image"}}
		}, corev1.PodPending, "", "container proxy keeps running unchanged: ErrImagePull: no such image"},
		"ContainerCreating is not a pod reason": {func(in *status.Input) {
			in.Waits = []pod.Wait{{Reason: "ContainerCreating"}}
		}, corev1.PodPending, "", ""},
		"PodInitializing is not a pod reason": {func(in *status.Input) {
			in.Waits = []pod.Wait{{Reason: "PodInitializing", Message: "seed"}}
		}, corev1.PodPending, "", ""},
	} {
		t.Run(name, func(t *testing.T) {
			in := newInput(t)
			c.change(&in)
			st := status.Compute(in)
			require.Equal(t, c.phase, st.Phase)
			require.Equal(t, c.reason, st.Reason)
			require.Equal(t, c.message, st.Message)
		})
	}
}

// TestInitializedBelongsToItsSandbox: in a new sandbox with init
// containers a running pod is pending again.
func TestInitializedBelongsToItsSandbox(t *testing.T) {
	in := newInput(t)
	in.Record.Initialized = pod.Initialization{SandboxID: "s0"}
	in.Observed.Containers = []pod.Container{running("proxy-0", "proxy", 0), running("web-0", "web", 0)}
	require.Equal(t, corev1.PodRunning, status.Compute(in).Phase)
	in.Observed.Sandboxes[0].ID = "s1"
	require.Equal(t, corev1.PodPending, status.Compute(in).Phase)
	in.Observed.Sandboxes = nil
	require.Equal(t, corev1.PodRunning, status.Compute(in).Phase, "without a sandbox, the last initialization counts")
	in.Record.Initialized = pod.Initialization{}
	require.Equal(t, corev1.PodPending, status.Compute(in).Phase)
}

// The pod is pending in a third sandbox too, although the exits of its init containers are recorded.
func TestPhaseAcrossSandboxes(t *testing.T) {
	in := newInput(t)
	in.Observed.Sandboxes[0].ID = "s2"
	in.Record.Containers["seed"] = pod.ContainerRecord{Attempts: 2, Exit: exit("seed-1", 0), Previous: exit("seed-0", 0)}
	in.Record.Containers["web"] = pod.ContainerRecord{Attempts: 2, Exit: exit("web-1", 255), Previous: exit("web-0", 255)}
	require.Equal(t, corev1.PodPending, status.Compute(in).Phase)
}
