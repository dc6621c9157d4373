package sidecarset_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"nodelet.dev/nodelet/internal/apis/kruise"
	"nodelet.dev/nodelet/internal/injection"
	"nodelet.dev/nodelet/internal/pod"
)

func hotSpec(image string) string {
	return fmt.Sprintf(`
selector: {matchLabels: {app: web}}
containers:
- name: mesh
  image: %q
  upgradeStrategy: {upgradeType: HotUpgrade, hotUpgradeEmptyImage: empty}`, image)
}

// formatSlots formats both hot-upgrade slots as "image version/alt", and marks the working slot with *.
func (w *fakeNode) formatSlots(name string) string {
	p := w.pods[name]
	var out []string
	for _, slot := range []string{"mesh-1", "mesh-2"} {
		c, _ := pod.Find(&p.effective.Spec, slot)
		mark := ""
		if strings.Contains(p.effective.Annotations[injection.AnnotationWorking], fmt.Sprintf(`"mesh":%q`, slot)) {
			mark = "*"
		}
		out = append(out, fmt.Sprintf("%s%s %s/%s  ", c.Image, mark,
			p.effective.Annotations["version.sidecarset.kruise.io/"+slot], p.effective.Annotations["versionalt.sidecarset.kruise.io/"+slot]))
	}
	return strings.Join(out, "") + "standby=" + p.effective.Annotations[pod.StandbyAnnotation]
}

// TestHotUpgrade checks the images, the working slot and the versions after each step.
func TestHotUpgrade(t *testing.T) {
	w := newFakeNode(t, 1, hotSpec("v1"))
	w.runUntilStable()
	require.Equal(t, "v1* 1/0  empty 0/1  standby=mesh-2", w.formatSlots("p0"))
	w.edit(hotSpec("v2"))
	hash := w.pods["p0"].effective.Annotations[injection.AnnotationHash]
	w.decide()
	require.Equal(t, "v1 1/2  v2* 2/1  standby=mesh-2", w.formatSlots("p0"))
	upgraded := w.pods["p0"].effective.Annotations[injection.AnnotationHash]
	require.NotEqual(t, hash, upgraded)
	require.Empty(t, w.decide().PodUpdates, "the new slot is not ready")
	w.run("p0", "mesh-2")
	require.Equal(t, process{image: "v2", version: "2", peerVersion: "1"}, w.pods["p0"].running["mesh-2"].withoutHash())
	w.decide()
	require.Equal(t, "empty 0/2  v2* 2/0  standby=mesh-1", w.formatSlots("p0"))
	require.Equal(t, upgraded, w.pods["p0"].effective.Annotations[injection.AnnotationHash], "the hash is that of the new revision")
	w.edit(hotSpec("v3"))
	require.Empty(t, w.decide().PodUpdates, "the old slot is still running")
	w.run("p0", "mesh-1")
	w.decide()
	w.decide()
	require.Equal(t, "v3* 3/2  v2 2/3  standby=mesh-1", w.formatSlots("p0"))
	w.run("p0", "mesh-1")
	w.decide()
	require.Equal(t, "v3* 3/0  empty 0/3  standby=mesh-2", w.formatSlots("p0"))
	w.runUntilStable()
	require.Equal(t, "1/1/1/1 p0:Updated", w.formatStatus())
	require.Equal(t, "app=app:1 mesh-1=v3 mesh-2=empty", w.images("p0"))
}

// TestHotRollback reverts the set while the new revision is failing.
func TestHotRollback(t *testing.T) {
	w := newFakeNode(t, 1, hotSpec("v1"))
	w.runUntilStable()
	w.neverReady["v2"] = true
	w.edit(hotSpec("v2"))
	w.runUntilStable()
	require.Equal(t, "app=app:1 mesh-1=v1 mesh-2=v2", w.images("p0"))
	w.edit(hotSpec("v1"))
	w.decide()
	require.Equal(t, "v1* 1/0  empty 0/1  standby=mesh-2", w.formatSlots("p0"))
	require.Equal(t, pod.HotReverting, w.pods["p0"].sidecars[setName].HotUpgrades["mesh"].State)
	w.runUntilStable()
	require.Equal(t, "1/1/1/1 p0:Updated", w.formatStatus())
	require.Equal(t, "app=app:1 mesh-1=v1 mesh-2=empty", w.images("p0"))
}

