package podmanager

import (
	"maps"
	"slices"

	corev1 "k8s.io/api/core/v1"
	podutil "k8s.io/kubernetes/pkg/api/v1/pod"

	"nodelet.dev/nodelet/internal/apis"
	"nodelet.dev/nodelet/internal/apis/objects"
	"nodelet.dev/nodelet/internal/injection"
	"nodelet.dev/nodelet/internal/pod"
)

// Status is the state of the sources and the bare pods. Other goroutines may read it.
type Status struct {
	// Initialized means that the manifest directory was read and the initial relist is done. Until then, objects may be missing.
	Initialized bool
	// AllSourcesSynced means that all sources have synced.
	AllSourcesSynced bool
	BarePods         map[pod.ObjectKey]PodProgress
	// DesiredPods counts the declared and generated pods of each source that has synced.
	DesiredPods map[string]int
	// Namespaces are the labels that namespace selectors match.
	Namespaces injection.Namespaces
	// Problems are the reasons why manifests were rejected.
	Problems []objects.Problem
	// Heirs and HeldBack have the fields of that name in the [objects.Set] of all sources.
	Heirs, HeldBack map[objects.Ref]string
}

// Apply applies a result of [Manager.TakeStatus]. It modifies the map s.BarePods.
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

// PodProgress is the state of a pod that belongs to no workload.
type PodProgress struct {
	Origin string
	// Phase is empty until the pod has its newest version.
	Phase          corev1.PodPhase
	Ready, Stopped bool
	// Outdated means that the pod terminated before its image was changed. It does not run again.
	Outdated bool
	// InvalidImage is [apis.InvalidImage] for the newest version.
	InvalidImage string

	removed bool // only in a result of TakeStatus
}

// TakeStatus returns the status to publish. BarePods has only the pods that changed since the last call.
func (m *Manager) TakeStatus() Status {
	out := Status{
		Initialized:      m.Pods.RuntimeListed && m.Sources.sidecarSetsKnown(),
		AllSourcesSynced: m.Sources.AllSynced(),
		BarePods:         map[pod.ObjectKey]PodProgress{},
		DesiredPods:      map[string]int{},
		Namespaces:       m.Node.Namespaces,
		Problems:         m.Problems(),
		Heirs:            map[objects.Ref]string{},
		HeldBack:         map[objects.Ref]string{},
	}
	for key := range TakeAll(&m.Pods.toPublish) {
		if e := m.Pods.Entries[key]; e != nil && e.isBarePod() {
			out.BarePods[key] = e.progress(m.Node.ConfigHash)
		} else {
			out.BarePods[key] = PodProgress{removed: true}
		}
	}
	for source, snapshot := range m.Sources.latest {
		out.DesiredPods[source] = len(snapshot.pods)
		maps.Copy(out.Heirs, snapshot.Heirs)
		maps.Copy(out.HeldBack, snapshot.HeldBack)
	}
	return out
}

// ProgressOf returns the state of a pod, if it is a bare one.
func (m *Manager) ProgressOf(key pod.ObjectKey) (progress PodProgress, bare bool) {
	if e := m.Pods.Entries[key]; e != nil && e.isBarePod() {
		return e.progress(m.Node.ConfigHash), true
	}
	return PodProgress{}, false
}

// progress returns the published state of a bare pod.
func (e *Entry) progress(configHash pod.ConfigHashFunc) PodProgress {
	out := PodProgress{Origin: pod.Origin(e.Desired), Stopped: pod.Stopped(e.Desired), InvalidImage: apis.InvalidImage(&e.Desired.Spec)}
	instance := e.Active
	hasNewestVersion := instance != nil && !instance.Deleting && !instance.IsPostponed()
	if !hasNewestVersion || instance.Report.Status == nil {
		return out
	}
	out.Phase = instance.Report.Status.Phase
	out.Stopped = instance.IsStoppedByUser()
	out.Ready = podutil.IsPodReadyConditionTrue(*instance.Report.Status) && !instance.PassedEarly() &&
		instance.IsUpToDate(instance.Desired) && !instance.HasStaleConfig(configHash)
	out.Outdated = instance.Terminated() && slices.ContainsFunc(instance.Pod.Spec.Containers, func(spec corev1.Container) bool {
		lastExit := instance.Report.Record.Container(spec.Name).Exit
		return lastExit != nil && lastExit.Hash != "" && !pod.SameHash(lastExit.Hash, pod.ContainerHash(&spec))
	})
	return out
}
