package sidecarset_test

import (
	"encoding/json"
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/apis/kruise"
	"nodelet.dev/nodelet/internal/controller/sidecarset"
	"nodelet.dev/nodelet/internal/injection"
)

// coldSpec returns the spec of a set with two containers, followed by more.
func coldSpec(image, more string) string {
	return fmt.Sprintf("selector: {matchLabels: {app: web}}\ncontainers: [{name: log, image: %q}, {name: fixed, image: \"f:1\"}]\n%s", image, more)
}

// TestColdUpgrade follows a cold rollout pod by pod, and checks the status after each step.
func TestColdUpgrade(t *testing.T) {
	w := newFakeNode(t, 3, coldSpec("v1", "updateStrategy: {maxUnavailable: 2}"))
	w.runUntilStable()
	require.Equal(t, "3/3/3/3 p0:Updated p1:Updated p2:Updated", w.formatStatus())
	w.edit(coldSpec("v2", "updateStrategy: {maxUnavailable: 2}"))
	w.decide()
	require.Equal(t, "3/0/3/0 p0:Old p1:Old p2:Old", w.formatStatus())
	require.Empty(t, w.decide().PodUpdates, "two updates are in progress")
	require.Equal(t, "3/2/1/0 p0:Updating p1:Updating p2:Old", w.formatStatus())
	w.runPod("p1")
	w.decide() // marks the revision as good
	w.decide() // starts the next update
	w.decide()
	require.Equal(t, "3/3/1/1 p0:Updating p1:Updated p2:Updating", w.formatStatus())
	w.runUntilStable()
	require.Equal(t, "3/3/3/3 p0:Updated p1:Updated p2:Updated", w.formatStatus())
	require.Equal(t, "app=app:1 fixed=f:1 log=v2", w.images("p2"))
	annotations := w.pods["p2"].effective.Annotations
	var records map[string]injection.HashAnnotationEntry
	require.NoError(t, json.Unmarshal([]byte(annotations[injection.AnnotationHash]), &records))
	require.Equal(t, injection.Hash(w.set), records[setName].Hash)
	require.Equal(t, []string{"fixed", "log"}, records[setName].SidecarList)
	var state map[string]injection.InPlaceState
	require.NoError(t, json.Unmarshal([]byte(annotations[injection.AnnotationInPlace]), &state))
	require.Equal(t, map[string]injection.InPlaceImageID{"log": {ImageID: "sha256:v1"}}, state[setName].LastStatuses, "unchanged containers are omitted")
}

// A bad image stops after maxUnavailable pods, and a fixed one repairs them.
func TestColdUpgradeRecoversWithFixedImage(t *testing.T) {
	for _, fault := range []string{"never ready", "no such image"} {
		t.Run(fault, func(t *testing.T) {
			const half = `updateStrategy: {maxUnavailable: "50%"}`
			w := newFakeNode(t, 4, coldSpec("v1", half))
			w.runUntilStable()
			w.neverReady["bad"], w.unpullable["bad"] = fault == "never ready", fault == "no such image"
			w.edit(coldSpec("bad", half))
			w.runUntilStable()
			require.Equal(t, "4/2/2/0 p0:Updating p1:Updating p2:Old p3:Old", w.formatStatus())
			w.edit(coldSpec("v2", half))
			w.runUntilStable()
			require.Equal(t, "4/4/4/4 p0:Updated p1:Updated p2:Updated p3:Updated", w.formatStatus())
		})
	}
}

// A quick restart does not change the Ready condition, whose time is in the future after a backward step of the clock.
func TestUpdateAfterClockIsSetBack(t *testing.T) {
	w := newFakeNode(t, 2, coldSpec("v1", ""))
	w.runUntilStable()
	w.stabilizationPeriod = 3 * time.Second
	w.wait(time.Minute)
	w.now.Wall = w.now.Wall.Add(-time.Hour)
	w.edit(coldSpec("v2", ""))
	w.runUntilStable()
	require.Equal(t, "2/1/1/0 p0:Updating p1:Old", w.formatStatus())
	w.wait(w.stabilizationPeriod)
	w.runUntilStable()
	require.Equal(t, "2/2/2/2 p0:Updated p1:Updated", w.formatStatus())
}