// A bad revision stops at maxUnavailable, and its fix reuses the same slot.
func TestHotUpgradeRecoversWithFixedImage(t *testing.T) {
	// A revision does not fail while it waits for an image.
	for fault, state := range map[string]string{"never ready": "Failed", "no such image": "Updating"} {
		t.Run(fault, func(t *testing.T) {
			w := newFakeNode(t, 2, hotSpec("v1"))
			w.annotate(kruise.AnnotationOnFailure, kruise.FailHold)
			w.runUntilStable()
			w.neverReady["bad"], w.unpullable["bad"] = fault == "never ready", fault == "no such image"
			w.edit(hotSpec("bad"))
			w.runUntilStable()
			require.Equal(t, "2/1/1/0 p0:Updating p1:Old", w.formatStatus())
			require.Equal(t, "v1 1/2  bad* 2/1  standby=mesh-2", w.formatSlots("p0"), "the old slot serves, and the pod stays ready")
			require.True(t, w.podState(w.pods["p0"]).Ready)
			w.wait(time.Hour)
			w.runUntilStable()
			require.Equal(t, "2/1/1/0 p0:"+state+" p1:Old", w.formatStatus())
			w.edit(hotSpec("v2"))
			w.runUntilStable()
			require.Equal(t, "2/2/2/2 p0:Updated p1:Updated", w.formatStatus())
			require.Equal(t, "app=app:1 mesh-1=empty mesh-2=v2", w.images("p0"))
		})
	}
}

// TestHotFailures covers upgrades that crash or miss the progress deadline.
func TestHotFailures(t *testing.T) {
	w := newFakeNode(t, 1, hotSpec("v1"))
	w.annotate(kruise.AnnotationOnFailure, kruise.FailRollback)
	w.runUntilStable()
	w.neverReady["v2"] = true
	w.edit(hotSpec("v2"))
	w.runUntilStable()
	for range 3 {
		require.Equal(t, "1/1/0/0 p0:Updating", w.formatStatus())
		w.crash("p0", "mesh-2")
		w.restart("p0", "mesh-2")
		w.decide()
	}
	require.Equal(t, []string{"p0 SidecarUpdate", "p0 SidecarUpgradeFailed"}, w.events)
	w.runUntilStable()
	require.Equal(t, "app=app:1 mesh-1=v1 mesh-2=empty", w.images("p0"))
	require.Equal(t, "1/0/1/0 p0:RolledBack", w.formatStatus())
	for _, delay := range []time.Duration{time.Minute, 10 * time.Minute} {
		w.wait(delay)
		w.runUntilStable()
		require.Equal(t, "1/1/0/0 p0:Updating", w.formatStatus(), "a retry")
		w.crash("p0", "mesh-2")
		w.decide()
		w.runUntilStable()
	}
	w.wait(time.Hour)
	w.runUntilStable()
	require.Equal(t, "1/0/1/0 p0:RolledBack", w.formatStatus(), "no retry is left")
	w.edit(hotSpec("v3"))
	w.runUntilStable()
	require.Equal(t, "1/1/1/1 p0:Updated", w.formatStatus())
}

// If the set is deleted during an upgrade, the pod ends up with whichever revision works.
func TestHotDeleted(t *testing.T) {
	for name, c := range map[string]struct {
		bad  bool
		want string
	}{
		"the new slot works": {false, "app=app:1 mesh-1=empty mesh-2=v2"},
		"the new slot fails": {true, "app=app:1 mesh-1=v1 mesh-2=empty"},
	} {
		t.Run(name, func(t *testing.T) {
			w := newFakeNode(t, 1, hotSpec("v1"))
			w.runUntilStable()
			w.neverReady["v2"] = c.bad
			w.edit(hotSpec("v2"))
			w.decide()
			w.set = nil
			w.runUntilStable()
			w.wait(time.Hour)
			w.runUntilStable()
			require.Equal(t, c.want, w.images("p0"))
			require.False(t, hotUpgrading(w.pods["p0"].sidecars[setName]))
		})
	}
	t.Run("with the policy Remove", func(t *testing.T) {
		w := newFakeNode(t, 1, hotSpec("v1"))
		w.annotate(kruise.AnnotationOnDelete, kruise.DeleteRemove)
		w.runUntilStable()
		w.edit(hotSpec("v2"))
		w.decide()
		w.set = nil
		w.runUntilStable()
		require.Equal(t, "app=app:1", w.images("p0"))
		require.Empty(t, w.pods["p0"].effective.Annotations, "the set's annotations are removed")
	})
}

