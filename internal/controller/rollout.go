package controller

import (
	"time"

	"nodelet.dev/nodelet/internal/controller/sidecarset"
	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/pod/prereq"
	"nodelet.dev/nodelet/internal/podmanager"
)

// rolloutRetry is the delay before retrying a step that lacked node resources or could not be stored.
const rolloutRetry = 10 * time.Second

// rollOut retries the postponed updates, advances all SidecarSets, and requests the images that those updates and SidecarSets
// need.
func (m *Manager) rollOut(diskErr error) {
	m.changes.take(stepRollOut)
	m.changes.schedule(stepPublish)
	images := map[string]prereq.PrePullOptions{}
	m.pods.RetryPostponedUpdates(images)

	names, ready := m.sidecars.setsToAdvance(diskErr, m.now)
	if !ready {
		return // an incomplete list of images would cancel the pulls of the SidecarSets
	}
	m.sidecarDecisions = map[string]sidecarset.Decision{}
	for _, name := range names {
		decision := m.sidecars.stepRollout(name, images, m.now)
		m.sidecarDecisions[name] = decision
		m.pods.Emit(m.sidecars.reportFailures(name, decision)...)
		for _, key := range decision.PodsToReplace {
			m.pods.Replace(m.pods.Pods.ActiveInstance(pod.ObjectKey{NamespacedName: key}),
				"it cannot return to the last good revision of SidecarSet "+name+" in place")
		}
		for _, update := range decision.PodUpdates {
			if requeue := m.applySidecarUpdate(name, update); requeue {
				m.changes.schedule(stepRollOut)
			}
		}
		m.pods.Emit(m.sidecars.recordCompletion(name, decision.Progress)...)
		m.pods.Emit(m.pods.Pods.RequestInspections(decision.PodsToRefresh, m.now)...)
	}
	m.pods.Emit(podmanager.PullImages{Images: images, Early: m.imagesAfterHooks()})
}

// applySidecarUpdate applies one step of a SidecarSet's rollout to one pod. requeue means that the rollout must be
// decided again, for this pod's next step or to choose another pod.
func (m *Manager) applySidecarUpdate(set string, update sidecarset.PodUpdate) (requeue bool) {
	instance := m.pods.Pods.ActiveInstance(pod.ObjectKey{NamespacedName: update.Key})
	injections, err := m.sidecars.preparePodUpdate(set, instance, update)
	if err == nil {
		err = m.pods.SetSidecars(instance, injections)
	}
	if err != nil {
		effects, replan := m.sidecars.block(set, instance, err, m.now)
		m.pods.Emit(effects...)
		return replan
	}
	m.pods.Emit(m.sidecars.finishPodUpdate(set, instance, update)...)
	return true
}
