package controller

import (
	"cmp"
	"crypto/sha256"
	"fmt"
	"maps"
	"slices"
	"strings"

	batchv1 "k8s.io/api/batch/v1"
	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/apis"
	"nodelet.dev/nodelet/internal/apis/apps"
	"nodelet.dev/nodelet/internal/controller/revision"
	"nodelet.dev/nodelet/internal/controller/tags"
	"nodelet.dev/nodelet/internal/controller/workload"
	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/pod/prereq"
	"nodelet.dev/nodelet/internal/podmanager"
)

// chart holds the workloads of a manifest that has Helm hooks.
type chart struct {
	all   []*workloadPlan
	hooks []hook // sorted as Helm sorts the hooks of one event, such as pre-install
}

type hook struct {
	apis.Hook
	plan *workloadPlan
	job  *batchv1.Job // nil if the hook is not a Job; nothing waits for such a hook
}

func (p *workloadPlan) origin() string { return pod.Origin(p.object) }

func (p *workloadPlan) asHook() (h hook, isHook bool) {
	h.plan = p
	h.job, _ = p.object.(*batchv1.Job)
	h.Hook, isHook = apis.HookOf(p.object.GetAnnotations())
	return h, isHook
}

func (p *workloadPlan) isHook() bool { return apis.IsHook(p.object.GetAnnotations()) }

// isPreHookJob reports whether a workload is a Job and a pre-install or pre-upgrade hook. The other workloads of its chart may
// have to wait for such a Job.
func (p *workloadPlan) isPreHookJob() bool {
	h, _ := p.asHook()
	return h.job != nil && h.IsPre()
}

// findCharts groups the plans of the manifests that have hooks, by origin.
func findCharts(plans []*workloadPlan) map[string]*chart {
	charts := map[string]*chart{}
	for _, p := range plans {
		if h, isHook := p.asHook(); isHook {
			charts[p.origin()] = cmp.Or(charts[p.origin()], &chart{})
			charts[p.origin()].hooks = append(charts[p.origin()].hooks, h)
		}
	}
	if len(charts) == 0 {
		return nil
	}
	for _, p := range plans {
		if c := charts[p.origin()]; c != nil {
			c.all = append(c.all, p)
		}
	}
	for _, c := range charts {
		slices.SortStableFunc(c.hooks, func(a, b hook) int {
			// Among hooks of equal weight the Jobs come last, because a Job may need the hooks of other kinds.
			return cmp.Or(
				cmp.Compare(a.Weight, b.Weight), pod.CompareBool(a.job != nil, b.job != nil), cmp.Compare(a.plan.key.Name, b.plan.key.Name),
			)
		})
	}
	return charts
}

// isUpgrade reports whether a chart is being upgraded, as opposed to installed for the first time. That is the case if a hook has
// a release number, or if a workload already has a good revision.
func (w *workloads) isUpgrade(c *chart) bool {
	return slices.ContainsFunc(c.all, func(p *workloadPlan) bool {
		return apps.HookRelease(p.object) > 0 || (!p.isHook() && len(w.releaseState(p.key).Good) > 0)
	})
}

// when reports whether a hook runs before the workloads of its chart, or together with them. The answer can differ between an
// install and an upgrade: many hooks are annotated post-install,pre-upgrade, because they need the database of their chart. A
// hook that is only for upgrades is not in force before the first upgrade, so it is always treated as in an upgrade.
func (h hook) when(isUpgrade bool) (before, with bool) {
	if isUpgrade || (!h.PreInstall && !h.PostInstall) {
		return h.PreUpgrade, h.PostUpgrade && !h.PreUpgrade
	}
	return h.PreInstall, h.PostInstall && !h.PreInstall
}

// followsRollout reports whether a hook waits until the workloads of its chart have rolled out. A post-upgrade hook normally
// waits. But if the hook is also a post-install hook, it may be the chart's only migration, and the new pods may not become ready
// without that migration. Such a hook therefore starts together with the workloads, unless the chart has a pre-upgrade Job that
// can be the migration.
func (c *chart) followsRollout(h hook) bool {
	if h.job == nil || h.PreUpgrade || apps.HookRelease(h.job) == 0 {
		return false
	}
	return !h.PostInstall || slices.ContainsFunc(c.hooks, func(other hook) bool { return other.job != nil && other.PreUpgrade })
}

// pendingRollout returns the first workload of a chart that has not rolled out, if any. It skips hooks, Jobs and CronJobs. It
// also skips the workloads that the user has paused or stopped, unless their release has failed.
func (w *workloads) pendingRollout(c *chart) apps.Key {
	// A drain or a shutdown stops pods too, but their rollout continues afterwards.
	isInterrupted := func(p *corev1.Pod) bool {
		suspension := w.manager.SuspensionOf(p)
		return suspension != nil && suspension.Reason != podmanager.ReasonStopped
	}
	for _, p := range c.all {
		switch {
		case p.isHook(), apps.RunsToCompletion(p.key.Kind):
		case p.State.Rollout.ReleaseState.Failure != nil: // stopping or pausing a failed release does not repair it
			return p.key
		case p.Paused:
		case p.Status.Reason == apps.ReasonStopped && !slices.ContainsFunc(p.Pods, isInterrupted):
		case apps.RolloutPhase(p.key.Kind, &p.Status) != apps.RolloutComplete:
			return p.key
		}
	}
	return apps.Key{}
}

