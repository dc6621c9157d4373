package podmanager

import (
	"cmp"
	"maps"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"
	podutil "k8s.io/kubernetes/pkg/api/v1/pod"

	"nodelet.dev/nodelet/internal/apis/apps"
	"nodelet.dev/nodelet/internal/apis/objects"
	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/podmanager/sidecarset"
)

// Progress is a snapshot of how far the newest delivered version of each object is.
type Progress struct {
	// Known means that the manifest directory was read and the runtime listed. Otherwise the snapshot is empty.
	Known bool
	// Complete means that all sources have delivered.
	Complete  bool
	Workloads []WorkloadView
	Sets      []SetProgress
	Pods      []PodProgress
	// Problems are the reasons why manifests are not in force.
	Problems []objects.Problem
}

// SetProgress is the rollout of a SidecarSet.
type SetProgress struct {
	sidecarset.Progress
	Name, Origin, Revision string
}

// PodProgress is the state of a pod that belongs to no workload.
type PodProgress struct {
	Key    types.NamespacedName
	Origin string
	// Phase is empty until the pod has its newest version.
	Phase          corev1.PodPhase
	Ready, Stopped bool
	// Outdated means that the pod ended before its image was changed. It does not run again.
	Outdated bool
}

// Progress returns the snapshot.
func (m *Manager) Progress() Progress {
	if !m.pods.listed || !m.sources.sidecarSetsKnown() {
		return Progress{}
	}
	out := Progress{Known: true, Complete: m.sources.complete(), Workloads: m.workloads.shown}
	for _, set := range m.sidecars.inForce {
		d := sidecarset.Decide(m.sidecars.rolloutInput(set.Name, set, m.now))
		if d.Progress.State == sidecarset.StateUpdated || !m.sidecars.barred[d.Status.LatestRevision].IsZero() {
			d.Progress = cmp.Or(m.sidecars.injectionFailure(set, m.now), d.Progress)
		}
		out.Sets = append(out.Sets, SetProgress{d.Progress, set.Name, set.Annotations[pod.OriginAnnotation], d.Status.LatestRevision})
	}
	for _, key := range sortedKeys(m.pods.entries) {
		if e := m.pods.entries[key]; e.desired != nil {
			if _, owned := apps.OwnerOf(e.desired); !owned {
				out.Pods = append(out.Pods, e.progress(m.node.Uses))
			}
		}
	}
	for _, problems := range m.problems {
		out.Problems = slices.AppendSeq(out.Problems, maps.Keys(problems))
	}
	out.Problems = slices.DeleteFunc(out.Problems, objects.Problem.Note)
	slices.SortFunc(out.Problems, func(a, b objects.Problem) int { return strings.Compare(a.Message, b.Message) })
	return out
}

func (e *entry) progress(uses pod.UsesFunc) PodProgress {
	out := PodProgress{Key: pod.KeyOf(e.desired), Origin: pod.Origin(e.desired), Stopped: pod.Stopped(e.desired)}
	if c := e.active; c != nil && !c.deleting && c.update.why == nil && c.report.Status != nil {
		out.Phase, out.Stopped = c.report.Status.Phase, c.suspended != nil && c.suspended.Reason == ReasonStopped
		out.Ready = podutil.IsPodReadyConditionTrue(*c.report.Status) && c.settled(c.desired) && !c.hasStaleValues(uses)
		out.Outdated = c.ended() && slices.ContainsFunc(c.pod.Spec.Containers, func(spec corev1.Container) bool {
			ran := c.report.Record.Container(spec.Name).Exit
			return ran != nil && ran.Hash != "" && !pod.SameHash(ran.Hash, pod.ContainerHash(&spec))
		})
	}
	return out
}
