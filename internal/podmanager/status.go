package podmanager

import (
	"slices"

	corev1 "k8s.io/api/core/v1"
	podutil "k8s.io/kubernetes/pkg/api/v1/pod"

	"nodelet.dev/nodelet/internal/apis/apps"
	"nodelet.dev/nodelet/internal/apis/kruise"
	"nodelet.dev/nodelet/internal/apis/objects"
	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/podmanager/sidecarset"
	"nodelet.dev/nodelet/internal/podmanager/workload"
)

// Status is the rollout progress of the latest version of each object. Other goroutines may read it.
type Status struct {
	// Initialized means that the manifest directory was read and the initial relist is done. Until then, objects may be missing.
	Initialized bool
	// AllSourcesSynced means that all sources have synced.
	AllSourcesSynced bool
	Workloads        []workload.Progress
	SidecarSets      []SidecarSetView
	BarePods         map[pod.ObjectKey]PodProgress
	// DesiredPods counts the declared and generated pods of each source that has synced.
	DesiredPods map[string]int
	// Namespaces are the labels that namespace selectors match.
	Namespaces sidecarset.Namespaces
	// Problems are the reasons why manifests were rejected.
	Problems []objects.Problem
}

// Apply applies the status of a [Publish] effect. It modifies the map s.BarePods.
func (s *Status) Apply(next Status) {
	all := s.BarePods
	if all == nil {
		all = map[pod.ObjectKey]PodProgress{}
	}
	for key, p := range next.BarePods {
		if p.removed {
			delete(all, key)
		} else {
			all[key] = p
		}
	}
	*s = next
	s.BarePods = all
}

// SidecarSetView is an active SidecarSet and its status.
type SidecarSetView struct {
	Set       *kruise.SidecarSet
	Status    kruise.Status
	Progress  sidecarset.Progress
	Pods      []sidecarset.PodUpdateStatus
	Revisions sidecarset.History
}

// Object returns the set as an API server would serve it, with its hashes and status.
func (s SidecarSetView) Object() *kruise.SidecarSet {
	out := *s.Set
	out.Status = s.Status
	out.Annotations = apps.Merge(out.Annotations, map[string]string{
		sidecarset.AnnotationHash: sidecarset.Hash(s.Set), sidecarset.AnnotationHashWithoutImage: sidecarset.HashWithoutImage(s.Set),
	})
	return &out
}

// PodProgress is the state of a pod that belongs to no workload.
type PodProgress struct {
	Origin string
	// Phase is empty until the pod has its newest version.
	Phase          corev1.PodPhase
	Ready, Stopped bool
	// Outdated means that the pod terminated before its image was changed. It does not run again.
	Outdated bool

	removed bool // only in a Publish effect
}

// publish emits the status if the event may have changed it. The effects of a source update or a command include the
// new status, so a client that waits for the sync loop to handle its change never reads an older status.
func (m *Manager) publish(event Event) {
	switch e := event.(type) {
	case WorkerReported:
		key := pod.ScopedKey(e.Pod)
		if podEntry := m.pods.entries[key]; podEntry != nil && podEntry.isBarePod() {
			m.emit(PublishPod{key, podEntry.progress(m.node.ConfigHash)})
		}
	case Tick, RuntimeStatusChanged, WorkerFinished, ImagesPulled, WorkloadsSaved, SidecarSetsSaved:
		// These are frequent, and change the status only through syncDesiredPods, rollOut or a later report.
	default:
		m.pending.publish = true
		clear(m.sidecars.decisions)
		clear(m.sidecars.injectable)
		if _, is := e.(SourceUpdated); !is { // a source update invalidates only the affected SidecarSets
			clear(m.sidecars.completed)
		}
	}
	if m.pending.publish && m.sidecars.saving == nil { // otherwise admission runs first, on SidecarSetsSaved
		m.pending.publish = false
		m.emit(Publish{m.status()})
	}
}

func (m *Manager) status() Status {
	out := Status{
		Initialized: m.pods.runtimeListed && m.sources.sidecarSetsKnown(), AllSourcesSynced: m.sources.allSynced(),
		SidecarSets: m.sidecars.views(m.now), Namespaces: m.node.Namespaces, Problems: m.problems.sorted(),
		Workloads: m.workloads.currentProgress(),
		BarePods:  map[pod.ObjectKey]PodProgress{}, DesiredPods: map[string]int{},
	}
	for _, key := range m.pods.toPublish.take() {
		if e := m.pods.entries[key]; e != nil && e.isBarePod() {
			out.BarePods[key] = e.progress(m.node.ConfigHash)
		} else {
			out.BarePods[key] = PodProgress{removed: true}
		}
	}
	for source, d := range m.sources.latest {
		out.DesiredPods[source] = len(d.pods)
	}
	return out
}

// isBarePod reports whether the entry has a desired pod that belongs to no workload.
func (e *entry) isBarePod() bool {
	if e.desired == nil {
		return false
	}
	_, owned := apps.OwnerOf(e.desired)
	return !owned
}

func (e *entry) progress(configHash pod.ConfigHashFunc) PodProgress {
	out := PodProgress{Origin: pod.Origin(e.desired), Stopped: pod.Stopped(e.desired)}
	if c := e.active; c != nil && !c.deleting && c.update.blockedBy == nil && c.report.Status != nil {
		out.Phase, out.Stopped = c.report.Status.Phase, c.suspended != nil && c.suspended.Reason == ReasonStopped
		out.Ready = podutil.IsPodReadyConditionTrue(*c.report.Status) && c.isUpToDate(c.desired) && !c.hasStaleConfig(configHash)
		out.Outdated = c.terminated() && slices.ContainsFunc(c.pod.Spec.Containers, func(spec corev1.Container) bool {
			lastExit := c.report.Record.Container(spec.Name).Exit
			return lastExit != nil && lastExit.Hash != "" && !pod.SameHash(lastExit.Hash, pod.ContainerHash(&spec))
		})
	}
	return out
}