func hotUpgrading(inj pod.Injection) bool {
	for _, s := range inj.HotUpgrades {
		if s.State != pod.HotStable {
			return true
		}
	}
	return false
}

// A pause prevents new upgrades, but lets those in progress finish.
func TestHotPausedMidway(t *testing.T) {
	w := newFakeNode(t, 2, hotSpec("v1"))
	w.runUntilStable()
	w.edit(hotSpec("v2"))
	w.decide()
	w.edit(hotSpec("v2") + "\nupdateStrategy: {paused: true}")
	w.runUntilStable()
	require.Equal(t, "app=app:1 mesh-1=empty mesh-2=v2", w.images("p0"))
	require.Equal(t, "app=app:1 mesh-1=v1 mesh-2=empty", w.images("p1"))
	require.Equal(t, "2/1/2/1 p0:Updated p1:Old", w.formatStatus())
}

// An upgrade survives a crash of either slot, and a reboot.
func TestHotCrashes(t *testing.T) {
	w := newFakeNode(t, 1, hotSpec("v1"))
	w.runUntilStable()
	w.edit(hotSpec("v2"))
	w.decide()
	w.crash("p0", "mesh-1")
	w.restart("p0", "mesh-1")
	require.Equal(t, process{image: "v1", version: "1", peerVersion: "2", restarts: 1}, w.pods["p0"].running["mesh-1"].withoutHash(), "the old slot sees a newer peer and stays idle")
	w.reboot()
	w.runUntilStable()
	require.Equal(t, "app=app:1 mesh-1=empty mesh-2=v2", w.images("p0"))
}

// TestHotSidecarsSwitchTogether: two containers of one set take over together.
func TestHotSidecarsSwitchTogether(t *testing.T) {
	two := func(a, b string) string {
		return fmt.Sprintf(`
selector: {matchLabels: {app: web}}
containers:
- {name: mesh, image: %q, upgradeStrategy: {upgradeType: HotUpgrade, hotUpgradeEmptyImage: empty}}
- {name: log, image: %q, upgradeStrategy: {upgradeType: HotUpgrade, hotUpgradeEmptyImage: empty}}`, a, b)
	}
	w := newFakeNode(t, 1, two("m1", "l1"))
	w.runUntilStable()
	w.edit(two("m2", "l2"))
	w.decide()
	w.run("p0", "mesh-2")
	w.decide()
	require.Equal(t, "m1 1/2  m2* 2/1  standby=log-2,mesh-2", w.formatSlots("p0"), "the other sidecar is not ready")
	w.run("p0", "log-2")
	w.decide()
	require.Equal(t, "empty 0/2  m2* 2/0  standby=log-1,mesh-1", w.formatSlots("p0"))
	w.runUntilStable()
	w.edit(two("m2", "l3"))
	w.runUntilStable()
	require.Equal(t, "app=app:1 log-1=l3 log-2=empty mesh-1=empty mesh-2=m2", w.images("p0"), "the unchanged sidecar is not upgraded")
}

// The old slot is emptied only after the new one has been ready for the minimum time.
func TestMinReady(t *testing.T) {
	w := newFakeNode(t, 1, hotSpec("v1"))
	w.annotate(kruise.AnnotationMinReady, "30")
	w.wait(time.Minute)
	w.runUntilStable()
	w.wait(time.Minute)
	w.runUntilStable()
	w.edit(hotSpec("v2"))
	w.runUntilStable()
	require.Equal(t, "v1 1/2  v2* 2/1  standby=mesh-2", w.formatSlots("p0"))
	require.Equal(t, w.now.Add(30*time.Second), w.lastDecision.WakeAt)
	w.wait(20 * time.Second)
	w.crash("p0", "mesh-2")
	w.decide()
	w.restart("p0", "mesh-2")
	w.wait(20 * time.Second)
	w.runUntilStable()
	require.Equal(t, "v1 1/2  v2* 2/1  standby=mesh-2", w.formatSlots("p0"), "the minimum time starts over")
	w.wait(30 * time.Second)
	w.runUntilStable()
	require.Equal(t, "empty 0/2  v2* 2/0  standby=mesh-1", w.formatSlots("p0"))
}