// TestColdStrategies covers paused, selector, partition and NotUpdate.
func TestColdStrategies(t *testing.T) {
	w := newFakeNode(t, 4, coldSpec("v1", ""))
	w.runUntilStable()
	w.edit(coldSpec("v2", ""))
	w.decide()
	w.edit(coldSpec("v2", "updateStrategy: {paused: true}"))
	w.runUntilStable()
	require.Equal(t, "4/1/4/1 p0:Updated p1:Old p2:Old p3:Old", w.formatStatus())
	w.edit(coldSpec("v2", "updateStrategy: {selector: {matchLabels: {name: p2}}}"))
	w.runUntilStable()
	require.Equal(t, "4/2/4/2 p0:Updated p1:Old p2:Updated p3:Old", w.formatStatus())
	w.edit(coldSpec("v2", "updateStrategy: {type: NotUpdate}"))
	w.runUntilStable()
	require.Equal(t, "4/2/4/2 p0:Updated p1:Old p2:Updated p3:Old", w.formatStatus())
	w.edit(coldSpec("v3", `updateStrategy: {partition: "50%"}`))
	w.runUntilStable()
	require.Equal(t, "4/2/4/2 p0:Updated p1:Updated p2:Old p3:Old", w.formatStatus())
	w.edit(coldSpec("v3", ""))
	w.runUntilStable()
	require.Equal(t, "4/4/4/4 p0:Updated p1:Updated p2:Updated p3:Updated", w.formatStatus())
}

// A change to a field other than the image is reported and reaches only new pods. It can be reverted.
func TestNotUpgradable(t *testing.T) {
	w := newFakeNode(t, 1, coldSpec("v1", ""))
	w.runUntilStable()
	const env = "selector: {matchLabels: {app: web}}\ncontainers: [{name: log, image: %q, env: [{name: A, value: b}]}, {name: fixed, image: \"f:1\"}]"
	w.edit(fmt.Sprintf(env, "v1"))
	w.runUntilStable()
	require.Equal(t, "1/0/1/0 p0:NotUpgradable", w.formatStatus())
	require.Equal(t, "spec.containers[log].env", w.lastDecision.PodStatuses[0].Error)
	require.Equal(t, []string{"p0 NotUpgradablePods"}, w.events)
	w.add("p1")
	w.edit(fmt.Sprintf(env, "v2"))
	w.runUntilStable()
	require.Equal(t, "2/1/2/1 p0:NotUpgradable p1:Updated", w.formatStatus())
	require.Equal(t, "app=app:1 fixed=f:1 log=v1", w.images("p0"))
	require.Equal(t, "app=app:1 fixed=f:1 log=v2", w.images("p1"))
	w.edit(coldSpec("v1", ""))
	w.runUntilStable()
	require.Equal(t, "2/1/2/1 p0:Updated p1:NotUpgradable", w.formatStatus())
	require.Empty(t, w.pods["p0"].sidecars[setName].ImmutableChanges)
}

// An edit of patchPodMetadata alone updates no pod. It is applied with the next image.
func TestMetadataEditUpdatesNoPod(t *testing.T) {
	patch := func(value string) string {
		return `patchPodMetadata: [{annotations: {own: '` + value + `'}, patchPolicy: MergePatchJson}]`
	}
	w := newFakeNode(t, 1, coldSpec("v1", patch(`{"a":1}`)))
	w.runUntilStable()
	require.JSONEq(t, `{"a":1}`, w.pods["p0"].effective.Annotations["own"])
	w.edit(coldSpec("v1", patch(`{"b":1}`)))
	w.runUntilStable()
	require.Equal(t, "1/1/1/1 p0:Updated", w.formatStatus())
	require.JSONEq(t, `{"a":1}`, w.pods["p0"].effective.Annotations["own"])
	w.edit(coldSpec("v2", patch(`{"b":1}`)))
	w.runUntilStable()
	require.JSONEq(t, `{"b":1}`, w.pods["p0"].effective.Annotations["own"])
}

// With the scope Container, every sidecar field is updated in place. Changes that need a new pod are reported.
func TestScopeContainer(t *testing.T) {
	w := newFakeNode(t, 1, coldSpec("v1", "volumes: [{name: a, emptyDir: {}}, {name: b, emptyDir: {}}]"))
	w.annotate(kruise.AnnotationUpdateScope, kruise.ScopeContainer)
	w.runUntilStable()
	const next = `
selector: {matchLabels: {app: web}}
containers: [{name: log, image: v1, env: [{name: A, value: b}]}]
volumes: [{name: a, emptyDir: {}}, {name: b, emptyDir: {}}]`
	w.edit(next)
	w.runUntilStable()
	require.Equal(t, "1/1/1/1 p0:Updated", w.formatStatus())
	require.Equal(t, "app=app:1 log=v1", w.images("p0"), "the removed container is gone")
	require.Equal(t, []corev1.EnvVar{{Name: "IS_INJECTED", Value: "true"}}, w.pods["p0"].effective.Spec.Containers[0].Env[1:])
	w.edit(`
selector: {matchLabels: {app: web}}
containers: [{name: log, image: v1, volumeMounts: [{name: c, mountPath: /c}]}]
volumes: [{name: a, emptyDir: {}}, {name: b, emptyDir: {}}, {name: c, emptyDir: {}}]`)
	w.runUntilStable()
	require.Equal(t, "1/1/1/1 p0:Updated", w.formatStatus())
	require.Len(t, w.pods["p0"].effective.Spec.Volumes, 1, "only used volumes are added")
	w.put(withHotUpgrade(w.set))
	w.runUntilStable()
	require.Equal(t, "1/0/1/0 p0:NotUpgradable", w.formatStatus())
	require.Equal(t, "spec.containers[log].upgradeStrategy.upgradeType", w.lastDecision.PodStatuses[0].Error)
}

