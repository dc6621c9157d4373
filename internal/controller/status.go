package controller

import (
	"nodelet.dev/nodelet/internal/apis/apps"
	"nodelet.dev/nodelet/internal/apis/kruise"
	"nodelet.dev/nodelet/internal/controller/sidecarset"
	"nodelet.dev/nodelet/internal/controller/workload"
	"nodelet.dev/nodelet/internal/injection"
	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/podmanager"
)

// Status is the rollout progress of the latest version of each object. Other goroutines may read it.
type Status struct {
	podmanager.Status
	Workloads   []workload.Progress
	SidecarSets []SidecarSetView
	// Releases has the releases of each origin, oldest first. They come from the release stage, so Apply keeps them.
	Releases map[string][]apps.Release
}

// Apply applies the status of a [Publish] effect. It modifies the map s.BarePods.
func (s *Status) Apply(next Status) {
	s.Status.Apply(next.Status)
	s.Workloads, s.SidecarSets = next.Workloads, next.SidecarSets
}

// SidecarSetView is an active SidecarSet and its status.
type SidecarSetView struct {
	Set       *kruise.SidecarSet
	Status    kruise.Status
	Progress  sidecarset.Progress
	Pods      []sidecarset.PodUpdateStatus
	Revisions sidecarset.History
}

// Object returns the SidecarSet as an API server would serve it, with its hashes and status.
func (v SidecarSetView) Object() *kruise.SidecarSet {
	out := *v.Set
	out.Status = v.Status
	out.Annotations = apps.Merge(out.Annotations, map[string]string{
		injection.AnnotationHash: injection.Hash(v.Set), injection.AnnotationHashWithoutImage: injection.HashWithoutImage(v.Set),
	})
	return &out
}

// schedulePublish decides what an event publishes. The effects of a source update or a command include the new status,
// so a client that waits for the sync loop to handle its change never reads an older status.
func (m *Manager) schedulePublish(e podmanager.Event) {
	switch e := e.(type) {
	case podmanager.WorkerReported:
		key := pod.ScopedKey(e.Pod)
		if progress, bare := m.pods.ProgressOf(key); bare {
			m.pods.Emit(PublishPod{Key: key, Progress: progress})
		}
	case podmanager.Tick, podmanager.RuntimeStatusChanged, podmanager.WorkerFinished, podmanager.ImagesPulled,
		WorkloadsSaved, SidecarSetsSaved:
		// These events are frequent, and change the status only through a plan, a rollout step or a later report.
	default:
		m.changes.schedule(stepPublish)
	}
}

func (m *Manager) status() Status {
	return Status{
		Status:      m.pods.TakeStatus(),
		Workloads:   m.planner.currentProgress(),
		SidecarSets: m.sidecars.views(m.sidecarDecisions, m.now),
	}
}
