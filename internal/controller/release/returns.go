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

// A release that changes versions is an install, an upgrade or a return. It is a return if all its versions have passed their hooks,
// and it does not go forward to newer versions. Like helm rollback, a return runs no hook: an old migration may refuse the newer
// schema, and a backup would overwrite the good backup. The exception is a post-upgrade hook that these versions still lack.

// Upgrade is an install or an upgrade to which a later release may return.
type Upgrade struct {
	// Versions has the versions and builds of the release.
	Versions []string `json:"versions"`
	// Unfinished names the post-upgrade hooks that were due and have not succeeded. They run for the release with this number.
	Unfinished []string `json:"unfinished,omitempty"`
	Release    int      `json:"release,omitempty"`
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

// chooseHooks decides which hooks run for the latest release. before has the versions of the previous release, and workloads the
// new versions without the hooks' versions.
func (a *Application) chooseHooks(before, workloads []string, wasReleased bool) {
	after := a.versionsAndBuilds()
	replaced, gained := a.newestOf(before, after), a.newestOf(after, before)
	isInstalled, goesForward := wasReleased || len(a.Passed) > 0, replaced >= 0 && gained > replaced
	stillInstalls := a.HookRelease == 0 && !a.Returned && gained < 0 // the release only removes something from the install
	a.HookRelease, a.Returned, a.StillDue = 0, false, nil
	switch {
	case isInstalled && (!a.hasPassed() || goesForward):
		if sets.New(a.Passed...).HasAll(workloads...) {
			// Forward again, or back with a down migration: the data may suit none of these versions until the hooks have run.
			a.forgetPassed(before, after, len(a.Passed), func(v string) bool { return slices.Contains(before, v) && slices.Contains(after, v) })
		}
		a.HookRelease = a.latest().Number
		a.recordUpgrade(before, after)
	case isInstalled && !stillInstalls:
		a.Returned = true
		// The versions that are taken back need their hooks again, whatever is released in between.
		a.forgetPassed(before, after, replaced, func(v string) bool { return slices.Contains(after, v) })
		a.recordReturn(before, after)
	default:
		a.recordUpgrade(before, after)
	}
}

// newestOf returns the last position in Passed of the versions that others lacks, or -1. A version that has not passed is the newest.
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

// forgetPassed removes versions from Passed, except those that stay. It begins at the oldest version that the release brings back, and
// ends at the position last.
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
	a.Upgrades = append(a.Upgrades[max(0, len(a.Upgrades)+1-releasesMax):], upgrade)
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

// upgradeTo returns the latest upgrade to exactly these versions. If there is none, it returns the latest upgrade that includes them,
// because removing a failing workload does not take its release back.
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

// observeHooks removes the hooks that have succeeded from Upgrades, and reports whether there were any.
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