// withHotUpgrade returns the set with the upgrade type HotUpgrade.
func withHotUpgrade(s *kruise.SidecarSet) *kruise.SidecarSet {
	out := s.DeepCopy()
	for i := range out.Spec.Containers {
		out.Spec.Containers[i].UpgradeStrategy = kruise.UpgradeStrategy{UpgradeType: kruise.HotUpgrade, HotUpgradeEmptyImage: "empty"}
	}
	return out
}

// A pod that misses the progress deadline is rolled back once, and counts as unavailable.
func TestRollback(t *testing.T) {
	w := newFakeNode(t, 3, coldSpec("v1", ""))
	w.annotate(kruise.AnnotationOnFailure, kruise.FailRollback)
	w.annotate(kruise.AnnotationDeadline, "60")
	w.runUntilStable()
	w.neverReady["v2"] = true
	w.edit(coldSpec("v2", ""))
	w.runUntilStable()
	require.Equal(t, w.now.Add(time.Minute), w.lastDecision.WakeAt)
	w.wait(time.Minute)
	w.runUntilStable()
	require.Equal(t, "app=app:1 fixed=f:1 log=v1", w.images("p0"))
	w.wait(10 * time.Minute)
	w.runUntilStable()
	require.Equal(t, "3/1/2/0 p0:Updating p1:Old p2:Old", w.formatStatus(), "the retry")
	for _, d := range []time.Duration{time.Minute, time.Hour} {
		w.wait(d)
		w.runUntilStable()
	}
	require.Equal(t, "3/0/3/0 p0:RolledBack p1:Old p2:Old", w.formatStatus())
	w.edit(coldSpec("v3", ""))
	w.runUntilStable()
	require.Equal(t, "3/3/3/3 p0:Updated p1:Updated p2:Updated", w.formatStatus())
}

// With the policy Hold, the failure is reported and the pod keeps the new revision.
func TestHoldPolicyKeepsFailedRevision(t *testing.T) {
	w := newFakeNode(t, 2, coldSpec("v1", ""))
	w.annotate(kruise.AnnotationOnFailure, kruise.FailHold)
	w.runUntilStable()
	w.neverReady["v2"] = true
	w.edit(coldSpec("v2", ""))
	w.runUntilStable()
	w.wait(time.Hour)
	w.runUntilStable()
	require.Equal(t, "2/1/1/0 p0:Failed p1:Old", w.formatStatus())
	delete(w.neverReady, "v2")
	w.runUntilStable()
	require.Equal(t, "2/2/2/2 p0:Updated p1:Updated", w.formatStatus(), "a pod can recover after the deadline")
}

// The health of a pod that runs to completion does not count for a revision, but Hold applies to that pod too.
func TestHoldPolicyCoversPodThatRunsToCompletion(t *testing.T) {
	w := newFakeNode(t, 2, coldSpec("v1", ""))
	w.pods["p1"].declared.Spec.RestartPolicy = corev1.RestartPolicyOnFailure
	w.annotate(kruise.AnnotationOnFailure, kruise.FailHold)
	w.runUntilStable()
	w.neverReady["v2"] = true
	w.edit(coldSpec("v2", "updateStrategy: {maxUnavailable: 2}"))
	w.runUntilStable()
	w.wait(time.Hour)
	w.runUntilStable()
	require.Equal(t, "v2", w.pods["p0"].running["log"].image)
	require.Equal(t, "v2", w.pods["p1"].running["log"].image)
}

