package containerstate_test

import (
	"cmp"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"nodelet.dev/nodelet/internal/controller/containerstate"
	"nodelet.dev/nodelet/internal/controller/revision"
	"nodelet.dev/nodelet/internal/pod"
)

var startedAt = time.Date(2026, 3, 1, 0, 0, 0, 0, time.UTC)

// newReport describes a pod whose container main has exited, and whose init container has no instance.
func newReport() *containerstate.Report {
	p := &corev1.Pod{Spec: corev1.PodSpec{
		InitContainers: []corev1.Container{{Name: "init", Image: "app:2"}},
		Containers:     []corev1.Container{{Name: "main", Image: "app:2"}},
	}}
	return &containerstate.Report{Current: true, Pod: p, Status: &corev1.PodStatus{}, Observed: pod.Observation{
		Sandboxes: []pod.Sandbox{{ID: "live", Ready: true}},
		Containers: []pod.Container{{
			ID: "c1", Name: "main", SandboxID: "live", State: pod.StateExited, StartedAt: startedAt,
			Hash: pod.ContainerSpecHash(p, &p.Spec.Containers[0]), Inputs: pod.Inputs{ImageID: "new"},
		}},
	}}
}

func TestDescribeCrashes(t *testing.T) {
	for name, tt := range map[string]struct {
		exit pod.Exit
		want []revision.Crash
		run  time.Duration
	}{
		"crash": {pod.Exit{ExitCode: 1}, []revision.Crash{{Reason: "code 1 (Error)", ShortReason: "code 1"}}, time.Minute},
		"completed": {
			pod.Exit{Reason: "Completed"}, []revision.Crash{{Clean: true, Reason: "code 0 (Completed)", ShortReason: "code 0"}}, time.Minute,
		},
		"start error":     {pod.Exit{ExitCode: 128, Reason: pod.ReasonStartError, Message: "no file"}, []revision.Crash{{Reason: "code 128 (StartError)", Quote: "no file"}}, time.Minute},
		"out of memory":   {pod.Exit{ExitCode: 137, Reason: "OOMKilled"}, []revision.Crash{{Reason: "code 137 (OOMKilled)"}}, time.Minute},
		"failed probe":    {pod.Exit{ExitCode: 143, Unhealthy: true}, []revision.Crash{{Reason: "code 143 (stopped after a failed probe or postStart hook)"}}, time.Minute},
		"probe, code 0":   {pod.Exit{Unhealthy: true}, []revision.Crash{{Reason: "code 0 (stopped after a failed probe or postStart hook)"}}, time.Minute},
		"killed":          {pod.Exit{ExitCode: 137}, []revision.Crash{{Reason: "code 137 (Error)", ShortReason: "code 137"}}, time.Minute},
		"replaced":        {pod.Exit{ExitCode: 1, Replaced: true}, nil, time.Minute},
		"earlier sandbox": {pod.Exit{ExitCode: 1, SandboxID: "dead"}, nil, time.Minute},
		"failed in place": {
			pod.Exit{ExitCode: 1, SandboxID: "abandoned"}, []revision.Crash{{Reason: "code 1 (Error)", ShortReason: "code 1"}}, time.Minute,
		},
		"reboot":        {pod.Exit{ExitCode: 255, Reason: pod.ReasonStatusUnknown}, nil, 0},
		"earlier build": {pod.Exit{ExitCode: 1, Inputs: pod.Inputs{ImageID: "old"}}, nil, 0},
		"earlier spec":  {pod.Exit{ExitCode: 1, Hash: pod.ContainerHash(&corev1.Container{Name: "main", Image: "app:1"})}, nil, 0},
	} {
		r, exit := newReport(), tt.exit
		r.Record.Sandbox.Abandoned = "abandoned"
		exit.SandboxID, exit.StartedAt, exit.FinishedAt = cmp.Or(exit.SandboxID, "live"), startedAt, startedAt.Add(time.Minute)
		r.Record.SetContainer("main", pod.ContainerRecord{Exit: &exit})
		assert.Equal(t, tt.want, r.Describe("main").Crashes, name)
		assert.Equal(t, tt.run, r.Describe("main").LongestRun, name)
		r.Record.Suspension = &pod.Suspension{}
		assert.Empty(t, r.Describe("main").Crashes, "%s while the pod is being stopped", name)
	}
}

