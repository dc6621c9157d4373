package applycheck

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"

	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/cmd/nodelet/internal/client"
	"nodelet.dev/nodelet/internal/apis/kruise"
	"nodelet.dev/nodelet/internal/apis/objects"
	"nodelet.dev/nodelet/internal/controller/sidecarset"
	"nodelet.dev/nodelet/internal/host"
	"nodelet.dev/nodelet/internal/injection"
	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/source/manifests"
)

// agentSidecarSets is the SidecarSet state that only the agent has.
type agentSidecarSets struct {
	active []*kruise.SidecarSet
	// external are active sets without a valid manifest in the directory: from a URL, or the last valid version of a
	// file.
	external  []*kruise.SidecarSet
	histories map[string]sidecarset.History
	// historyUnknown has the installed sets if no agent reads the manifest directory.
	historyUnknown map[string]bool
}

// sidecarSetPrediction has the sets that the agent accepts before and after an apply, and those that it then rejects.
type sidecarSetPrediction struct {
	agentSidecarSets

	before, after []*kruise.SidecarSet
	rejections    []injection.Rejection
	err           error
}

func (c *Checker) predictSidecarSets(ctx context.Context, plan *manifests.Plan) (p sidecarSetPrediction) {
	if p.agentSidecarSets, p.err = c.fetchAgentSets(ctx, plan); p.err == nil {
		p.before, _ = p.admit(p.active, plan.Installed)
		p.after, p.rejections = p.admit(p.before, slices.Concat(plan.Inputs, plan.Kept))
	}
	return p
}

// admitSidecarSets returns an error if the agent would reject a SidecarSet of the input.
func admitSidecarSets(plan *manifests.Plan, predict func() sidecarSetPrediction) error {
	inputs := objects.OfType[*kruise.SidecarSet](plan.Inputs)
	if len(inputs) == 0 {
		return nil
	}
	sets := predict()
	err := sets.err
	for _, r := range sets.rejections {
		if slices.Contains(inputs, r.Set) { // a rejected SidecarSet in another file must not block this apply
			err = errors.Join(err, fmt.Errorf("%s: cannot accept SidecarSet %s: %w", pod.Origin(r.Set), r.Set.Name, r.Errors.ToAggregate()))
		}
	}
	var warnings objectWarnings
	for _, set := range inputs {
		if sets.historyUnknown[set.Name] && sets.historyWith(sets.before, set).CheckPinned() != nil {
			warnings.add(set, "spec.injectionStrategy.revision cannot be checked without the agent")
		}
	}
	plan.Warnings = append(plan.Warnings, warnings.messages()...)
	return err
}

// historyWith returns the revisions that a set has once it has replaced its active version.
func (a agentSidecarSets) historyWith(active []*kruise.SidecarSet, set *kruise.SidecarSet) sidecarset.History {
	history := a.histories[set.Name]
	if i := slices.IndexFunc(active, sameName(set)); i >= 0 {
		history = history.Revise(active[i], pod.Timestamp{})
	}
	return history.Revise(set, pod.Timestamp{})
}

func sameName(set *kruise.SidecarSet) func(*kruise.SidecarSet) bool {
	return func(other *kruise.SidecarSet) bool { return other.Name == set.Name }
}

// admit returns the sets that the agent would accept and reject if the manifest directory held the given objects.
func (a agentSidecarSets) admit(active []*kruise.SidecarSet, dir []objects.Object) ([]*kruise.SidecarSet, []injection.Rejection) {
	var whitelist *corev1.ConfigMap
	for _, c := range slices.Backward(objects.OfType[*corev1.ConfigMap](dir)) {
		if c.Namespace == kruise.ConfigNamespace && c.Name == kruise.ConfigName {
			whitelist = c
		}
	}
	desired := slices.Concat(objects.OfType[*kruise.SidecarSet](dir), a.external)
	return injection.Resolve(active, desired, whitelist, func(set *kruise.SidecarSet) []injection.Version {
		if a.historyUnknown[set.Name] {
			return nil
		}
		return a.historyWith(active, set).Versions()
	})
}

func (c *Checker) fetchAgentSets(ctx context.Context, plan *manifests.Plan) (agentState agentSidecarSets, err error) {
	ctx, cancel := context.WithTimeout(ctx, client.QueryTimeout)
	defer cancel()
	list, rolloutsErr := c.agent.Rollouts(ctx, true)
	states, setsErr := c.agent.SidecarSets(ctx)
	if reached := rolloutsErr == nil && setsErr == nil; !reached || !host.SameFile(c.config.StaticPodPath, list.ManifestDir) {
		agentState.historyUnknown = map[string]bool{}
		for _, set := range objects.OfType[*kruise.SidecarSet](plan.Installed) {
			agentState.historyUnknown[set.Name] = true
		}
		return agentState, nil
	}
	agentState.histories = map[string]sidecarset.History{}
	for _, state := range states {
		set := &kruise.SidecarSet{}
		if err := json.Unmarshal(state.Object, set); err != nil {
			return agentState, fmt.Errorf("cannot decode SidecarSet %s from the agent: %w", state.Name, err)
		}
		agentState.active = append(agentState.active, set)
		if state.Source != objects.FileSource || !slices.ContainsFunc(objects.OfType[*kruise.SidecarSet](plan.Installed), sameName(set)) {
			agentState.external = append(agentState.external, set)
		}
		for _, r := range state.Revisions {
			agentState.histories[set.Name] = append(agentState.histories[set.Name],
				sidecarset.Revision{Name: r.Name, Number: r.Number, CustomVersion: r.CustomVersion, Set: set})
		}
	}
	return agentState, nil
}
