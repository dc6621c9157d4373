package workload

import (
	"slices"

	"nodelet.dev/nodelet/internal/controller/revision"
	"nodelet.dev/nodelet/internal/pod"
)

// Users repair data by replacing a server's command, as with sleep. Such a pod never serves, but a rollback would start the server
// on half-repaired data. This file finds the pods that may be such a repair, and package revision keeps them running.

// changesCommandOnData reports whether a container with a writable volume has another command or other arguments than in the good
// revision.
func (r *reconciler) changesCommandOnData(rep *replica) bool {
	goodID := r.rollout.History.LastGood().Template
	good := r.rollout.Templates[goodID]
	if goodID == r.current.id {
		good = r.current.spec
	}
	return good != nil && slices.ContainsFunc(rep.Containers, func(c revision.Container) bool {
		before, _ := pod.Find(&good.Spec, c.Name)
		if !c.HasData || before == nil || c.Spec == nil {
			return false
		}
		return !slices.Equal(before.Command, c.Spec.Command) || !slices.Equal(before.Args, c.Spec.Args)
	})
}

// repairCheck returns what must be known about the sockets of the pods to tell a repair from a server that is not ready. The
// check lasts for the whole trial, because the user may start the server by hand for a while.
func (r *reconciler) repairCheck() pod.ListenerCheck {
	if r.rollout.History.State != revision.Settled && r.anyRegular(r.changesCommandOnData) {
		return pod.ReadAllListeners
	}
	return pod.NoListenerCheck
}
