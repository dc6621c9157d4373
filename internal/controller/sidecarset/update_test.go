package sidecarset_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/apis/kruise"
	"nodelet.dev/nodelet/internal/controller/sidecarset"
	"nodelet.dev/nodelet/internal/injection"
	"nodelet.dev/nodelet/internal/pod"
)

func TestUpdateIsNeverPartial(t *testing.T) {
	spec := func(image, volume, source, rest string) string {
		return fmt.Sprintf("%s\n  volumeMounts: [{name: %s, mountPath: /c}]\nvolumes: [{name: %[2]s, configMap: {name: %s}}]\n%s",
			hotSpec(image), volume, source, rest)
	}
	for next, blockingField := range map[string]string{
		spec("v2", "conf", "new", ""):                                         "spec.volumes[conf]",
		spec("v1", "conf", "new", ""):                                         "spec.volumes[conf]",
		spec("v2", "other", "new", ""):                                        "",
		spec("v2", "conf", "old", "initContainers: [{name: once, image: x}]"): "spec.initContainers[once]",
	} {
		w := rolledOutNode(t, spec("v1", "conf", "old", ""), kruise.AnnotationUpdateScope, kruise.ScopeContainer)
		w.edit(next)
		w.runUntilStable()
		if blockingField == "" {
			require.Equal(t, "1/1/1/1 p0:Updated", w.formatStatus())
			require.Equal(t, "new", w.pods["p0"].effective.Spec.Volumes[0].ConfigMap.Name)
			continue
		}
		require.Equal(t, sidecarset.StateNotUpgradable, w.lastDecision.Progress.State, next)
		require.Contains(t, w.lastDecision.Progress.Message, blockingField)
		require.Equal(t, "app=app:1 mesh-1=v1 mesh-2=empty", w.images("p0"))
	}
	w := rolledOutNode(t, spec("v1", "conf", "old", ""))
	w.pods["p0"].declared.Spec.Volumes = []corev1.Volume{{Name: "conf"}}
	w.edit(spec("v2", "conf", "new", ""))
	w.runUntilStable()
	require.Equal(t, "1/1/1/1 p0:Updated", w.formatStatus(), "the pod's own volume takes precedence")
}

func TestRetainedAnnotations(t *testing.T) {
	w := rolledOutNode(t, coldSpec("v0", ""))
	for i, step := range []struct{ policy, key, want string }{
		{"Retain", "k", "0"}, {"Retain", "k", "0"}, {"Retain", "other", "0"}, {"Overwrite", "k", "3"}, {"Retain", "k", "3"},
	} {
		w.edit(coldSpec(fmt.Sprint("v", i+1), fmt.Sprintf(`patchPodMetadata: [{patchPolicy: %s, annotations: {%s: "%d"}}]`, step.policy, step.key, i)))
		w.runUntilStable()
		require.Equal(t, step.want, w.pods["p0"].effective.Annotations["k"], "step %d", i)
	}
}

func TestRestartRetriesAFailedRevision(t *testing.T) {
	w := rolledOutNode(t, hotSpec("v1")+"\n- {name: log, image: l1}", kruise.AnnotationOnFailure, kruise.FailRollback)
	w.neverReady["v2"] = true
	w.edit(hotSpec("v2") + "\n- {name: log, image: l1}")
	w.runUntilStable()
	w.wait(time.Hour)
	w.runUntilStable()
	require.Equal(t, "1/0/1/0 p0:RolledBack", w.formatStatus())
	w.neverReady["v2"] = false
	for _, want := range []string{"mesh-1=empty mesh-2=v2", "mesh-1=v2 mesh-2=empty"} {
		log := w.pods["p0"].running["log"]
		w.put(injection.WithRestartToken(w.set, want))
		w.runUntilStable()
		require.Equal(t, "app=app:1 log=l1 "+want, w.images("p0"))
		require.NotEqual(t, log, w.pods["p0"].running["log"])
	}
}

// After a rollback, a network probe shows whether the old hot-upgrade slot has handed over.
func TestRollbackRestartsOnlyUnresponsiveSlot(t *testing.T) {
	const probe = "\n  readinessProbe: {tcpSocket: {port: 80}}"
	for _, handedOver := range []bool{false, true} {
		w := rolledOutNode(t, hotSpec("v1")+probe, kruise.AnnotationOnFailure, kruise.FailRollback)
		before := w.pods["p0"].running["mesh-1"]
		w.stabilizationPeriod = time.Minute
		w.edit(hotSpec("v2") + probe)
		w.runUntilStable()
		w.neverReady["v2"], w.notListening = true, map[string]bool{"v1": handedOver}
		w.wait(time.Hour)
		w.runUntilStable()
		require.Equal(t, "1/0/1/0 p0:RolledBack", w.formatStatus())
		require.Equal(t, handedOver, before != w.pods["p0"].running["mesh-1"])
	}
}

func TestOutageForcesRollback(t *testing.T) {
	w := rolledOutNode(t, hotSpec("v1"))
	w.stabilizationPeriod = time.Minute
	w.edit(hotSpec("v2"))
	w.runUntilStable()
	w.crash("p0", "mesh-1")
	w.crash("p0", "mesh-2")
	w.decide()
	w.decide()
	w.runUntilStable()
	require.Equal(t, "1/0/1/0 p0:RolledBack", w.formatStatus())
	require.Equal(t, "app=app:1 mesh-1=v1 mesh-2=empty", w.images("p0"))
}

// Each namespace has its own ConfigMaps.
func TestConfigChangeUpdatesOnlyAffectedPods(t *testing.T) {
	w := newFakeNode(t, 3, hotSpec("v1"))
	w.pods["p0"].configHash, w.pods["p1"].configHash, w.pods["p2"].configHash = "a", "b", "b"
	w.runUntilStable()
	require.Empty(t, w.events, "the initial configuration hashes are only recorded")
	w.pods["p1"].configHash, w.pods["p2"].configHash = "c", "c"
	w.runUntilStable()
	require.Equal(t, []string{"p1 SidecarUpdate", "p1 ResetContainerSucceed", "p2 SidecarUpdate", "p2 ResetContainerSucceed"}, w.events)
}

// A container with the empty image keeps the probes and environment that an earlier nodelet version stored, so it is not
// restarted.
func TestStoredEmptyContainerIsUnchanged(t *testing.T) {
	w := rolledOutNode(t, hotSpec("v1")+"\n  command: [proxy]\n  livenessProbe: {exec: {command: [check]}}")
	p := w.pods["p0"]
	slots := p.sidecars[setName].HotUpgrades["mesh"]
	slots.Slot[1].NoHooksOrProbes = false
	p.sidecars[setName].HotUpgrades["mesh"] = slots
	w.injectSidecars(p)
	idle, _ := pod.Find(&p.effective.Spec, "mesh-2")
	require.NotNil(t, idle.LivenessProbe)
	require.Len(t, idle.Env, 3)
	require.Zero(t, w.runUntilStable())
}

func TestStoppedPodsBlockTheRollout(t *testing.T) {
	w := rolledOutNode(t, hotSpec("v1"))
	w.pods["p0"].suspended = true
	w.edit(hotSpec("v2"))
	w.runUntilStable()
	require.Equal(t, sidecarset.StateOld, w.lastDecision.Progress.State)
	require.Contains(t, w.lastDecision.Progress.Message, "stopped")
}
