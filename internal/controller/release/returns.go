package release

import (
	"slices"

	batchv1 "k8s.io/api/batch/v1"
	"k8s.io/apimachinery/pkg/util/sets"

	"nodelet.dev/nodelet/internal/apis"
	"nodelet.dev/nodelet/internal/apis/apps"
	"nodelet.dev/nodelet/internal/apis/objects"
	"nodelet.dev/nodelet/internal/pod"
)

// A release that changes versions is an install, an upgrade or a return. It is a return if all its versions have passed their
// hooks, and if it does not go forward to newer versions. Like helm rollback, a return runs no hook: an old migration may refuse
// the newer schema, and a backup would overwrite the good backup. The exception is a post-upgrade hook that has never succeeded for
// these versions.

// Upgrade is an install or an upgrade to which a later release may return.
type Upgrade struct {
	// Versions has the versions and builds of the release.
	Versions []string `json:"versions"`
	// Unfinished names the post-upgrade hooks that were due and have not succeeded.
	Unfinished []string `json:"unfinished,omitempty"`
	// Release is the number of the release for which those hooks run.
	Release int `json:"release,omitempty"`
}

// upgradeHook is a Job or a Pod that runs at upgrades. Its name is the key of the Job that runs it.
type upgradeHook struct {
	name   string
	isPost bool
}

func upgradeHooksOf(manifest []objects.Object) (hooks []upgradeHook) {
	for _, o := range manifest {
		_, isJob := o.(*batchv1.Job)
		if hook, _ := apis.HookOf(o.GetAnnotations()); hook.AtUpgrade() && (isJob || isPodHook(o)) {
			hooks = append(hooks, upgradeHook{name: jobRefOf(o).String(), isPost: !hook.PreUpgrade})
		}
	}
	return hooks
}

func jobRefOf(hook objects.Object) objects.Ref {
	return objects.Ref{Kind: "Job", NamespacedName: pod.KeyOf(hook)}
}

// chooseHooks decides whether the latest release is an upgrade, a return or part of the install, and so which hooks run. before
// has the versions of the previous release, and workloads has the versions of the latest release without the versions of its hooks.
func (a *Application) chooseHooks(before, workloads []string, wasReleased bool) {
	after := a.versionsAndBuilds()
	newestReplaced, newestGained := a.newestOf(before, after), a.newestOf(after, before)
	isInstalled := wasReleased || len(a.Passed) > 0
	goesForward := newestReplaced >= 0 && newestGained > newestReplaced
	onlyShrinksInstall := a.HookRelease == 0 && !a.Returned && newestGained < 0
	a.HookRelease, a.Returned, a.StillDue = 0, false, nil
	switch {
	case isInstalled && (!a.hasPassed() || goesForward): // an upgrade
		if sets.New(a.Passed...).HasAll(workloads...) {
			// The workloads have passed before, so the release goes forward again, or goes back with a down migration. The data may
			// suit none of the versions in between until the hooks have run, so the workloads must wait for the hooks again.
			isUnchanged := func(v string) bool { return slices.Contains(before, v) && slices.Contains(after, v) }
			a.forgetPassed(before, after, len(a.Passed), isUnchanged)
		}
		a.HookRelease, a.latest().RanHooks = a.latest().Number, len(a.hooks) > 0
		a.recordUpgrade(before, after)
	case isInstalled && !onlyShrinksInstall: // a return
		a.Returned = true
		// The versions that the return takes back need their hooks again, whatever is released in between.
		isCurrent := func(v string) bool { return slices.Contains(after, v) }
		a.forgetPassed(before, after, newestReplaced, isCurrent)
		a.recordReturn(before, after)
	default: // the install
		a.recordUpgrade(before, after)
	}
}

// newestOf returns the highest position in Passed of a version that is in versions, but not in others. It returns -1 if there is no
// such version, and len(Passed) if such a version has not passed.
func (a *Application) newestOf(versions, others []string) int {
	newest := -1
	for v := range sets.New(versions...).Delete(others...) {
		i := slices.Index(a.Passed, v)
		if i < 0 {
			return len(a.Passed)
		}
		newest = max(newest, i)
	}
	return newest
}

// forgetPassed removes a range of versions from Passed, except the versions for which stays is true. The range begins at the oldest
// version that the release brings back, and ends at the position last.
func (a *Application) forgetPassed(before, after []string, last int, stays func(version string) bool) {
	first := slices.IndexFunc(a.Passed, func(v string) bool { return slices.Contains(after, v) && !slices.Contains(before, v) })
	var kept []string
	for i, v := range a.Passed {
		if first < 0 || i < first || i > last || stays(v) {
			kept = append(kept, v)
		}
	}
	a.Passed = kept
}

// recordUpgrade adds the latest release to Upgrades. At an install, no post-upgrade hook is due.
func (a *Application) recordUpgrade(before, after []string) {
	upgrade := Upgrade{Versions: after, Release: a.HookRelease}
	for _, hook := range a.hooks {
		if hook.isPost && a.HookRelease > 0 {
			upgrade.Unfinished = append(upgrade.Unfinished, hook.name)
		}
	}
	if len(a.Upgrades) == 0 {
		if len(upgrade.Unfinished) == 0 {
			return
		}
		a.Upgrades = []Upgrade{{Versions: before}}
	}
	a.Upgrades = appendBounded(a.Upgrades, upgrade)
}

// recordReturn selects the post-upgrade hooks that are still due, and names the other hooks in the history as skipped.
func (a *Application) recordReturn(before, after []string) {
	if upgrade := a.upgradeTo(after); upgrade != nil {
		a.StillDue = slices.Clone(upgrade.Unfinished)
		// A new number gives a failed hook another run. A release that only removes something must not repeat a running hook.
		if upgrade != a.upgradeTo(before) {
			upgrade.Release = a.latest().Number
		}
	}
	var skipped []string
	for _, hook := range a.hooks {
		if a.releaseFor(hook.name) == 0 {
			skipped = append(skipped, hook.name)
		}
	}
	slices.Sort(skipped)
	a.latest().SkippedHooks = limited(skipped)
}

// upgradeTo returns the latest upgrade to exactly these versions. If there is no such upgrade, it returns the latest upgrade that
// includes these versions, because removing a failing workload does not take back the rest of its release.
func (a *Application) upgradeTo(versions []string) (including *Upgrade) {
	for i, upgrade := range slices.Backward(a.Upgrades) {
		if slices.Equal(upgrade.Versions, versions) {
			return &a.Upgrades[i]
		}
		if including == nil && sets.New(upgrade.Versions...).HasAll(versions...) {
			including = &a.Upgrades[i]
		}
	}
	return including
}

// releaseFor returns the number of the release for which an upgrade hook must run, or 0.
func (a *Application) releaseFor(hook string) int {
	if !a.Returned {
		return a.HookRelease
	}
	if upgrade := a.upgradeTo(a.versionsAndBuilds()); upgrade != nil && slices.Contains(a.StillDue, hook) {
		return upgrade.Release
	}
	return 0
}

// observeHooks removes the hooks that have succeeded from the Unfinished lists of Upgrades, and reports whether it has removed any.
func (a *Application) observeHooks(w Workloads) (changed bool) {
	for i := range a.Upgrades {
		upgrade := &a.Upgrades[i]
		count := len(upgrade.Unfinished)
		upgrade.Unfinished = slices.DeleteFunc(upgrade.Unfinished, func(hook string) bool {
			return w.HookHasSucceeded(apps.ParseKey(hook), upgrade.Release)
		})
		changed = changed || len(upgrade.Unfinished) < count
	}
	return changed
}
