package release

import (
	"slices"

	"nodelet.dev/nodelet/internal/apis"
	"nodelet.dev/nodelet/internal/apis/apps"
	"nodelet.dev/nodelet/internal/apis/objects"
)

// Helm's rules protect the install hooks only once the first install has succeeded. Until then, a manifest may correct them. This
// file decides how far the first install has come.

// isInstalling reports whether the first install of an application has yet to succeed.
func (s *Stage) isInstalling(app *Application, installed []objects.Object) bool {
	isPending := func(o objects.Object) bool { return s.isPending(app, o) }
	return app.PartlyInstalled || app.awaitsInstall() || slices.ContainsFunc(installed, isPending)
}

// awaitsInstall reports whether the workloads still wait for the pre-install hooks.
func (a *Application) awaitsInstall() bool {
	wasUpgraded := a.HookRelease > 0 || a.Returned
	nothingHasPassed := len(a.Versions) > 0 && len(a.Passed) == 0
	return nothingHasPassed && !wasUpgraded
}

// isPending reports whether an object is a Job or a Pod of the first install that has not succeeded.
func (s *Stage) isPending(app *Application, o objects.Object) bool {
	belongsToInstall := isInstallTask(o) || (app.awaitsInstall() && apis.RunsAtUpgrades(apis.KindOf(o), o.GetAnnotations()))
	if !belongsToInstall {
		return false
	}
	isDone := slices.Contains(s.barePodHooks, o) || s.workloads.HookHasSucceeded(jobRefOf(o), 0)
	return !isDone
}

// isInstallTask reports whether an object is a Job or a Pod that runs only at the first install.
func isInstallTask(o objects.Object) bool {
	return apis.IsInstallHook(o.GetAnnotations()) && apis.IsTask(apis.KindOf(o))
}

// repeatedHooks returns the new install Jobs and Pods of a new file whose workloads have run before. That happens if the next version
// of a file arrives under another name before the old file is removed, or if the agent has restarted while the file was missing.
func (s *Stage) repeatedHooks(d *delivery, origin string) (repeated []objects.Object) {
	hasRunBefore := s.duplicatesReleasedWorkload(d, origin) || s.hasReleasedWorkload(d.manifests[origin])
	if !hasRunBefore {
		return nil
	}
	for _, o := range d.manifests[origin] {
		isKnown := d.installedByRef[objects.RefOf(o)] != nil || s.apps[origin].latestReleaseHas(o)
		if isInstallTask(o) && !isKnown {
			repeated = append(repeated, o)
		}
	}
	return repeated
}

// duplicatesReleasedWorkload reports whether the source has left a released workload out of a manifest, because another file still
// defines that workload.
func (s *Stage) duplicatesReleasedWorkload(d *delivery, origin string) bool {
	return slices.ContainsFunc(d.set.Problems, func(p objects.Problem) bool {
		isDuplicate := p.Origin == origin && p.Reason == objects.ReasonDuplicate
		return isDuplicate && !apis.IsTask(p.Kind) && s.workloads.WasReleased(apps.Key{Kind: p.Kind, NamespacedName: p.Object})
	})
}
