package controller

import (
	"maps"
	"slices"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"

	"nodelet.dev/nodelet/internal/apis/apps"
	"nodelet.dev/nodelet/internal/apis/objects"
	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/podmanager"
)

// This file answers the commands that export or restore a claim.

// ClaimUse is what keeps a command from a claim.
type ClaimUse struct {
	// Running are the pods that are not stopped, even if they have no container at the moment. Stopping are those that will be.
	Running, Stopping []string
	// CopiedBy is the workload whose release is copying or restoring the claim, or zero.
	CopiedBy apps.Key
}

// UseOfClaim returns who may write to a claim. With readers, it includes the pods that only read.
func (m *Manager) UseOfClaim(claim types.NamespacedName, withReaders bool) (use ClaimUse) {
	w := m.workloads
	mounts := func(p *corev1.Pod) bool {
		isInScope := !pod.FromCluster(p) && p.Namespace == claim.Namespace
		return isInScope && (canWrite(p, claim.Name) || withReaders && pod.MountsClaim(&p.Spec, claim.Name))
	}
	mayHaveContainers := func(i *podmanager.Instance) bool {
		return i != nil && mounts(i.Pod) && !i.Terminated() && !i.IsStopped()
	}
	for _, key := range slices.SortedFunc(maps.Keys(w.pods.Entries), pod.ObjectKey.Compare) {
		switch e := w.pods.Entries[key]; {
		case slices.ContainsFunc(w.versionsThatWillRun(e), mounts):
			use.Running = append(use.Running, key.Name)
		case mayHaveContainers(e.Active), slices.ContainsFunc(e.Terminating, mayHaveContainers):
			use.Stopping = append(use.Stopping, key.Name)
		}
	}
	for _, key := range w.watchedKeys() {
		if c := w.copyOf(key); key.Namespace == claim.Namespace && c.IsBusy() && (c.Claim == claim.Name || c.Name == claim.Name) {
			use.CopiedBy = key
		}
	}
	return use
}

// versionsThatWillRun returns the desired and the admitted version of a pod, unless it has ended or only a command starts it again.
// Only the admitted version has the sidecars.
func (w *workloads) versionsThatWillRun(e *podmanager.Entry) []*corev1.Pod {
	if e.Desired == nil {
		return nil
	}
	switch why := w.manager.SuspensionOf(e.Desired); {
	case why != nil && (why.Reason == podmanager.ReasonStopped || why.Reason == podmanager.ReasonDrained):
		return nil
	case e.Active == nil:
		return []*corev1.Pod{e.Desired}
	case e.Active.Terminated():
		return nil
	}
	return []*corev1.Pod{e.Desired, e.Active.Pod}
}

// ClaimRestoreBegan reports that a command replaces the data of a claim, which no rollback may undo, and no install erase.
type ClaimRestoreBegan struct {
	podmanager.ControllerEvent
	Key types.NamespacedName
}

func (e ClaimRestoreBegan) handle(m *Manager) {
	w := m.workloads
	users := m.InUse().Objects[objects.Ref{Kind: objects.Claim, NamespacedName: e.Key}]
	w.setRestored(e.Key, !slices.ContainsFunc(users, func(u objects.Referrer) bool { return u.Use == objects.InManifest }))
	m.changes.schedule(stepPlan)
	for _, key := range w.watchedKeys() {
		if c := w.copyOf(key); key.Namespace == e.Key.Namespace && c.Claim == e.Key.Name && c.IsActive() {
			w.setReleaseState(key, w.releaseState(key).AbandonCopy("nodelet claims restore was run"))
		}
	}
}

// restoredClaimPrefix marks a claim that was restored before its application was installed, and that the Jobs of the install must not
// erase. It is stored among the workloads' states, so that one save records the skipped Jobs and forgets the claim.
const restoredClaimPrefix = "restored-claim:"

func (w *workloads) setRestored(claim types.NamespacedName, isRestored bool) {
	name := restoredClaimPrefix + claim.String()
	if isRestored {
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

// forgetInstalledClaims forgets a restored claim once a server has been available with it, or a Job that is no hook writes to it. Until
// then, a failed install may be deleted and repeated.
func (w *workloads) forgetInstalledClaims() {
	for claim := range w.restoredClaims {
		for _, p := range w.order {
			uses := func(desired *corev1.Pod) bool {
				if apps.RunsToCompletion(p.key.Kind) {
					return !p.isHook() && canWrite(desired, claim.Name)
				}
				return p.Status.Available > 0 && pod.MountsClaim(&desired.Spec, claim.Name)
			}
			if p.key.Namespace == claim.Namespace && slices.ContainsFunc(p.Pods, uses) {
				w.setRestored(claim, false)
			}
		}
	}
}
