package status_test

import (
	"slices"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"sigs.k8s.io/yaml"

	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/podsync/status"
)

func clock(seconds int) time.Time {
	return time.Date(2032, 2, 3, 10, 0, 0, 500, time.UTC).Add(time.Duration(seconds) * time.Second)
}

func at(seconds int) pod.Timestamp {
	return pod.Timestamp{Wall: clock(seconds), Boot: time.Duration(seconds) * time.Second, BootID: "boot"}
}

func statusTime(seconds int) metav1.Time { return metav1.NewTime(clock(seconds).Truncate(time.Second)) }

func parsePod(t *testing.T, spec string) *corev1.Pod {
	t.Helper()
	p := &corev1.Pod{Namespace: "default", Name: "shop", UID: "uid-1", Generation: 7}
	require.NoError(t, yaml.UnmarshalStrict([]byte(spec), &p.Spec))
	return p
}

// newInput returns a pod with one container of each kind, in a ready sandbox. No container has been created yet.
func newInput(t *testing.T) status.Input {
	t.Helper()
	return status.Input{
		Pod: parsePod(t, `
restartPolicy: Always
initContainers: [{name: seed, image: "seed:1"}, {name: proxy, image: "proxy:1", restartPolicy: Always}]
containers: [{name: web, image: "web:1"}]
ephemeralContainers: [{name: debug, image: "debug:1"}]`),
		Observed: pod.Observation{Sandboxes: []pod.Sandbox{{ID: "s0", Ready: true, IPs: []string{"10.1.0.1"}}}},
		Record:   pod.Record{Started: at(0), Containers: map[string]pod.ContainerRecord{}},
		Runtime:  "containerd", Now: at(60),
	}
}

func running(id, name string, attempt uint32) pod.Container {
	return pod.Container{ID: id, Name: name, SandboxID: "s0", Attempt: attempt, State: pod.StateRunning, StartedAt: clock(5), Image: name + ":1", ImageID: "sha256:" + name}
}

func exit(id string, code int32) *pod.Exit { // the ID ends with the attempt number
	return &pod.Exit{ContainerID: id, Attempt: uint32(id[len(id)-1] - '0'), SandboxID: "s0", ExitCode: code, Reason: "Error", Message: "why", StartedAt: clock(1), FinishedAt: clock(2), Image: "old:1", ImageID: "sha256:old"}
}

func terminatedWith(id string, code int32) *corev1.ContainerStateTerminated {
	return &corev1.ContainerStateTerminated{ExitCode: code, Reason: "Error", Message: "why", StartedAt: statusTime(1), FinishedAt: statusTime(2), ContainerID: "containerd://" + id}
}

func waitingState(reason string) corev1.ContainerState {
	return corev1.ContainerState{Waiting: &corev1.ContainerStateWaiting{Reason: reason}}
}

