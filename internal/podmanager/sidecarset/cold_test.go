package sidecarset_test

import (
	"encoding/json"
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"nodelet.dev/nodelet/internal/apis/kruise"
	"nodelet.dev/nodelet/internal/podmanager/sidecarset"
)

// coldSpec is a set with two containers, and what follows it in the spec.
func coldSpec(image, more string) string {
	return fmt.Sprintf("selector: {matchLabels: {app: web}}\ncontainers: [{name: log, image: %q}, {name: fixed, image: \"f:1\"}]\n%s", image, more)
}

// TestCold: 6, step by step over pods, with the counts after each pass.
func TestCold(t *testing.T) {
	w := newWard(t, 3, coldSpec("v1", "updateStrategy: {maxUnavailable: 2}"))
	w.settle()
	require.Equal(t, "3/3/3/3 p0:Updated p1:Updated p2:Updated", w.states())
	w.edit(coldSpec("v2", "updateStrategy: {maxUnavailable: 2}"))
	w.decide()
	require.Equal(t, "3/0/3/0 p0:Old p1:Old p2:Old", w.states())
	require.Empty(t, w.decide().Moves, "two are on their way")
	require.Equal(t, "3/2/1/0 p0:Updating p1:Updating p2:Old", w.states())
	w.runPod("p1")
	w.decide() // it is proven
	w.decide() // the next one is begun
	w.decide()
	require.Equal(t, "3/3/1/1 p0:Updating p1:Updated p2:Updating", w.states())
	w.settle()
	require.Equal(t, "3/3/3/3 p0:Updated p1:Updated p2:Updated", w.states())
	require.Equal(t, "app=app:1 fixed=f:1 log=v2", w.images("p2"))
	has := w.pods["p2"].effective.Annotations
	var records map[string]sidecarset.Record
	require.NoError(t, json.Unmarshal([]byte(has[sidecarset.AnnotationHash]), &records))
	require.Equal(t, sidecarset.Hash(w.set), records[setName].Hash)
	require.Equal(t, []string{"fixed", "log"}, records[setName].SidecarList)
	var state map[string]sidecarset.InPlaceState
	require.NoError(t, json.Unmarshal([]byte(has[sidecarset.AnnotationInPlace]), &state))
	require.Equal(t, map[string]sidecarset.InPlaceImageID{"log": {ImageID: "sha256:v1"}}, state[setName].LastStatuses, "what did not change is not in it")
}

// TestColdHeals: a bad image stops after maxUnavailable pods, and a better one heals them.
func TestColdHeals(t *testing.T) {
	for _, fault := range []string{"never ready", "no such image"} {
		t.Run(fault, func(t *testing.T) {
			const half = `updateStrategy: {maxUnavailable: "50%"}`
			w := newWard(t, 4, coldSpec("v1", half))
			w.settle()
			w.bad["bad"], w.gone["bad"] = fault == "never ready", fault == "no such image"
			w.edit(coldSpec("bad", half))
			w.settle()
			require.Equal(t, "4/2/2/0 p0:Updating p1:Updating p2:Old p3:Old", w.states())
			w.edit(coldSpec("v2", half))
			w.settle()
			require.Equal(t, "4/4/4/4 p0:Updated p1:Updated p2:Updated p3:Updated", w.states())
		})
	}
}

// TestColdStrategies: pause, selector, partition and NotUpdate (checklist of 6).
func TestColdStrategies(t *testing.T) {
	w := newWard(t, 4, coldSpec("v1", ""))
	w.settle()
	w.edit(coldSpec("v2", ""))
	w.decide()
	w.edit(coldSpec("v2", "updateStrategy: {paused: true}"))
	w.settle()
	require.Equal(t, "4/1/4/1 p0:Updated p1:Old p2:Old p3:Old", w.states())
	w.edit(coldSpec("v2", "updateStrategy: {selector: {matchLabels: {name: p2}}}"))
	w.settle()
	require.Equal(t, "4/2/4/2 p0:Updated p1:Old p2:Updated p3:Old", w.states())
	w.edit(coldSpec("v2", "updateStrategy: {type: NotUpdate}"))
	w.settle()
	require.Equal(t, "4/2/4/2 p0:Updated p1:Old p2:Updated p3:Old", w.states())
	w.edit(coldSpec("v3", `updateStrategy: {partition: "50%"}`))
	w.settle()
	require.Equal(t, "4/2/4/2 p0:Updated p1:Updated p2:Old p3:Old", w.states())
	w.edit(coldSpec("v3", ""))
	w.settle()
	require.Equal(t, "4/4/4/4 p0:Updated p1:Updated p2:Updated p3:Updated", w.states())
}