func TestRunBeforeAnotherVersionBelongsToAnEarlierRelease(t *testing.T) {
	otherSpec := pod.ContainerHash(&corev1.Container{Name: "main", Image: "app:1"})
	for name, tt := range map[string]struct {
		since pod.Exit
		want  time.Duration
	}{
		"same version":  {pod.Exit{}, time.Minute},
		"another spec":  {pod.Exit{Hash: otherSpec}, 0},
		"another build": {pod.Exit{Inputs: pod.Inputs{ImageID: "other"}}, 0},
	} {
		r := newReport()
		first := pod.Exit{ContainerID: "c0", StartedAt: startedAt, FinishedAt: startedAt.Add(time.Minute), Inputs: pod.Inputs{ImageID: "new"}}
		r.Record.SetContainer("main", pod.ContainerRecord{Previous: &first, Exit: &tt.since})
		assert.Equal(t, tt.want, r.Describe("main").LongestRun, name)
	}
}

func TestDescribeCompletedInitContainer(t *testing.T) {
	r := newReport()
	r.Record.SetContainer("init", pod.ContainerRecord{Previous: &pod.Exit{SandboxID: "live", ExitCode: 1}, Exit: &pod.Exit{SandboxID: "live", Attempt: 1}})
	got := r.Describe("init")
	assert.True(t, got.Init)
	assert.True(t, got.Ready)
	assert.Equal(t, []revision.Crash{{Reason: "code 1 (Error)", ShortReason: "code 1"}}, got.Crashes)
}

func TestInitContainerStoppedForACheckHasNotCompleted(t *testing.T) {
	r := newReport()
	r.Record.SetContainer("init", pod.ContainerRecord{Exit: &pod.Exit{SandboxID: "live", Replaced: true}})
	assert.False(t, r.Describe("init").Ready)
}

func TestOnlyACurrentReportAnswersACheck(t *testing.T) {
	change := pod.DataChange{Kind: pod.ChangeByConnection}
	for check, want := range map[pod.CheckResult]revision.Container{
		pod.NotChecked: {}, pod.NoChangeYet: {}, pod.NoChange: {HasNoChange: true}, pod.FoundChange: {Change: change},
	} {
		r := newReport()
		r.Record.SetContainer("main", pod.ContainerRecord{Check: check, Baseline: pod.Baseline{Change: change}})
		got := r.Describe("main")
		assert.Equal(t, want, revision.Container{HasNoChange: got.HasNoChange, Change: got.Change}, check)
		r.Current = false
		got = r.Describe("main")
		assert.Zero(t, revision.Container{HasNoChange: got.HasNoChange, Change: got.Change}, check)
	}
}

func TestDescribeRunningContainer(t *testing.T) {
	r := newReport()
	r.Observed.Containers[0].State = pod.StateRunning
	r.Record.VolumesFailure = &pod.Failure{Message: "no volume"}
	got := r.Describe("main")
	assert.Equal(t, "new", got.ImageID)
	assert.Equal(t, startedAt, got.RunningSince)
	assert.Empty(t, got.Blocked)

	r.Pod.Spec.Containers[0].Image = "app:3"
	got = r.Describe("main")
	assert.False(t, got.Started, "the instance has an earlier spec")
	assert.Zero(t, got.Inputs)
}

