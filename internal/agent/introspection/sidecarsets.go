package introspection

import (
	"encoding/json"

	"k8s.io/klog/v2"

	"nodelet.dev/nodelet/internal/agent/problems"
	"nodelet.dev/nodelet/internal/apis/agentapi"
	"nodelet.dev/nodelet/internal/pod"
)

// SidecarSets implements server.Agent.
func (v *View) SidecarSets() []agentapi.SidecarSetState {
	snapshot := v.Snapshot()
	out, failures := []agentapi.SidecarSetState{}, v.FailedReleases(snapshot)
	for _, s := range snapshot.SidecarSets {
		raw, err := json.Marshal(s.Object())
		if err != nil {
			klog.ErrorS(err, "Cannot encode a SidecarSet", "sidecarSet", s.Set.Name)
			continue
		}
		state := agentapi.SidecarSetState{
			Name: s.Set.Name, Source: s.Set.Annotations[pod.SourceAnnotation], Origin: s.Set.Annotations[pod.OriginAnnotation],
			Paused: s.Set.Spec.UpdateStrategy.Paused, InjectionPaused: s.Set.Spec.InjectionStrategy.Paused,
			UpdateType: string(s.Set.Spec.UpdateStrategy.Type), Status: s.Status, Object: raw,
			Pods: []agentapi.SidecarPodState{}, Rollout: sidecarSetRollout(s, nil, failures),
		}
		for _, r := range s.Revisions {
			state.Revisions = append(state.Revisions, agentapi.SidecarRevision{
				Name: r.Name, Number: r.Number, CustomVersion: r.CustomVersion,
				Created: r.Created,
			})
		}
		if len(state.Revisions) > 0 {
			state.Since = state.Revisions[0].Created
		}
		for _, r := range s.Pods {
			state.Pods = append(state.Pods, agentapi.SidecarPodState{
				Namespace: r.Key.Namespace, Name: r.Key.Name, State: r.State, From: r.From, To: r.To, Slots: r.Slots, Since: r.Since, Error: r.Error,
			})
		}
		out = append(out, state)
	}
	return out
}

func failedSidecarSets(snapshot *Snapshot, failures problems.Failures) (out []agentapi.Rollout) {
	for _, s := range snapshot.SidecarSets {
		if s.Progress.Failure != nil {
			out = append(out, sidecarSetRollout(s, nil, failures))
		}
	}
	return out
}
