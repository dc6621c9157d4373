package status_test

import (
	"errors"
	"testing"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/podsync/plan"
	"nodelet.dev/nodelet/internal/podsync/status"
)

func conditionOf(st corev1.PodStatus, kind corev1.PodConditionType) string {
	for _, c := range st.Conditions {
		if c.Type == kind {
			return string(c.Status) + " " + c.Reason + ": " + c.Message
		}
	}
	return ""
}

// A termination by the node is reported together with the terminal phase.
func TestDisruption(t *testing.T) {
	in := newInput(t)
	in.Record.Stop = &pod.Stop{Disrupts: true, Reason: "Evicted", Message: "The node was low on memory"}
	in.Record.Phase = pod.PhaseTerminating
	require.Empty(t, conditionOf(status.Compute(in), corev1.DisruptionTarget))
	in.Record.Phase, in.Record.Outcome = pod.PhaseTerminated, &pod.Outcome{Phase: corev1.PodFailed, Reason: "Evicted", Message: "The node was low on memory"}
	in.Observed = pod.Observation{}
	st := status.Compute(in)
	require.Equal(t, "True TerminationByKubelet: The node was low on memory", conditionOf(st, corev1.DisruptionTarget))
	require.Equal(t, corev1.DisruptionTarget, st.Conditions[0].Type)
	require.Equal(t, "Evicted", st.Reason)
}

// While a container runs an outdated image, a condition explains the delay.
func TestInPlaceUpdatePendingCondition(t *testing.T) {
	for name, c := range map[string]struct {
		waits []pod.Wait
		want  string
	}{
		"stopping":                     {nil, "True Stopping: container web runs web:1 instead of web:2: the old instance is being stopped"},
		"pulling":                      {[]pod.Wait{{Container: "web", Reason: "ContainerCreating"}}, "True Pulling: container web runs web:1 instead of web:2: the new image is being pulled"},
		"a failed pull":                {[]pod.Wait{{Container: "web", Reason: "ErrImagePull", Message: "no such image"}}, "True ErrImagePull: container web runs web:1 instead of web:2: no such image"},
		"another container is waiting": {[]pod.Wait{{Container: "proxy", Reason: "ErrImagePull"}}, "True Stopping: container web runs web:1 instead of web:2: the old instance is being stopped"},
	} {
		t.Run(name, func(t *testing.T) {
			in := newInput(t)
			web := running("web-0", "web", 0)
			web.Image, web.Hash = "web:1", pod.ContainerHash(&corev1.Container{Name: "web", Image: "web:1"})
			in.Observed.Containers = []pod.Container{web}
			in.Waits = c.waits
			in.Pod.Spec.Containers[0].Image = "web:1"
			require.Empty(t, conditionOf(status.Compute(in), status.InPlaceUpdatePending))
			in.Pod.Spec.Containers[0].Image = "web:2"
			require.Equal(t, c.want, conditionOf(status.Compute(in), status.InPlaceUpdatePending))
			in.Record.Phase = pod.PhaseTerminating
			require.Empty(t, conditionOf(status.Compute(in), status.InPlaceUpdatePending))
		})
	}
}

// TestBlockedSidecars: OpenKruise skips a pod while any of its sidecars is outdated and ready.
func TestBlockedSidecars(t *testing.T) {
	type step func(*status.Input)
	result := func(op plan.Op, name, image string, err error) step {
		return func(in *status.Input) {
			results := []plan.Result{{Action: plan.Action{Op: op, Container: name, Image: image}, Err: err}}
			in.Record = plan.ApplyResults(in.Record, results, plan.Limits{}, in.Now)
		}
	}
	refused := errors.New("refused")
	pulled, pullFails := result(plan.OpPullImage, "mesh", "mesh:2", nil), result(plan.OpPullImage, "mesh", "mesh:2", refused)
	createFails := result(plan.OpCreateContainer, "mesh", "", refused)
	image := func(to string) step { return func(in *status.Input) { in.Pod.Spec.Containers[0].Image = to } }
	queued := func(in *status.Input) { in.Waits = []pod.Wait{{Container: "log", Reason: pod.ReasonUpdateBlocked}} }
	down := func(in *status.Input) { in.Observed.Containers[0].State = pod.StateCreated }
	both := []string{"log", "mesh"}
	for name, c := range map[string]struct {
		steps   []step
		unready []string
	}{
		"pulling":                          {nil, nil},
		"failed pull":                      {[]step{pullFails}, both},
		"successful retry":                 {[]step{pullFails, pulled}, nil},
		"reverted":                         {[]step{pullFails, image("mesh:1")}, nil},
		"pulling a fix":                    {[]step{pullFails, image("mesh:3")}, nil},
		"failed creation":                  {[]step{pulled, createFails}, both},
		"fix after failed creation":        {[]step{pulled, createFails, image("mesh:3")}, nil},
		"failed mount":                     {[]step{pulled, result(plan.OpSetUpVolumes, "", "", refused)}, both},
		"queued behind a ready sidecar":    {[]step{queued}, nil},
		"queued behind an unready sidecar": {[]step{queued, down}, both},
		"not a sidecar":                    {[]step{result(plan.OpPullImage, "web", "web:2", refused)}, nil},
		"local pod":                        {[]step{pullFails, func(in *status.Input) { in.Pod.Annotations = nil }}, nil},
	} {
		t.Run(name, func(t *testing.T) {
			in := newInput(t)
			in.Pod = parsePod(t, `
containers:
- {name: mesh, image: "mesh:2", env: [{name: IS_INJECTED, value: "true"}]}
- {name: log, image: "log:2", env: [{name: IS_INJECTED, value: "true"}]}
- {name: web, image: "web:2"}`)
			in.Pod.Annotations = map[string]string{pod.SourceAnnotation: pod.ClusterSource}
			for _, old := range in.Pod.Spec.Containers {
				inst := running(old.Name+"-0", old.Name, 0)
				old.Image = inst.Image
				inst.Hash = pod.ContainerHash(&old)
				in.Observed.Containers = append(in.Observed.Containers, inst)
			}
			for _, apply := range c.steps {
				apply(&in)
			}
			st := status.Compute(in)
			var unready []string
			for _, s := range st.ContainerStatuses {
				require.Equal(t, s.Name+":1 sha256:"+s.Name, s.Image+" "+s.ImageID, "the update must not look complete")
				if !s.Ready {
					unready = append(unready, s.Name)
				}
			}
			require.Equal(t, c.unready, unready)
			require.Equal(t, unready == nil, conditionOf(st, corev1.PodReady) == "True : ")
		})
	}
}