func TestDescribeFailures(t *testing.T) {
	create := func(class pod.Class, count int, message string) *pod.Failure {
		return &pod.Failure{Key: "create", Class: class, Count: count, Message: message}
	}
	for name, tt := range map[string]struct {
		container, volumes, sandbox *pod.Failure
		stale                       bool
		createError, blocked        string
	}{
		"third attempt":    {container: create(pod.ClassInvalid, 3, "no user"), createError: "no user"},
		"second attempt":   {container: create(pod.ClassInvalid, 2, "no user")},
		"previous version": {container: create(pod.ClassInvalid, 3, "no user"), stale: true},
		"full disk":        {container: create(pod.ClassUnknown, 3, "write: no space left on device")},
		"runtime outage":   {container: create(pod.ClassUnavailable, 3, "refused")},
		"missing object":   {container: create(pod.ClassMissing, 3, "no Secret"), blocked: "no Secret"},
		"failed pull":      {container: &pod.Failure{Key: "pull app:2", Count: 3, Message: "no image"}, blocked: "no image"},
		"previous image":   {container: &pod.Failure{Key: "pull app:1", Count: 3, Message: "no image"}},
		"missing volume":   {volumes: &pod.Failure{Message: "no volume"}, blocked: "no volume"},
		"network outage":   {sandbox: &pod.Failure{Class: pod.ClassNetwork, Message: "no network"}},
	} {
		r := newReport()
		r.Current, r.Record.VolumesFailure, r.Record.Sandbox.Failure = !tt.stale, tt.volumes, tt.sandbox
		if tt.container != nil {
			r.Record.SetContainer("main", pod.ContainerRecord{Failure: tt.container})
			r.Waits = []pod.Wait{{Container: "main", Message: tt.container.Message}}
		}
		assert.Equal(t, tt.createError, r.Describe("main").CreateError, name)
		assert.Equal(t, tt.blocked, r.Describe("main").Blocked, name)
	}
}

func TestDescribeData(t *testing.T) {
	claim := corev1.VolumeSource{PersistentVolumeClaim: &corev1.PersistentVolumeClaimVolumeSource{}}
	for name, tt := range map[string]struct {
		source         corev1.VolumeSource
		readOnly, want bool
	}{
		"claim":           {source: claim, want: true},
		"hostPath":        {source: corev1.VolumeSource{HostPath: &corev1.HostPathVolumeSource{}}, want: true},
		"read-only mount": {source: claim, readOnly: true},
		"emptyDir":        {source: corev1.VolumeSource{EmptyDir: &corev1.EmptyDirVolumeSource{}}},
	} {
		r := newReport()
		r.Pod.Spec.Volumes = []corev1.Volume{{Name: "data", VolumeSource: tt.source}}
		r.Pod.Spec.Containers[0].VolumeMounts = []corev1.VolumeMount{{Name: "data", ReadOnly: tt.readOnly}}
		assert.Equal(t, tt.want, r.Describe("main").HasData, name)
		assert.False(t, r.Describe("init").HasData, name)
	}
}

func TestOnlyASiblingThatWasNeverReadyIsStarting(t *testing.T) {
	for unreadyAfter, want := range map[time.Duration]string{-time.Second: "container main", time.Minute: ""} {
		r := newReport()
		r.Pod.Spec.Containers[0].ReadinessProbe = &corev1.Probe{}
		r.Observed.Containers[0].State = pod.StateRunning
		r.Status.Conditions = []corev1.PodCondition{{Type: corev1.PodReady, LastTransitionTime: metav1.NewTime(startedAt.Add(unreadyAfter))}}
		assert.Equal(t, want, r.Describe("init").StartingSibling)
		assert.Empty(t, r.Describe("main").StartingSibling)
	}
}

func TestEarlierInstanceDoesNotStandInForALostInstance(t *testing.T) {
	r := newReport()
	lost := &pod.Exit{ContainerID: "c2", Attempt: 1, Reason: pod.ReasonStatusUnknown, Hash: r.Observed.Containers[0].Hash}
	r.Record.SetContainer("main", pod.ContainerRecord{Exit: lost})
	described := r.Describe("main")
	assert.Equal(t, "c2", described.ID)
	assert.Zero(t, described.Inputs)
}
