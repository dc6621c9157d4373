package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/spf13/cobra"
	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/apis/agentapi"
	"nodelet.dev/nodelet/internal/apis/kruise"
	"nodelet.dev/nodelet/internal/apis/objects"
	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/podmanager/sidecarset"
	"nodelet.dev/nodelet/internal/source/manifests"
)

// admitTimeout is how long apply waits for the agent's SidecarSets before it relies on the directory alone.
const admitTimeout = 5 * time.Second

// agentSets is what only the agent knows about SidecarSets. It is zero if no agent reads the manifest directory.
type agentSets struct {
	inForce []*kruise.SidecarSet
	// elsewhere are in force without a valid manifest in the directory: from a URL, or as the last good version of a file.
	elsewhere []*kruise.SidecarSet
	histories map[string]sidecarset.History
}

// admitSidecarSets returns why the agent would refuse the SidecarSets of an apply.
func admitSidecarSets(cmd *cobra.Command, plan *manifests.Plan) error {
	inputs := objects.Of[*kruise.SidecarSet](plan.Inputs)
	if len(inputs) == 0 {
		return nil
	}
	known, err := fetchAgentSets(cmd, plan)
	if err != nil {
		return err
	}
	before, _ := known.settle(known.inForce, plan.Installed)
	_, refusals := known.settle(before, slices.Concat(plan.Inputs, plan.Kept))
	refuse := func(set *kruise.SidecarSet, why error) {
		err = errors.Join(err, fmt.Errorf("%s: cannot accept SidecarSet %s: %w", set.Annotations[pod.OriginAnnotation], set.Name, why))
	}
	for _, r := range refusals {
		if slices.Contains(inputs, r.Set) { // a refused set in another file must not block this one
			refuse(r.Set, r.Errors.ToAggregate())
		}
	}
	for _, set := range inputs {
		history := known.histories[set.Name]
		if i := slices.IndexFunc(before, sameName(set)); i >= 0 {
			history = history.Revise(before[i], time.Time{})
		}
		switch missing := history.Revise(set, time.Time{}).CheckPinned(); {
		case missing == nil:
		case known.histories == nil && len(history) > 0:
			plan.Warnings = append(plan.Warnings,
				fmt.Sprintf("SidecarSet %s: spec.injectionStrategy.revision cannot be checked without the agent", set.Name))
		default:
			refuse(set, missing)
		}
	}
	return err
}

func sameName(set *kruise.SidecarSet) func(*kruise.SidecarSet) bool {
	return func(other *kruise.SidecarSet) bool { return other.Name == set.Name }
}

// settle decides as the agent does when the manifest directory has the given objects.
func (a agentSets) settle(inForce []*kruise.SidecarSet, dir []objects.Object) ([]*kruise.SidecarSet, []sidecarset.Refusal) {
	var whitelist *corev1.ConfigMap
	for _, c := range slices.Backward(objects.Of[*corev1.ConfigMap](dir)) {
		if c.Namespace == kruise.ConfigNamespace && c.Name == kruise.ConfigName {
			whitelist = c
		}
	}
	return sidecarset.Settle(inForce, slices.Concat(objects.Of[*kruise.SidecarSet](dir), a.elsewhere), whitelist)
}

func fetchAgentSets(cmd *cobra.Command, plan *manifests.Plan) (known agentSets, err error) {
	l, err := loadConfig(cmd)
	if err != nil {
		return known, err
	}
	ctx, cancel := context.WithTimeout(cmd.Context(), admitTimeout)
	defer cancel()
	var list agentapi.RolloutList
	var states []agentapi.SidecarSetState
	c := newClient(l.Config.RunDirectory)
	reached := c.get(ctx, "/rollouts?sync=true", &list) == nil && c.get(ctx, "/sidecarsets", &states) == nil
	if !reached || !sameFile(l.Config.StaticPodPath, list.ManifestDir) {
		return known, nil
	}
	known.histories = map[string]sidecarset.History{}
	for _, state := range states {
		set := &kruise.SidecarSet{}
		if err := json.Unmarshal(state.Object, set); err != nil {
			return known, fmt.Errorf("cannot read SidecarSet %s of the agent: %w", state.Name, err)
		}
		known.inForce = append(known.inForce, set)
		if state.Source != objects.FileName || !slices.ContainsFunc(objects.Of[*kruise.SidecarSet](plan.Installed), sameName(set)) {
			known.elsewhere = append(known.elsewhere, set)
		}
		for _, r := range state.Revisions {
			known.histories[set.Name] = append(known.histories[set.Name],
				sidecarset.Revision{Name: r.Name, Number: r.Number, CustomVersion: r.CustomVersion, Set: set})
		}
	}
	return known, nil
}