func TestContainerStatus(t *testing.T) {
	done := pod.Initialization{SandboxID: "s0", BootID: "boot"}
	for name, c := range map[string]struct {
		container string
		change    func(*status.Input)
		want      corev1.ContainerStatus
	}{
		"not created, waiting for init containers": {
			"web", func(*status.Input) {},
			corev1.ContainerStatus{Image: "web:1", State: waitingState("PodInitializing")},
		},
		"not created, initialized": {
			"web", func(in *status.Input) { in.Record.Initialized = done },
			corev1.ContainerStatus{Image: "web:1", State: waitingState("ContainerCreating")},
		},
		"not created, no init containers": {
			"web", func(in *status.Input) { in.Pod.Spec.InitContainers = nil },
			corev1.ContainerStatus{Image: "web:1", State: waitingState("ContainerCreating")},
		},
		"an ephemeral container does not wait for init containers": {
			"debug", func(*status.Input) {},
			corev1.ContainerStatus{Image: "debug:1", State: waitingState("ContainerCreating")},
		},
		"running for the first time": {
			"web", func(in *status.Input) {
				in.Observed.Containers = []pod.Container{running("web-0", "web", 0)}
				in.Record.Containers["web"] = pod.ContainerRecord{Attempts: 1, Running: "web-0"}
			},
			corev1.ContainerStatus{
				Image: "web:1", ImageID: "sha256:web", ContainerID: "containerd://web-0", Ready: true, Started: new(true),
				State: corev1.ContainerState{Running: &corev1.ContainerStateRunning{StartedAt: statusTime(5)}},
			},
		},
		"restarted, with the previous exit as the last state": {
			"web", func(in *status.Input) {
				in.Observed.Containers = []pod.Container{running("web-2", "web", 2)}
				in.Record.Containers["web"] = pod.ContainerRecord{Attempts: 3, Running: "web-2", Exit: exit("web-1", 3), Previous: exit("web-0", 2)}
			},
			corev1.ContainerStatus{
				Image: "web:1", ImageID: "sha256:web", ContainerID: "containerd://web-2", RestartCount: 2, Ready: true, Started: new(true),
				State:                corev1.ContainerState{Running: &corev1.ContainerStateRunning{StartedAt: statusTime(5)}},
				LastTerminationState: corev1.ContainerState{Terminated: terminatedWith("web-1", 3)},
			},
		},
		"created": {
			"web", func(in *status.Input) {
				c := running("web-1", "web", 1)
				c.State = pod.StateCreated
				in.Observed.Containers = []pod.Container{c}
				in.Record.Initialized = done
				in.Record.Containers["web"] = pod.ContainerRecord{Attempts: 2, Exit: exit("web-0", 3)}
			},
			corev1.ContainerStatus{
				Image: "web:1", ImageID: "sha256:web", ContainerID: "containerd://web-1", // the restart counts once it has started
				State:                waitingState("ContainerCreating"),
				LastTerminationState: corev1.ContainerState{Terminated: terminatedWith("web-0", 3)},
			},
		},
		"unknown after it ran": {
			"web", func(in *status.Input) {
				c := running("web-0", "web", 0)
				c.State = pod.StateUnknown
				in.Observed.Containers = []pod.Container{c}
				in.Record.Containers["web"] = pod.ContainerRecord{Attempts: 1, Running: "web-0"}
			},
			corev1.ContainerStatus{
				Image: "web:1", ImageID: "sha256:web", ContainerID: "containerd://web-0",
				State: corev1.ContainerState{Terminated: &corev1.ContainerStateTerminated{
					ExitCode: 137, Reason: "ContainerStatusUnknown", ContainerID: "containerd://web-0",
					Message: "The state of the container is unknown to the runtime",
				}},
			},
		},
		"unknown, and never seen running": {
			"web", func(in *status.Input) {
				c := running("web-1", "web", 1)
				c.State = pod.StateUnknown
				in.Observed.Containers = []pod.Container{c}
				in.Record.Initialized = done
				in.Record.Containers["web"] = pod.ContainerRecord{Attempts: 2, Exit: exit("web-0", 3)}
			},
			corev1.ContainerStatus{
				Image: "web:1", ImageID: "sha256:web", ContainerID: "containerd://web-1", RestartCount: 1,
				State:                waitingState("ContainerCreating"),
				LastTerminationState: corev1.ContainerState{Terminated: terminatedWith("web-0", 3)},
			},
		},
		"created, and the start failed": {
			"web", func(in *status.Input) {
				c := running("web-0", "web", 0)
				c.State = pod.StateCreated
				in.Observed.Containers = []pod.Container{c}
				in.Waits = []pod.Wait{{Container: "web", Reason: "RunContainerError", Message: "no such file"}}
			},
			corev1.ContainerStatus{
				Image: "web:1", ImageID: "sha256:web", ContainerID: "containerd://web-0",
				State: corev1.ContainerState{Waiting: &corev1.ContainerStateWaiting{Reason: "RunContainerError", Message: "no such file"}},
			},
		},
		"the running image is reported while the spec differs": {
			"web", func(in *status.Input) {
				in.Pod.Spec.Containers[0].Image = "web:2"
				in.Observed.Containers = []pod.Container{running("web-0", "web", 0)}
			},
			corev1.ContainerStatus{
				Image: "web:1", ImageID: "sha256:web", ContainerID: "containerd://web-0", Ready: true, Started: new(true),
				State: corev1.ContainerState{Running: &corev1.ContainerStateRunning{StartedAt: statusTime(5)}},
			},
		},
		"exited, and still in the runtime": {
			"web", func(in *status.Input) {
				c := running("web-0", "web", 0)
				c.State, c.User = pod.StateExited, &corev1.ContainerUser{}
				in.Observed.Containers = []pod.Container{c}
				in.Record.Containers["web"] = pod.ContainerRecord{Attempts: 1, Running: "web-0", Exit: exit("web-0", 3)}
			},
			corev1.ContainerStatus{
				Image: "old:1", ImageID: "sha256:old", ContainerID: "containerd://web-0", User: &corev1.ContainerUser{},
				State: corev1.ContainerState{Terminated: terminatedWith("web-0", 3)},
			},
		},
		"a normal container's exit in an older sandbox is kept": {
			"web", func(in *status.Input) {
				in.Observed.Sandboxes[0].ID = "s1"
				in.Record.Containers["web"] = pod.ContainerRecord{Attempts: 1, Exit: exit("web-0", 0)}
			},
			corev1.ContainerStatus{
				Image: "old:1", ImageID: "sha256:old", ContainerID: "containerd://web-0",
				State: corev1.ContainerState{Terminated: terminatedWith("web-0", 0)},
			},
		},
		"an init container's exit in an older sandbox is kept after initialization": {
			"seed", func(in *status.Input) {
				in.Observed.Sandboxes[0].ID = "s1"
				in.Record.Initialized = pod.Initialization{SandboxID: "s1"}
				in.Record.Containers["seed"] = pod.ContainerRecord{Attempts: 1, Exit: exit("seed-0", 0)}
			},
			corev1.ContainerStatus{
				Image: "old:1", ImageID: "sha256:old", ContainerID: "containerd://seed-0", Ready: true,
				State: corev1.ContainerState{Terminated: terminatedWith("seed-0", 0)},
			},
		},
		"waiting for a restart, with the exit as the last state": {
			"web", func(in *status.Input) {
				in.Waits = []pod.Wait{{Container: "web", Reason: "CrashLoopBackOff", Message: "10s"}, {Container: "web", Reason: "Other"}}
				in.Record.Containers["web"] = pod.ContainerRecord{Attempts: 1, Exit: exit("web-0", 3)}
			},
			corev1.ContainerStatus{
				Image:                "web:1",
				State:                corev1.ContainerState{Waiting: &corev1.ContainerStateWaiting{Reason: "CrashLoopBackOff", Message: "10s"}},
				LastTerminationState: corev1.ContainerState{Terminated: terminatedWith("web-0", 3)},
			},
		},
		"exited permanently": {
			"web", func(in *status.Input) {
				in.Record.Containers["web"] = pod.ContainerRecord{Attempts: 2, Exit: exit("web-1", 3), Previous: exit("web-0", 2)}
			},
			corev1.ContainerStatus{
				Image: "old:1", ImageID: "sha256:old", ContainerID: "containerd://web-1", RestartCount: 1,
				State:                corev1.ContainerState{Terminated: terminatedWith("web-1", 3)},
				LastTerminationState: corev1.ContainerState{Terminated: terminatedWith("web-0", 2)},
			},
		},
		"a terminating pod has no waiting containers": {
			"web", func(in *status.Input) {
				in.Waits = []pod.Wait{{Container: "web", Reason: "KillContainerError"}}
				in.Record.Phase = pod.PhaseTerminating
				in.Record.Containers["web"] = pod.ContainerRecord{Attempts: 1, Exit: exit("web-0", 0)}
			},
			corev1.ContainerStatus{
				Image: "old:1", ImageID: "sha256:old", ContainerID: "containerd://web-0",
				State: corev1.ContainerState{Terminated: terminatedWith("web-0", 0)},
			},
		},
		"a lost container never counts as succeeded (INV-12)": {
			"web", func(in *status.Input) {
				e := exit("web-0", 137)
				e.Reason = "ContainerStatusUnknown"
				in.Record.Containers["web"] = pod.ContainerRecord{Attempts: 1, Exit: e}
			},
			corev1.ContainerStatus{
				Image: "old:1", ImageID: "sha256:old", ContainerID: "containerd://web-0",
				State: func() corev1.ContainerState {
					e := terminatedWith("web-0", 137)
					e.Reason = "ContainerStatusUnknown"
					return corev1.ContainerState{Terminated: e}
				}(),
			},
		},
		"a container older than the recorded exit is ignored": {
			"web", func(in *status.Input) {
				in.Observed.Containers = []pod.Container{running("web-0", "web", 0)}
				e := exit("web-1", 3)
				e.Attempt = 1
				in.Record.Containers["web"] = pod.ContainerRecord{Attempts: 2, Exit: e}
			},
			corev1.ContainerStatus{
				Image: "old:1", ImageID: "sha256:old", ContainerID: "containerd://web-1", RestartCount: 1,
				State: corev1.ContainerState{Terminated: terminatedWith("web-1", 3)},
			},
		},
		"a completed init container is ready": {
			"seed", func(in *status.Input) {
				in.Record.Containers["seed"] = pod.ContainerRecord{Attempts: 1, Exit: exit("seed-0", 0)}
			},
			corev1.ContainerStatus{
				Image: "old:1", ImageID: "sha256:old", ContainerID: "containerd://seed-0", Ready: true,
				State: corev1.ContainerState{Terminated: terminatedWith("seed-0", 0)},
			},
		},
		"a failed init container is not ready": {
			"seed", func(in *status.Input) {
				in.Record.Containers["seed"] = pod.ContainerRecord{Attempts: 1, Exit: exit("seed-0", 1)}
			},
			corev1.ContainerStatus{
				Image: "old:1", ImageID: "sha256:old", ContainerID: "containerd://seed-0",
				State: corev1.ContainerState{Terminated: terminatedWith("seed-0", 1)},
			},
		},
		"completed without a recorded exit": {
			"seed", func(in *status.Input) { in.Record.Initialized = done },
			corev1.ContainerStatus{
				Image: "seed:1", Ready: true,
				State: corev1.ContainerState{Terminated: &corev1.ContainerStateTerminated{Reason: "Completed"}},
			},
		},
		"a sidecar without a record is waiting": {
			"proxy", func(in *status.Input) { in.Record.Initialized = done },
			corev1.ContainerStatus{Image: "proxy:1", State: waitingState("ContainerCreating")},
		},
		"an init container of an older sandbox runs again, with the exit as the last state": {
			"seed", func(in *status.Input) {
				in.Observed.Sandboxes[0].ID = "s1"
				in.Record.Containers["seed"] = pod.ContainerRecord{Attempts: 1, Exit: exit("seed-0", 0)}
			},
			corev1.ContainerStatus{
				Image: "seed:1", State: waitingState("PodInitializing"),
				LastTerminationState: corev1.ContainerState{Terminated: terminatedWith("seed-0", 0)},
			},
		},
		"a sidecar of an older sandbox runs again": {
			"proxy", func(in *status.Input) {
				in.Observed.Sandboxes[0].ID = "s1"
				in.Record.Containers["proxy"] = pod.ContainerRecord{Attempts: 1, Exit: exit("proxy-0", 0)}
			},
			corev1.ContainerStatus{
				Image: "proxy:1", State: waitingState("PodInitializing"),
				LastTerminationState: corev1.ContainerState{Terminated: terminatedWith("proxy-0", 0)},
			},
		},
		"without a sandbox the last exit is kept": {
			"seed", func(in *status.Input) {
				in.Observed.Sandboxes = nil
				in.Record.Containers["seed"] = pod.ContainerRecord{Attempts: 1, Exit: exit("seed-0", 0)}
			},
			corev1.ContainerStatus{
				Image: "old:1", ImageID: "sha256:old", ContainerID: "containerd://seed-0", Ready: true,
				State: corev1.ContainerState{Terminated: terminatedWith("seed-0", 0)},
			},
		},
		"while all containers restart": {
			"web", func(in *status.Input) {
				in.Record.RestartAll = &pod.RestartAll{Trigger: "web"}
				in.Record.Containers["web"] = pod.ContainerRecord{Attempts: 1, Previous: exit("web-0", 42)}
			},
			corev1.ContainerStatus{
				Image: "web:1", State: waitingState("RestartingAllContainers"),
				LastTerminationState: corev1.ContainerState{Terminated: terminatedWith("web-0", 42)},
			},
		},
		"after RestartAllContainers an init container waits, with the exit as the last state": {
			"seed", func(in *status.Input) {
				in.Record.Initialized = done
				in.Record.Containers["seed"] = pod.ContainerRecord{Attempts: 1, Previous: exit("seed-0", 0)}
			},
			corev1.ContainerStatus{
				Image: "seed:1", State: waitingState("ContainerCreating"),
				LastTerminationState: corev1.ContainerState{Terminated: terminatedWith("seed-0", 0)},
			},
		},
		"an ephemeral container is never ready": {
			"debug", func(in *status.Input) {
				in.Observed.Containers = []pod.Container{running("debug-0", "debug", 0)}
			},
			corev1.ContainerStatus{
				Image: "debug:1", ImageID: "sha256:debug", ContainerID: "containerd://debug-0",
				State: corev1.ContainerState{Running: &corev1.ContainerStateRunning{StartedAt: statusTime(5)}},
			},
		},
		"without a runtime name or image: plain IDs and the spec's image": {
			"web", func(in *status.Input) {
				c := running("web-0", "web", 0)
				c.Image = ""
				in.Runtime, in.Observed.Containers = "", []pod.Container{c}
			},
			corev1.ContainerStatus{
				Image: "web:1", ImageID: "sha256:web", ContainerID: "web-0", Ready: true, Started: new(true),
				State: corev1.ContainerState{Running: &corev1.ContainerStateRunning{StartedAt: statusTime(5)}},
			},
		},
	} {
		t.Run(name, func(t *testing.T) {
			in := newInput(t)
			c.change(&in)
			st := status.Compute(in)
			var got corev1.ContainerStatus
			for _, list := range [][]corev1.ContainerStatus{st.InitContainerStatuses, st.ContainerStatuses, st.EphemeralContainerStatuses} {
				for _, s := range list {
					if s.Name == c.container {
						got = s
					}
				}
			}
			c.want.Name = c.container
			if c.want.Started == nil {
				c.want.Started = new(false)
			}
			require.Empty(t, cmp.Diff(c.want, got))
		})
	}
}

// The second instance is removed before it has started, and its replacement reuses the attempt number (INV-11).
func TestRestartCountDoesNotFallWhenAttemptIsReused(t *testing.T) {
	for _, name := range []string{"seed", "proxy", "web", "debug"} {
		t.Run(name, func(t *testing.T) {
			in := newInput(t)
			publishCount := func() int32 {
				in.Record.Status = new(status.Compute(in))
				statuses := pod.Statuses(&corev1.Pod{Status: *in.Record.Status})
				return statuses[slices.IndexFunc(statuses, func(s corev1.ContainerStatus) bool { return s.Name == name })].RestartCount
			}
			in.Record.Containers[name] = pod.ContainerRecord{Attempts: 2, Retry: true}
			require.EqualValues(t, 1, publishCount())

			in.Record.Containers[name] = pod.ContainerRecord{Attempts: 2}
			in.Observed.Containers = []pod.Container{{ID: name + "-1", Name: name, SandboxID: "s0", Attempt: 1, State: pod.StateCreated}}
			require.EqualValues(t, 1, publishCount())
		})
	}
}