// TestNotUpgradable: what is not an image keeps pods as they are, and is named; new pods
// get it; the way back is open.
func TestNotUpgradable(t *testing.T) {
	w := newWard(t, 1, coldSpec("v1", ""))
	w.settle()
	const env = "selector: {matchLabels: {app: web}}\ncontainers: [{name: log, image: %q, env: [{name: A, value: b}]}, {name: fixed, image: \"f:1\"}]"
	w.edit(fmt.Sprintf(env, "v1"))
	w.settle()
	require.Equal(t, "1/0/1/0 p0:NotUpgradable", w.states())
	require.Equal(t, "spec.containers[log].env", w.last.Rows[0].Error)
	require.Equal(t, []string{"p0 NotUpgradablePods"}, w.events)
	w.add("p1")
	w.edit(fmt.Sprintf(env, "v2"))
	w.settle()
	require.Equal(t, "2/1/2/1 p0:NotUpgradable p1:Updated", w.states())
	require.Equal(t, "app=app:1 fixed=f:1 log=v1", w.images("p0"))
	require.Equal(t, "app=app:1 fixed=f:1 log=v2", w.images("p1"))
	w.edit(coldSpec("v1", ""))
	w.settle()
	require.Equal(t, "2/1/2/1 p0:Updated p1:NotUpgradable", w.states())
	require.Empty(t, w.pods["p0"].has[setName].ImmutableChanges)
}

// TestOnlyMetadata: an edit of patches alone touches no pod, and the next image brings it.
func TestOnlyMetadata(t *testing.T) {
	patch := func(value string) string {
		return `patchPodMetadata: [{annotations: {own: '` + value + `'}, patchPolicy: MergePatchJson}]`
	}
	w := newWard(t, 1, coldSpec("v1", patch(`{"a":1}`)))
	w.settle()
	require.JSONEq(t, `{"a":1}`, w.pods["p0"].effective.Annotations["own"])
	w.edit(coldSpec("v1", patch(`{"b":1}`)))
	w.settle()
	require.Equal(t, "1/1/1/1 p0:Updated", w.states())
	require.JSONEq(t, `{"a":1}`, w.pods["p0"].effective.Annotations["own"])
	w.edit(coldSpec("v2", patch(`{"b":1}`)))
	w.settle()
	require.JSONEq(t, `{"b":1}`, w.pods["p0"].effective.Annotations["own"])
}

// TestScopeContainer: with the scope Container every field of a sidecar comes, and what
// the pod as a whole would have to change for is named.
func TestScopeContainer(t *testing.T) {
	w := newWard(t, 1, coldSpec("v1", "volumes: [{name: a, emptyDir: {}}, {name: b, emptyDir: {}}]"))
	w.annotate(kruise.AnnotationUpdateScope, kruise.ScopeContainer)
	w.settle()
	const next = `
selector: {matchLabels: {app: web}}
containers: [{name: log, image: v1, env: [{name: A, value: b}]}]
volumes: [{name: a, emptyDir: {}}, {name: b, emptyDir: {}}]`
	w.edit(next)
	w.settle()
	require.Equal(t, "1/1/1/1 p0:Updated", w.states())
	require.Equal(t, "app=app:1 log=v1", w.images("p0"), "what was taken away is gone")
	require.Equal(t, "IS_INJECTED=true", env(&w.pods["p0"].effective.Spec.Containers[0])[len("A=b "):])
	w.edit(`
selector: {matchLabels: {app: web}}
containers: [{name: log, image: v1, volumeMounts: [{name: c, mountPath: /c}]}]
volumes: [{name: a, emptyDir: {}}, {name: b, emptyDir: {}}, {name: c, emptyDir: {}}]`)
	w.settle()
	require.Equal(t, "1/1/1/1 p0:Updated", w.states())
	require.Len(t, w.pods["p0"].effective.Spec.Volumes, 1, "those that are used")
	w.put(hotAs(w.set))
	w.settle()
	require.Equal(t, "1/0/1/0 p0:NotUpgradable", w.states())
	require.Equal(t, "spec.containers[log].upgradeStrategy.upgradeType", w.last.Rows[0].Error)
}

// hotAs is a set whose containers are upgraded hot.
func hotAs(s *kruise.SidecarSet) *kruise.SidecarSet {
	out := s.DeepCopy()
	for i := range out.Spec.Containers {
		out.Spec.Containers[i].UpgradeStrategy = kruise.UpgradeStrategy{UpgradeType: kruise.HotUpgrade, HotUpgradeEmptyImage: "empty"}
	}
	return out
}

// TestRollback: a pod that does not become ready in time gets back what it had, once, and
// stands for one that is unavailable.
func TestRollback(t *testing.T) {
	w := newWard(t, 3, coldSpec("v1", ""))
	w.annotate(kruise.AnnotationOnFailure, kruise.FailRollback)
	w.annotate(kruise.AnnotationDeadline, "60")
	w.settle()
	w.bad["v2"] = true
	w.edit(coldSpec("v2", ""))
	w.settle()
	require.Equal(t, w.now.Add(time.Minute), w.last.WakeAt)
	w.wait(time.Minute)
	w.settle()
	require.Equal(t, "app=app:1 fixed=f:1 log=v1", w.images("p0"))
	w.wait(time.Hour)
	w.settle()
	require.Equal(t, "3/0/3/0 p0:RolledBack p1:Old p2:Old", w.states())
	w.edit(coldSpec("v3", ""))
	w.settle()
	require.Equal(t, "3/3/3/3 p0:Updated p1:Updated p2:Updated", w.states())
}