// TestEmptySlot: the slot that does not serve has resources and probes of its own.
func TestEmptySlot(t *testing.T) {
	spec := hotSpec("v1") + `
  resources: {requests: {cpu: "1"}}
  livenessProbe: {exec: {command: [check]}}`
	w := newFakeNode(t, 0, spec)
	w.annotate(kruise.AnnotationStandbyOverrides, `{"mesh": {"resources": {"requests": {"cpu": "1m"}}}}`)
	p := w.add("p0")
	serving, _ := pod.Find(&p.effective.Spec, "mesh-1")
	empty, _ := pod.Find(&p.effective.Spec, "mesh-2")
	require.Equal(t, "1", serving.Resources.Requests.Cpu().String())
	require.NotNil(t, serving.LivenessProbe)
	require.Equal(t, "1m", empty.Resources.Requests.Cpu().String())
	require.Nil(t, empty.LivenessProbe)
	w.runUntilStable()
	w.edit(hotSpec("v2") + "\n  resources: {requests: {cpu: \"1\"}}\n  livenessProbe: {exec: {command: [check]}}")
	w.decide()
	next, _ := pod.Find(&p.effective.Spec, "mesh-2")
	require.Equal(t, "1", next.Resources.Requests.Cpu().String(), "the resources change together with the image")
}

// An edit of the annotation empty-slot reaches a running pod with the next image update. It does not reach the pod when the
// pod's spec is derived again for another reason.
func TestEmptySlotEdited(t *testing.T) {
	w := newFakeNode(t, 0, hotSpec("v1"))
	w.annotate(kruise.AnnotationStandbyOverrides, `{"mesh": {"resources": {"requests": {"cpu": "1m"}}}}`)
	p := w.add("p0")
	w.runUntilStable()
	cpuRequest := func(slot string) string {
		c, _ := pod.Find(&p.effective.Spec, slot)
		return c.Resources.Requests.Cpu().String()
	}
	w.annotate(kruise.AnnotationStandbyOverrides, `{"mesh": {"resources": {"requests": {"cpu": "2m"}}}}`)
	w.runUntilStable()
	w.injectSidecars(p)
	require.Equal(t, "1m", cpuRequest("mesh-2"))
	require.Equal(t, "1/1/1/1 p0:Updated", w.formatStatus())
	w.edit(hotSpec("v2"))
	w.runUntilStable()
	require.Equal(t, "2m", cpuRequest("mesh-1"))
}

// TestHotVolumes: while two versions run, both have their volumes and secrets.
func TestHotVolumes(t *testing.T) {
	version := func(n int) string {
		return hotSpec("v1") + fmt.Sprintf("\n  volumeMounts: [{name: v%d, mountPath: /x}]\nvolumes: [{name: v%d, emptyDir: {}}]\nimagePullSecrets: [{name: s%d}]", n, n, n)
	}
	w := rolledOutNode(t, version(1), kruise.AnnotationUpdateScope, kruise.ScopeContainer)
	for n := 2; n < 5; n++ {
		w.edit(version(n))
		w.decide()
		var volumes, secrets []string
		for _, v := range w.pods["p0"].effective.Spec.Volumes {
			volumes = append(volumes, v.Name)
		}
		for _, s := range w.pods["p0"].effective.Spec.ImagePullSecrets {
			secrets = append(secrets, s.Name)
		}
		require.ElementsMatch(t, []string{fmt.Sprintf("v%d", n-1), fmt.Sprintf("v%d", n)}, volumes)
		require.Subset(t, secrets, []string{fmt.Sprintf("s%d", n-1), fmt.Sprintf("s%d", n)})
		w.runUntilStable()
		w.wait(time.Minute)
	}
}
