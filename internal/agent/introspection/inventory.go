package introspection

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"k8s.io/apimachinery/pkg/util/sets"

	"nodelet.dev/nodelet/internal/apis/agentapi"
	"nodelet.dev/nodelet/internal/apis/apps"
	"nodelet.dev/nodelet/internal/apis/objects"
)

// delivery is the last set of a local source that has passed the release stage.
type delivery struct {
	commit string
	// rejected has the origins with an error in their content.
	rejected []string
}

// SetDelivery publishes a set whose releases have been published. In that order, a commit is never reported with the outcomes of the
// commit before it. Only the sync loop calls it.
func (v *View) SetDelivery(set *objects.Set) {
	d := delivery{commit: set.Commit}
	for _, p := range set.Problems {
		if v.isAboutContent(&p) {
			d.rejected = append(d.rejected, p.Origin)
		}
	}
	all := maps.Clone(*v.deliveries.Load())
	all[set.Source] = d
	v.deliveries.Store(&all)
}

// isAboutContent reports whether a problem is an error in a manifest, and not in reaching the manifest directory or the URL.
func (v *View) isAboutContent(p *objects.Problem) bool {
	isAboutDirectory := p.Origin == v.StartupConfig.StaticPodPath && p.Reason == objects.ReasonUnreadable
	return !p.IsInformational() && !isAboutDirectory &&
		!slices.Contains([]string{objects.ReasonMissing, objects.ReasonNoEvents, objects.ReasonUnreachable}, p.Reason)
}

// gitState returns nil unless a repository is delivered into a source.
func (v *View) gitState(s *Source, d delivery) *agentapi.GitState {
	settings := v.Current.Load().Git
	if s.Git == nil || settings.URL == "" {
		return nil
	}
	fetched := s.Git.Status().FetchedAt.Truncate(time.Second)
	return &agentapi.GitState{URL: settings.URL, Ref: cmp.Or(settings.Ref, "HEAD"), Commit: d.commit, Fetched: fetched}
}

// awaitsFirstFetch reports whether git has not answered since the agent started, which may last until the next release window.
func (v *View) awaitsFirstFetch(s *Source) bool {
	state := v.gitState(s, delivery{})
	return state != nil && state.Fetched.IsZero()
}

// Inventory returns what the machine runs, sorted by origin. It calls neither the runtime nor the sync loop.
func (v *View) Inventory() agentapi.Inventory {
	inventory, rejected := agentapi.Inventory{Version: v.Version}, sets.New[string]()
	deliveries := *v.deliveries.Load() // before the releases; see SetDelivery
	for i := range v.Sources {
		d := deliveries[v.Sources[i].Name]
		inventory.Git = cmp.Or(inventory.Git, v.gitState(&v.Sources[i], d))
		rejected.Insert(d.rejected...)
	}
	releases := maps.Clone(*v.releases.Load())
	for _, origin := range *v.removedOrigins.Load() {
		delete(releases, origin)
	}
	for _, origin := range sets.List(rejected.Union(sets.KeySet(releases))) {
		latest := latestOf(releases[origin])
		inventory.Applications = append(inventory.Applications, agentapi.ApplicationState{
			Name: apps.ApplicationOf(origin), Release: latest.Number, Time: latest.Time, Provenance: latest.Provenance,
			Outcome: latest.Result, Rejected: rejected.Has(origin),
		})
	}
	return inventory
}

// latestOf returns the zero value if there is no release.
func latestOf(releases []apps.Release) apps.Release {
	if len(releases) == 0 {
		return apps.Release{}
	}
	return releases[len(releases)-1]
}