// TestHold: without that, it is told and stays.
func TestHold(t *testing.T) {
	w := newWard(t, 2, coldSpec("v1", ""))
	w.settle()
	w.bad["v2"] = true
	w.edit(coldSpec("v2", ""))
	w.settle()
	w.wait(time.Hour)
	w.settle()
	require.Equal(t, "2/1/1/0 p0:Failed p1:Old", w.states())
	delete(w.bad, "v2")
	w.settle()
	require.Equal(t, "2/2/2/2 p0:Updated p1:Updated", w.states(), "late is better than never")
}

// TestIdle: a pod that is stopped holds up nobody, and its time does not run.
func TestIdle(t *testing.T) {
	w := newWard(t, 3, coldSpec("v1", ""))
	w.annotate(kruise.AnnotationOnFailure, kruise.FailRollback)
	w.settle()
	p := w.pods["p1"]
	p.idle = true
	w.edit(coldSpec("v2", ""))
	w.settle()
	require.Equal(t, "3/3/2/2 p0:Updated p1:Updating p2:Updated", w.states())
	w.wait(24 * time.Hour)
	w.settle()
	p.idle, p.begun = false, w.now
	w.decide()
	require.Equal(t, "3/3/2/2 p0:Updated p1:Updating p2:Updated", w.states())
	w.settle()
	require.Equal(t, "app=app:1 fixed=f:1 log=v2", w.images("p1"))
}

// TestGates: a pod is not touched before the one gate is open, and holds up the others
// until the other one is.
func TestGates(t *testing.T) {
	w := newWard(t, 2, coldSpec("v1", ""))
	w.annotate(kruise.AnnotationPreGate, "drained=yes")
	w.annotate(kruise.AnnotationPostGate, "drained!=yes")
	w.settle()
	w.edit(coldSpec("v2", ""))
	w.settle()
	require.Equal(t, "2/0/2/0 p0:Old p1:Old", w.states())
	w.pods["p1"].user.Labels["drained"] = "yes"
	w.settle()
	require.Equal(t, "2/1/1/0 p0:Old p1:Updated", w.states())
	w.pods["p0"].user.Labels["drained"] = "yes"
	w.settle()
	require.Equal(t, "2/1/1/0 p0:Old p1:Updated", w.states(), "the first one has not passed")
	w.pods["p1"].user.Labels["drained"] = "no"
	w.settle()
	require.Equal(t, "2/2/1/1 p0:Updated p1:Updated", w.states())
}

// TestExistingPods: pods that ran before the set came are shown, and injected where the
// set says so.
func TestExistingPods(t *testing.T) {
	w := newWard(t, 0, coldSpec("v1", "initContainers: [{name: once, image: x}]"))
	for _, name := range []string{"p0", "p1"} {
		w.admit(name)
		w.runPod(name)
	}
	w.settle()
	require.Equal(t, "0/0/0/0 p0:NotInjected p1:NotInjected", w.states())
	w.annotate(kruise.AnnotationExistingPods, kruise.PodsInject)
	require.Empty(t, w.decide().Moves)
	require.Equal(t, "2/0/2/0 p0:NotUpgradable p1:NotUpgradable", w.states())
	require.Contains(t, w.last.Progress.Message, "spec.initContainers[once] (init containers run only in a new pod)")
	w.edit(coldSpec("v1", ""))
	w.decide()
	require.Empty(t, w.decide().Moves, "one at a time")
	w.settle()
	require.Equal(t, "2/2/2/2 p0:Updated p1:Updated", w.states())
	require.Equal(t, "app=app:1 fixed=f:1 log=v1", w.images("p1"))
}

// TestLeaves: a pod that the set is no longer for keeps its sidecars, or not.
func TestLeaves(t *testing.T) {
	w := newWard(t, 2, coldSpec("v1", ""))
	w.settle()
	w.pods["p0"].user.Labels["app"] = "other"
	w.edit(coldSpec("v2", ""))
	w.settle()
	require.Equal(t, "1/1/1/1 p1:Updated", w.states())
	require.Equal(t, "app=app:1 fixed=f:1 log=v1", w.images("p0"))
	w.annotate(kruise.AnnotationOnDelete, kruise.DeleteRemove)
	w.settle()
	require.Equal(t, "app=app:1", w.images("p0"))
}

// TestUnseen: of a pod that was not looked at since its newest change nothing is
// concluded.
func TestUnseen(t *testing.T) {
	w := newWard(t, 2, coldSpec("v1", ""))
	w.settle()
	w.edit(coldSpec("v2", ""))
	in := sidecarset.Input{Name: setName, History: w.history, Library: w.library(), Version: 2, Now: w.now}
	for _, name := range []string{"p0", "p1"} {
		m := w.member(w.pods[name])
		m.UpToDate = false
		in.Members = append(in.Members, m)
	}
	require.Empty(t, sidecarset.Decide(in).Moves)
	in.Members[0].UpToDate = true
	require.Len(t, sidecarset.Decide(in).Moves, 1)
}