// predecessors returns the hooks that precede a workload or another hook, in their order.
func (c *chart) predecessors(p *workloadPlan, isUpgrade bool) []hook {
	var pre, post, afterRollout []hook
	for _, h := range c.hooks {
		switch before, with := h.when(isUpgrade); {
		case before:
			pre = append(pre, h)
		case c.followsRollout(h):
			afterRollout = append(afterRollout, h)
		case with:
			post = append(post, h)
		}
	}
	all := slices.Concat(pre, post, afterRollout)
	if i := slices.IndexFunc(all, func(h hook) bool { return h.plan == p }); i >= 0 {
		return all[:i]
	}
	return pre
}

// hooksOf returns the state of the Helm hooks in a workload's manifest, as far as the workload's decision depends on that state.
func (w *workloads) hooksOf(p *workloadPlan) (out workload.Hooks) {
	c := w.charts[p.origin()]
	if c == nil {
		return out
	}
	isUpgrade := w.isUpgrade(c)
	if h, isHook := p.asHook(); isHook && h.job != nil {
		out.IsHook, out.Restarts = true, w.restartsOf(c)
		if before, _ := h.when(isUpgrade); before {
			out.Waiting, out.Pending = w.waitingFor(p, c), w.finishingHook(c)
		} else if c.followsRollout(h) {
			out.Rollout = w.pendingRollout(c)
		}
	} else {
		out.Upgrade = w.upgradeHooksOf(c)
	}
	for _, h := range c.predecessors(p, isUpgrade) {
		if h.job == nil {
			continue
		}
		state := w.states[h.plan.key]
		if passed, failed := state.HookResult(h.job); !passed {
			out.Pending, out.HasFailed = h.plan.key, failed
			out.MayNeedWorkload = !isUpgrade && !p.isHook() && h.plan.HookIsSlow
			break
		}
	}
	return out
}

// upgradeHooksOf returns which upgrade hooks of a chart have started. Such a hook may have migrated the data of any workload.
func (w *workloads) upgradeHooksOf(c *chart) (out revision.Hooks) {
	for _, h := range c.hooks {
		if h.job == nil {
			continue
		}
		startedFor := w.states[h.plan.key].Runs[h.job.Name].Release
		out.Release = max(out.Release, startedFor, apps.HookRelease(h.job))
		if startedFor > out.StartedFor {
			out.Started, out.StartedFor = h.plan.key.String(), startedFor
		}
		if !h.PreUpgrade {
			out.PostStartedFor = max(out.PostStartedFor, startedFor)
		}
	}
	return out
}

// finishingHook returns a pre-upgrade hook that still runs for an earlier release, if any. The pre-upgrade hooks of the new
// release wait for it, so that a backup, for example, does not run during the earlier release's migration.
func (w *workloads) finishingHook(c *chart) apps.Key {
	for _, h := range c.hooks {
		if state := w.states[h.plan.key]; h.job != nil && h.PreUpgrade && state.IsFinishingHook(h.job) {
			return h.plan.key
		}
	}
	return apps.Key{}
}

// waitingFor returns a hash of the workload versions that wait for a hook, or "" if no workload waits. The result becomes
// [workload.Hooks.Waiting], so a failed hook runs again when the hash changes. The hash also covers the ConfigMap and Secret
// values that the hook reads, because an edit of those values may be the fix for the failure. A restart request for the hook
// changes the result too.
func (w *workloads) waitingFor(hook *workloadPlan, c *chart) string {
	var versions []string
	for _, p := range c.all {
		if p.WaitingVersion != "" && !p.isPreHookJob() {
			versions = append(versions, p.WaitingVersion)
		}
	}
	if len(versions) == 0 {
		return ""
	}
	values := w.valuesOf(hook.templatePod())
	return fmt.Sprintf("%.8x", sha256.Sum256(fmt.Append(nil, versions, values.ValuesHash, values.SecretsHash))) + w.states[hook.key].Restart
}

// restartsOf joins the tokens of the latest restart requests for the workloads of a chart. The result becomes
// [workload.Hooks.Restarts], so that restarting any of these workloads gives a failed hook another run.
func (w *workloads) restartsOf(c *chart) string {
	var tokens []string
	for _, p := range c.all {
		tokens = append(tokens, w.states[p.key].Restart)
	}
	return "restart " + strings.Join(tokens, "")
}

// buildsOf returns the builds that the workloads of a chart declare for their followed tags. The chart's hooks run these builds
// ([workload.Input.HookBuilds]). If two workloads follow the same tag, the build of a workload that waits for a hook wins,
// because that workload's tag was checked more recently.
func (w *workloads) buildsOf(c *chart) tags.State {
	builds := map[string]tags.Build{}
	for _, p := range c.all {
		for tag, build := range w.states[p.key].Followed.Builds {
			if _, known := builds[tag]; !known || p.WaitingVersion != "" {
				builds[tag] = build
			}
		}
	}
	return tags.State{Builds: builds}
}

