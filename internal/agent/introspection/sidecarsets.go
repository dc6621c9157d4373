package introspection

import (
	"encoding/json"
	"maps"

	"k8s.io/klog/v2"

	"nodelet.dev/nodelet/internal/apis/agentapi"
	"nodelet.dev/nodelet/internal/apis/kruise"
	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/podmanager"
	"nodelet.dev/nodelet/internal/podmanager/sidecarset"
)

// SetSidecarSets shows the SidecarSets that are in force.
func (v *View) SetSidecarSets(sets []podmanager.SidecarSetView) {
	out := []agentapi.SidecarSetState{}
	for _, s := range sets {
		raw, err := json.Marshal(withStatus(s))
		if err != nil {
			klog.ErrorS(err, "Cannot show a SidecarSet", "sidecarSet", s.Set.Name)
			continue
		}
		state := agentapi.SidecarSetState{
			Name: s.Set.Name, Source: s.Set.Annotations[pod.SourceAnnotation], Origin: s.Set.Annotations[pod.OriginAnnotation],
			Paused: s.Set.Spec.UpdateStrategy.Paused, InjectionPaused: s.Set.Spec.InjectionStrategy.Paused,
			UpdateType: string(s.Set.Spec.UpdateStrategy.Type), Status: s.Status, Object: raw,
			Pods: []agentapi.SidecarPodState{},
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
	v.sidecarSets.Store(&out)
}

// withStatus returns the set as the API of a cluster would show it: with its hashes and its
// status.
func withStatus(s podmanager.SidecarSetView) *kruise.SidecarSet {
	out := *s.Set
	out.Status = s.Status
	out.Annotations = maps.Clone(out.Annotations)
	if out.Annotations == nil {
		out.Annotations = map[string]string{}
	}
	out.Annotations[sidecarset.AnnotationHash] = sidecarset.Hash(s.Set)
	out.Annotations[sidecarset.AnnotationHashWithoutImage] = sidecarset.HashWithoutImage(s.Set)
	return &out
}

// SidecarSets implements server.Agent.
func (v *View) SidecarSets() []agentapi.SidecarSetState { return *v.sidecarSets.Load() }
