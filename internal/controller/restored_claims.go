package controller

import (
	"slices"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"

	"nodelet.dev/nodelet/internal/apis/apps"
	"nodelet.dev/nodelet/internal/pod"
)

// This file remembers the claims that were restored before their application was installed, so that the Jobs of the install do not
// erase them. The claims are stored among the workloads' states, so that one save records the skipped Jobs and forgets the claim.

const restoredClaimPrefix = "restored-claim:"

func (w *workloads) setRestored(claim types.NamespacedName, isRestored bool) {
	if name := restoredClaimPrefix + claim.String(); isRestored {
		w.restoredClaims.Insert(claim)
		w.stored.put(name, []byte("{}"))
	} else if w.restoredClaims.Has(claim) {
		w.restoredClaims.Delete(claim)
		w.stored.drop(name)
	}
}

// restoredClaimOf returns the name of a restored claim to which a workload can write, or "".
func (w *workloads) restoredClaimOf(p *workloadPlan) (name string) {
	for claim := range w.restoredClaims {
		if claim.Namespace == p.key.Namespace && canWrite(p.templatePod(), claim.Name) {
			name = max(name, claim.Name)
		}
	}
	return name
}

// forgetInstalledClaims forgets the restored claims that a workload has begun to use. A Job that only reads a claim does not count.
func (w *workloads) forgetInstalledClaims() {
	for claim := range w.restoredClaims {
		for _, p := range w.order {
			uses := func(desired *corev1.Pod) bool {
				return canWrite(desired, claim.Name) || !apps.RunsToCompletion(p.key.Kind) && pod.MountsClaim(&desired.Spec, claim.Name)
			}
			if p.key.Namespace == claim.Namespace && slices.ContainsFunc(p.Pods, uses) {
				w.setRestored(claim, false)
			}
		}
	}
}
