package sim

import (
	"time"

	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/apis/kruise"
	"nodelet.dev/nodelet/internal/pod"
)

// These scenarios of TestDirected are hot upgrades that the default seeds of TestRollouts rarely reach without a fault that
// suspends the checks.

// declareHotSidecars applies a SidecarSet that selects the pod and has hot-upgrade containers with these names.
func (d *scriptedScenario) declareHotSidecars(names ...string) *desiredSet {
	r := newRollouts(d.simulation, firstSeed)
	s := &desiredSet{name: "mesh", label: "app", annotations: map[string]string{}}
	for _, name := range names {
		c := corev1.Container{Name: name, Image: "good-1", Args: []string{"forever"}, ReadinessProbe: r.probe()}
		s.containers = append(s.containers, desiredSidecar{Container: c, hot: true})
	}
	r.sets = []*desiredSet{s}
	r.labels[pod.KeyOf(d.manifest)] = map[string]string{"app": "yes"}
	d.rollouts = r
	r.apply(s)
	return s
}

// startWithHotSidecars also starts the pod, and waits until the agent has certainly seen it available.
func (d *scriptedScenario) startWithHotSidecars(names ...string) *desiredSet {
	s := d.declareHotSidecars(names...)
	d.apply()
	d.sleep(3 * time.Minute)
	return s
}

// addSelectedPod applies the manifest under a new name, with the label that the SidecarSet selects.
func (d *scriptedScenario) addSelectedPod(name string) {
	d.manifest.Name = name
	d.rollouts.labels[pod.KeyOf(d.manifest)] = map[string]string{"app": "yes"}
	d.apply()
}

// setImages gives each container of a SidecarSet a new image.
func (d *scriptedScenario) setImages(s *desiredSet, images ...string) {
	for i, image := range images {
		s.containers[i].Image = image
	}
	d.rollouts.apply(s)
}

func (d *scriptedScenario) checkRolloutConverges() {
	d.sleep(time.Minute)
	d.rollouts.awaitQuiet()
	d.checkConverged()
}

// One of two new slots never becomes ready. The other must not take the place of its old slot, and both are rolled back once.
func (d *scriptedScenario) siblingSlotFails() {
	s := d.startWithHotSidecars("mesh", "proxy")
	d.setImages(s, "good-2", "unready-7")
	d.checkRolloutConverges()
}

// The serving slot restarts during an upgrade, and stays idle beside the newer one. After a revert it must serve again.
func (d *scriptedScenario) revertToIdleSlot() {
	s := d.startWithHotSidecars("mesh")
	d.setImages(s, "unready-7")
	d.sleep(30 * time.Second)
	d.node.exit(d.awaitRunning("mesh-1"), 1, "")
	d.sleep(30 * time.Second)
	d.setImages(s, "good-1")
	d.checkRolloutConverges()
}

// The new slot passes its probe only until the old one exits, so the old version must return (INV-41).
func (d *scriptedScenario) slotNeverListens() {
	s := d.startWithHotSidecars("mesh")
	d.setImages(s, "deaf-8")
	d.checkRolloutConverges()
	if c := d.awaitRunning("mesh-2"); c.Image != "good-1" || !c.slot.serving {
		d.violate("INV-41", "%s runs %s with serving=%t after a failed handover", c.Name, c.Image, c.slot.serving)
	}
}

// A pod is updated only once it passes the pre-update gate.
func (d *scriptedScenario) preUpdateGate() {
	s := d.startWithHotSidecars("mesh")
	s.annotations[kruise.AnnotationPreGate] = drainedLabel + "=yes"
	d.setImages(s, "good-2")
	d.sleep(time.Minute)
	d.rollouts.labels[pod.KeyOf(d.manifest)][drainedLabel] = "yes"
	d.rollouts.manifestsFixed = true
	d.apply()
	d.checkRolloutConverges()
}

// A retry picks its pod in the usual order, so it can reach a pod other than the pod in which the version has failed.
func (d *scriptedScenario) retryInAnotherPod() {
	s := d.startWithHotSidecars("mesh")
	r := d.rollouts
	older := r.pods[d.worker().uid]
	d.addSelectedPod("beta")
	d.sleep(3 * time.Minute)
	newer := r.pods[d.worker().uid]

	d.setImages(s, "crash-6")
	d.sleep(4 * time.Minute) // the trial and the first retry
	if !r.rolledBack(newer, s) || r.rolledBack(older, s) {
		d.violate("SidecarSets", "the version must have failed only in %s, which became ready last", newer.uid)
	}
	d.node.exit(r.latestContainer(older.uid, "first"), 1, "")
	d.await("SidecarSets", "the second retry fails in the restarted pod", quietPeriod, func() bool { return r.rolledBack(older, s) })
	d.checkRolloutConverges()
}