// A stopped pod does not block the others, and its progress deadline does not run.
func TestStoppedPodDoesNotBlockRollout(t *testing.T) {
	w := newFakeNode(t, 3, coldSpec("v1", ""))
	w.annotate(kruise.AnnotationOnFailure, kruise.FailRollback)
	w.runUntilStable()
	p := w.pods["p1"]
	p.suspended = true
	w.edit(coldSpec("v2", ""))
	w.runUntilStable()
	require.Equal(t, "3/3/2/2 p0:Updated p1:Updating p2:Updated", w.formatStatus())
	w.wait(24 * time.Hour)
	w.runUntilStable()
	p.suspended, p.started = false, w.now
	w.decide()
	require.Equal(t, "3/3/2/2 p0:Updated p1:Updating p2:Updated", w.formatStatus())
	w.runUntilStable()
	require.Equal(t, "app=app:1 fixed=f:1 log=v2", w.images("p1"))
}

// A pod is not updated until its pre-update gate opens. It then blocks the other pods until its post-update gate opens.
func TestGates(t *testing.T) {
	w := newFakeNode(t, 2, coldSpec("v1", ""))
	w.annotate(kruise.AnnotationPreGate, "drained=yes")
	w.annotate(kruise.AnnotationPostGate, "drained!=yes")
	w.runUntilStable()
	w.edit(coldSpec("v2", ""))
	w.runUntilStable()
	require.Equal(t, "2/0/2/0 p0:Old p1:Old", w.formatStatus())
	w.pods["p1"].declared.Labels["drained"] = "yes"
	w.runUntilStable()
	require.Equal(t, "2/1/1/0 p0:Old p1:Updated", w.formatStatus())
	w.pods["p0"].declared.Labels["drained"] = "yes"
	w.runUntilStable()
	require.Equal(t, "2/1/1/0 p0:Old p1:Updated", w.formatStatus(), "the first pod has not passed its gate")
	w.pods["p1"].declared.Labels["drained"] = "no"
	w.runUntilStable()
	require.Equal(t, "2/2/1/1 p0:Updated p1:Updated", w.formatStatus())
}

// Pods that predate the set appear in its status, and are injected if the set requests that.
func TestExistingPods(t *testing.T) {
	w := newFakeNode(t, 0, coldSpec("v1", "initContainers: [{name: once, image: x}]"))
	for _, name := range []string{"p0", "p1"} {
		w.admit(name)
		w.runPod(name)
	}
	w.runUntilStable()
	require.Equal(t, "0/0/0/0 p0:NotInjected p1:NotInjected", w.formatStatus())
	require.Contains(t, w.lastDecision.Progress.Message, "it reaches no running pod; new pods get its sidecars")
	w.annotate(kruise.AnnotationExistingPods, kruise.PodsInject)
	require.Empty(t, w.decide().PodUpdates)
	require.Equal(t, "2/0/2/0 p0:NotUpgradable p1:NotUpgradable", w.formatStatus())
	require.Contains(t, w.lastDecision.Progress.Message, "spec.initContainers[once] (init containers run only in a new pod)")
	w.edit(coldSpec("v1", ""))
	w.decide()
	require.Empty(t, w.decide().PodUpdates, "one at a time")
	w.runUntilStable()
	require.Equal(t, "2/2/2/2 p0:Updated p1:Updated", w.formatStatus())
	require.Equal(t, "app=app:1 fixed=f:1 log=v1", w.images("p1"))
}

// The delete policy decides whether a pod that is no longer selected keeps its sidecars.
func TestUnselectedPod(t *testing.T) {
	w := newFakeNode(t, 2, coldSpec("v1", ""))
	w.runUntilStable()
	w.pods["p0"].declared.Labels["app"] = "other"
	w.edit(coldSpec("v2", ""))
	w.runUntilStable()
	require.Equal(t, "1/1/1/1 p1:Updated", w.formatStatus())
	require.Equal(t, "app=app:1 fixed=f:1 log=v1", w.images("p0"))
	w.annotate(kruise.AnnotationOnDelete, kruise.DeleteRemove)
	w.runUntilStable()
	require.Equal(t, "app=app:1", w.images("p0"))
}

// A report that predates the pod's latest change is ignored.
func TestStaleReportIsIgnored(t *testing.T) {
	w := newFakeNode(t, 2, coldSpec("v1", ""))
	w.runUntilStable()
	w.edit(coldSpec("v2", ""))
	in := sidecarset.Input{Name: setName, History: w.history, Revisions: w.revisions(), HotUpgradeVersion: 2, Now: w.now}
	for _, name := range []string{"p0", "p1"} {
		m := w.podState(w.pods[name])
		m.StatusCurrent = false
		in.Pods = append(in.Pods, m)
	}
	require.Empty(t, sidecarset.Decide(in).PodUpdates)
	in.Pods[0].StatusCurrent = true
	require.Len(t, sidecarset.Decide(in).PodUpdates, 1)
}
