package controller

import (
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/util/sets"

	"nodelet.dev/nodelet/internal/apis/apps"
	"nodelet.dev/nodelet/internal/controller/sidecarset"
	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/podmanager"
)

// A workload and its SidecarSets share one limit on how many of the workload's pods may be down. This file tells the workload
// which pods the sets have taken down, and tells each set how many more pods it may take down.

// hasTakenDown reports whether a SidecarSet's rollout has taken a pod down, or is about to.
func (s *sidecars) hasTakenDown(instance *podmanager.Instance) bool {
	for name, inj := range instance.Sidecars {
		if sidecarset.TakesDown(s.revisions, inj) && s.selects(name, instance.Desired) {
			return true
		}
	}
	return false
}

// isRegularPodOnTrial reports whether a pod, other than a surge pod, has a revision of its workload or of a set with which no
// pod has been available yet. Such a pod counts as down even while it is ready, because it may be about to crash.
func (s *sidecars) isRegularPodOnTrial(instance *podmanager.Instance) bool {
	return !pod.IsSurge(instance.Desired) && s.hasUnproven(instance, "")
}

// spare returns how many more pods of p's workload a SidecarSet's rollout may take down. limited is false if no limit applies to
// p, because p is down already, has no workload, or its workload sets no limit.
func (s *sidecars) spare(p *corev1.Pod) (pods int, limited bool) {
	owner, _ := apps.OwnerOf(p)
	plan := s.workloads.plans[owner]
	if plan == nil || plan.Disruption.Max == 0 {
		return 0, false
	}
	down := sets.New(plan.Disruption.Pods...)
	for key := range s.pods.ByOwner[owner] {
		switch instance := s.pods.ActiveInstance(key); {
		case instance == nil, pod.IsSurge(instance.Desired) && s.workloads.keepsFailedRevision(instance):
		case instance.Suspended == nil && (s.hasTakenDown(instance) || s.isRegularPodOnTrial(instance)):
			down.Insert(key.Name)
		case instance.IsPostponed() && !instance.Deleting: // its update cannot start yet, and the workload checks the limit again first
			down.Delete(key.Name)
		}
	}
	return plan.Disruption.Max - down.Len(), !down.Has(p.Name)
}
