package workload

import (
	"slices"

	"nodelet.dev/nodelet/internal/apis/apps"
	"nodelet.dev/nodelet/internal/controller/revision"
	"nodelet.dev/nodelet/internal/pod"
)

// This file has the rules for a release without a readiness probe, whose pods are ready long before their program serves. If the
// previous version listened on a target port of its Service, the rollout waits for the new pods to listen too.

// listenerCheck returns what the rollout needs to know about the sockets of its pods.
func (r *reconciler) listenerCheck() apps.ListenerCheck {
	releaseState := &r.rollout.ReleaseState
	isUnfinished := releaseState.State != revision.Settled || r.surge.exists || r.anyRegular(r.lacksDeclared)
	if r.rollout.Complete || !isUnfinished || len(releaseState.Good) == 0 {
		return apps.NoListenerCheck
	}
	lacksProbe := func(rep *replica) bool { return rep.exists && !apps.ServersAreProbed(&rep.Pod.Spec) }
	switch {
	case apps.ServersAreProbed(&r.declared.spec.Spec) && !slices.ContainsFunc(r.all(), lacksProbe):
		return apps.NoListenerCheck
	case releaseState.LastGood().Listens,
		r.anyRegular(func(rep *replica) bool { return rep.Listening.WasOpen && releaseState.IsGood(rep.revision) }):
		return apps.AwaitListeners
	}
	return apps.ReadListeners
}

func (r *reconciler) lacksDeclared(rep *replica) bool { return rep.revision != r.declared.id }

// awaitListener makes the rollout regard a pod as ready only from the moment when it listens. A pod that keeps a good revision, or
// has gone back to it, is exempt, because the release may have changed the target port.
func (r *reconciler) awaitListener(rep *replica) {
	if !r.awaitsListeners || !rep.ready() || apps.ServersAreProbed(&rep.Pod.Spec) {
		return
	}
	keepsGood := r.rollout.ReleaseState.IsGood(rep.revision) && (r.lacksDeclared(rep) || r.startsFromGood())
	switch {
	case keepsGood, !rep.RunsCurrentSpec:
	case rep.Listening.IsPending():
		rep.awaitsListener, rep.ReadySince = true, pod.Timestamp{}
		// The pod may have begun to listen while the agent was down, so it must not miss a deadline before it has been read.
		rep.Unobserved = rep.Unobserved || rep.Listening.State == apps.PortsUnchecked
	case !rep.Listening.Since.IsZero() && rep.ReadySince.Before(rep.Listening.Since):
		rep.ReadySince = rep.Listening.Since
	}
}

// awaitsFirstReading reports whether it is still unknown if the previous version listens. The surge pod waits until that is known.
// Other updates must not wait, because new pods would overtake them.
func (r *reconciler) awaitsFirstReading() bool {
	if r.listenerCheck() != apps.ReadListeners || r.verified(r.target.id) {
		return false
	}
	return r.anyRegular(func(rep *replica) bool {
		return rep.ready() && r.verified(rep.revision) && rep.Listening.State == apps.PortsUnchecked
	})
}

// cannotTellStart reports whether nothing shows when the target's program has started. A surge pod would then be stopped after a few
// seconds, perhaps in the middle of a migration. If the sockets cannot be read, a pod behind a Service is assumed to serve at once.
func (r *reconciler) cannotTellStart() bool {
	for c := range pod.Containers(&r.target.spec.Spec) {
		if c.ReadinessProbe != nil || c.StartupProbe != nil {
			return false
		}
	}
	if !r.in.HasTargetPort(r.surgePod()) {
		return true
	}
	mayListen := func(rep *replica) bool {
		return rep.Listening.State == apps.PortsUnreadable || (rep.Listening.State == apps.PortsUnchecked && rep.ready())
	}
	return r.listenerCheck() != apps.AwaitListeners && !r.anyRegular(mayListen)
}
