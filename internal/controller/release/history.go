package release

import (
	"cmp"
	"maps"
	"slices"

	"nodelet.dev/nodelet/internal/apis/apps"
	"nodelet.dev/nodelet/internal/apis/objects"
	"nodelet.dev/nodelet/internal/host/printable"
	"nodelet.dev/nodelet/internal/pod"
)

// Observe records the outcome of each application's latest release, and the post-upgrade hooks that have succeeded. An origin without
// an outcome has nothing left to roll out.
func (s *Stage) Observe(outcomes map[string]apps.Outcome) {
	for origin, app := range s.apps {
		outcome := cmp.Or(outcomes[origin], apps.Outcome{Result: apps.RolloutComplete})
		isDelivered := s.hasSynced(app.Source) && !app.isRemoved()
		if isDelivered && app.observe(outcome) {
			s.unsaved.Insert(origin)
		}
		if app.observeHooks(s.workloads) {
			s.unsaved.Insert(origin)
		}
	}
}

// SurvivingSecrets returns the sorted Secrets that have survived the removal of their applications.
func (s *Stage) SurvivingSecrets() []apps.Key { return refsOf(s.survivors()) }

// Histories returns the history of each application, sorted by origin.
func (s *Stage) Histories() (out []apps.History) {
	inForce := map[string][]objects.Object{} // by origin
	for _, src := range s.sources {
		for _, o := range contents(&src.inForce) {
			inForce[pod.Origin(o)] = append(inForce[pod.Origin(o)], o)
		}
	}
	for _, origin := range slices.Sorted(maps.Keys(s.apps)) {
		app := s.apps[origin]
		kept := slices.Concat(app.Kept, refsOf(s.unownedFrom(origin)))
		out = append(out, apps.History{
			Name: apps.ApplicationOf(origin), Origin: origin, RemovedAt: app.RemovedAt, Releases: withPlainNamespaces(app.Releases),
			Kept: printable.Strings(kept), IgnoredHooks: printable.Strings(app.ignored), Install: s.describeInstall(app, inForce[origin]),
		})
	}
	return out
}

// describeInstall returns how far the first install of an application has come. inForce has the application's objects in force.
func (s *Stage) describeInstall(app *Application, inForce []objects.Object) apps.Install {
	var pending []objects.Object
	for _, o := range inForce {
		if !apps.IsSkippedHook(o) && s.isPending(app, o) {
			pending = append(pending, asDeclared(o))
		}
	}
	install := apps.Install{IsInstalling: s.isInstalling(app, pending), PendingHooks: printable.Strings(refsOf(pending))}
	if install.IsInstalling && len(inForce) > 0 && s.hasSynced(app.Source) {
		wholeSource := contents(&s.sources[app.Source].inForce)
		install.UnusedHooks = printable.Strings(s.unusedHooks(inForce, wholeSource))
	}
	return install
}