// hookImagesOf returns [workload.Input.HookImages].
func (w *workloads) hookImagesOf(c *chart) map[string]pod.Inputs {
	images := map[string]pod.Inputs{}
	for _, h := range c.hooks {
		run := w.states[h.plan.key].Runs[h.plan.key.Name]
		if run.Release != apps.HookRelease(h.plan.object) || run.Result == nil {
			continue
		}
		for _, i := range w.podsOf(h.plan.key) {
			if w.ownedPods[h.plan.key][i.Key.Name].Phase != corev1.PodSucceeded {
				continue
			}
			for _, ran := range i.Report.Observed.Containers {
				if ran.ExitCode == 0 {
					_, digest, _ := strings.Cut(ran.ImageID, "@")
					images[ran.Image] = pod.Inputs{ImageID: ran.Inputs.ImageID, ImageDigest: digest}
				}
			}
		}
	}
	return images
}

// decideHookDependents decides again for each workload whose [workload.Hooks] have changed since its last decision. They change
// through the decisions on the other workloads of the same chart, for example when a hook succeeds.
func (pl *planner) decideHookDependents(in workload.Input) (out []podmanager.Effect) {
	update := func(p *workloadPlan) {
		if pl.hooksOf(p) != p.hooks {
			p.justDecided = true
			out = append(out, pl.decide(p, in)...)
		}
	}
	for _, origin := range slices.Sorted(maps.Keys(pl.charts)) {
		// The workloads depend on the hooks that precede them, and the post-upgrade hooks depend on the workloads.
		c := pl.charts[origin]
		for _, h := range c.hooks {
			update(h.plan)
		}
		for _, p := range c.all {
			update(p)
		}
		for _, h := range c.hooks {
			update(h.plan)
		}
	}
	return out
}

// hooksLast compares two workloads for the order of their decisions. Ordinary workloads come first, because a post-upgrade hook
// needs their progress. Pre-install and pre-upgrade Jobs come last, because such a hook needs the versions of all workloads and
// hooks that wait for it.
func (w *workloads) hooksLast(a, b apps.Key) int {
	rank := func(key apps.Key) int {
		switch p := w.plans[key]; {
		case w.charts == nil || p == nil || key.Kind != "Job" || !p.isHook():
			return 0
		case !p.isPreHookJob():
			return 1
		}
		return 2
	}
	return cmp.Compare(rank(a), rank(b))
}

// imagesAfterHooks returns the images of the workloads that wait for a hook whose pod has its own image. The events go to that pod.
func (m *Manager) imagesAfterHooks() map[string]prereq.PrePullOptions {
	w, images := m.workloads, map[string]prereq.PrePullOptions{}
	for _, p := range w.order {
		if p.WaitingVersion == "" {
			continue
		}
		for _, hook := range w.ownedPods[p.hooks.Pending] {
			if hook.HasBegun && hook.FinishedAt.IsZero() {
				for image, need := range prereq.NeededImages(p.templatePod()) {
					need = m.pods.Node.WithAccountSecrets(need, need.Pod)
					need.Pod = hook.Pod
					podmanager.AddPrePull(images, image, need)
				}
			}
		}
	}
	return images
}

// AwaitsHook reports whether a workload of a manifest waits for one of that manifest's hooks. It implements [release.Workloads].
func (m *Manager) AwaitsHook(origin string) bool {
	c := m.workloads.charts[origin]
	return c != nil && slices.ContainsFunc(c.all, func(p *workloadPlan) bool { return p.WaitingVersion != "" && !p.isHook() })
}

// HookIsRunning reports whether a Job has a run that has not finished. It implements [release.Workloads].
func (m *Manager) HookIsRunning(job apps.Key) bool {
	run, started := m.workloads.states[job].Runs[job.Name]
	return started && run.Result == nil
}

// HookIsWorking reports whether a Job has an unfinished run whose containers have started and have not crashed. A run whose pods
// are not known yet, after a restart of the agent, counts too. It implements [release.Workloads].
func (m *Manager) HookIsWorking(job apps.Key) bool {
	p := m.workloads.plans[job]
	if isRunning := m.HookIsRunning(job); !isRunning || p == nil {
		return isRunning
	}
	for _, owned := range m.workloads.ownedPods[job] {
		if owned.Unobserved || (owned.Working && owned.Restarts == 0) {
			return p.Status.Failed == 0
		}
	}
	return false
}

// HookHasSucceeded reports whether the last run of a Job was for the given release and has succeeded. It implements
// [release.Workloads].
func (m *Manager) HookHasSucceeded(job apps.Key, release int) bool {
	run := m.workloads.states[job].Runs[job.Name]
	return run.Result != nil && run.Result.Complete && run.Release == release
}

// WasReleased reports whether some version of a workload has been allowed to start, because no hook was pending for that version.
// It implements [release.Workloads].
func (m *Manager) WasReleased(key apps.Key) bool { return len(m.workloads.states[key].Released) > 0 }
