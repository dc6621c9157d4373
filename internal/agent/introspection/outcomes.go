package introspection

import (
	"cmp"
	"maps"
	"slices"

	"nodelet.dev/nodelet/internal/apis"
	"nodelet.dev/nodelet/internal/apis/agentapi"
	"nodelet.dev/nodelet/internal/apis/apps"
	"nodelet.dev/nodelet/internal/apis/objects"
	"nodelet.dev/nodelet/internal/pod"
)

// Outcomes returns the worst outcome among the rollouts of each origin, and none for an origin whose rollouts are all complete. It
// is not known until the pods have been recovered.
func (v *View) Outcomes() (_ map[string]apps.Outcome, known bool) {
	v.mu.Lock()
	defer v.mu.Unlock()
	bestFirst := []string{apps.ReasonPaused, apps.RolloutProgressing, apps.RolloutFailed, apps.ReasonRolledBack}
	out := map[string]apps.Outcome{}
	add := func(origin string, key apps.Key, r agentapi.Rollout) {
		if o := outcomeOf(key, &r); slices.Index(bestFirst, o.Result) > slices.Index(bestFirst, out[origin].Result) {
			out[origin] = o
		}
	}
	for _, w := range v.published.Workloads {
		if w.Status.Reason != apps.ReasonHookFailed { // the hook has the cause
			r := workloadRollout(w, nil, nil)
			r.Failure = cmp.Or(r.Failure, w.State.Rollout.ReleaseState.RecoversFrom()) // a crash loop serves now and then
			add(pod.Origin(w.Object), w.Key, r)
		}
	}
	for _, s := range v.published.SidecarSets {
		r := sidecarSetRollout(s, nil, nil)
		latest, _ := s.Revisions.Latest()
		for _, key := range slices.Sorted(maps.Keys(latest.Groups)) {
			group := latest.Groups[key]
			r.Failure = cmp.Or(r.Failure, group.RecoversFrom())
		}
		add(pod.Origin(s.Set), objects.RefOf(s.Set), r)
	}
	var incomplete []pod.ObjectKey // only these are sorted, because this runs at each edit
	for key, p := range v.published.BarePods {
		if podRollout(key.NamespacedName, p, nil).Phase != apps.RolloutComplete {
			incomplete = append(incomplete, key)
		}
	}
	slices.SortFunc(incomplete, pod.ObjectKey.Compare)
	for _, key := range incomplete {
		p := v.published.BarePods[key]
		add(p.Origin, apps.Key{Kind: apis.KindPod, NamespacedName: key.NamespacedName}, podRollout(key.NamespacedName, p, nil))
	}
	return out, v.published.Initialized
}

// outcomeOf leaves out the log of a failure, which may have Secret values, and the message, which changes with each retry.
func outcomeOf(key apps.Key, r *agentapi.Rollout) apps.Outcome {
	switch f := r.Failure; {
	case f != nil:
		o := apps.Outcome{Result: apps.RolloutFailed, Object: key, Cause: key.String() + ": " + f.Summary()}
		if r.Reason == apps.ReasonRolledBack {
			o.Result = r.Reason
		}
		return o
	case r.Phase == apps.RolloutPaused:
		return apps.Outcome{Result: apps.ReasonPaused}
	case r.Phase == apps.RolloutFailed:
		return apps.Outcome{Result: r.Phase, Object: key, Cause: key.String() + ": " + cmp.Or(r.Message, r.Reason)}
	}
	return apps.Outcome{Result: r.Phase}
}