// The agent manages the in-place update gate itself, and ignores external values for it.
func TestInPlaceGate(t *testing.T) {
	in := newInput(t)
	foreign := []corev1.PodCondition{{Type: pod.InPlaceGate, Status: corev1.ConditionFalse, Reason: "Foreign"}}
	in.Record.Status = &corev1.PodStatus{Conditions: foreign}
	require.Equal(t, "False Foreign: ", conditionOf(status.Compute(in), pod.InPlaceGate), "a pod without the gate")

	in.Pod.Spec.ReadinessGates = []corev1.PodReadinessGate{{ConditionType: pod.InPlaceGate}}
	in.Record.Initialized = pod.Initialization{SandboxID: "s0"}
	in.Observed.Containers = []pod.Container{running("proxy-0", "proxy", 0), running("web-0", "web", 0)}
	st := status.Compute(in)
	require.Equal(t, "True : ", conditionOf(st, pod.InPlaceGate))
	require.Equal(t, "True : ", conditionOf(st, corev1.PodReady))

	in.Record.InPlace = &pod.InPlace{Containers: map[string]string{"web": "", "proxy": ""}}
	st = status.Compute(in)
	require.Equal(t, "False InPlaceUpdate: swapping containers in place: proxy, web", conditionOf(st, pod.InPlaceGate))
	require.Equal(t, `False ReadinessGatesNotReady: corresponding condition of pod readiness gate "InPlaceUpdateReady" is not "True"`, conditionOf(st, corev1.PodReady))
}

// The condition reports the state of the latest restart request.
func TestRestartCondition(t *testing.T) {
	steps := func(states ...pod.RestartState) *pod.Restart {
		r := &pod.Restart{Token: "7"}
		for i, s := range states {
			r.Steps = append(r.Steps, pod.RestartStep{Container: string(rune('a' + i)), State: s})
		}
		return r
	}
	for want, r := range map[string]*pod.Restart{
		"": {Annotated: "3"}, // the token was already in the annotation at the first sync
		"False InProgress: request 7: a restarted, b begun": steps(pod.RestartDone, pod.RestartInProgress),
		"True Restarted: request 7: a restarted":            steps(pod.RestartDone),
		"False Failed: request 7: a failed, b skipped":      steps(pod.RestartFailed, pod.RestartSkipped),
	} {
		in := newInput(t)
		in.Record.Restart = r
		require.Equal(t, want, conditionOf(status.Compute(in), status.ContainersRestarted))
	}
}

// A container is neither started nor ready until its postStart hook has finished.
func TestPostStartDelaysReadiness(t *testing.T) {
	in := newInput(t)
	in.Pod.Spec.Containers[0].Lifecycle = &corev1.Lifecycle{PostStart: &corev1.LifecycleHandler{Sleep: &corev1.SleepAction{Seconds: 1}}}
	in.Observed.Containers = []pod.Container{running("web-0", "web", 0)}
	for stage, want := range map[pod.HookStage]bool{pod.HookPending: false, pod.HookStarted: false, pod.HookDone: true, pod.HookFailed: false} {
		in.Record.Containers["web"] = pod.ContainerRecord{Attempts: 1, PostStart: pod.HookRun{ContainerID: "web-0", Stage: stage}}
		for _, s := range status.Compute(in).ContainerStatuses {
			if s.Name == "web" {
				require.Equal(t, want, s.Ready, stage)
				require.Equal(t, want, *s.Started, stage)
			}
		}
	}
}
