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
	"nodelet.dev/nodelet/internal/controller/tags"
	"nodelet.dev/nodelet/internal/controller/workload"
	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/podmanager"
)

// chart holds the workloads of a manifest that has Helm hooks.
type chart struct {
	all   []*workloadPlan
	hooks []hook // in the order in which Helm runs those of one event
}

type hook struct {
	apis.Hook
	plan *workloadPlan
	job  *batchv1.Job // nil for another kind, which nothing waits for
}

func (p *workloadPlan) origin() string { return pod.Origin(p.object) }

func (p *workloadPlan) asHook() (h hook, isHook bool) {
	h.plan = p
	h.job, _ = p.object.(*batchv1.Job)
	h.Hook, isHook = apis.HookOf(p.object.GetAnnotations())
	return h, isHook
}

func (p *workloadPlan) isHook() bool { return apis.IsHook(p.object.GetAnnotations()) }

// isPreHookJob reports whether a plan is one that the others of its chart may wait for.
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
			// At equal weights the Jobs come last, because they may need the others.
			return cmp.Or(
				cmp.Compare(a.Weight, b.Weight), pod.CompareBool(a.job != nil, b.job != nil), cmp.Compare(a.plan.key.Name, b.plan.key.Name),
			)
		})
	}
	return charts
}

// isUpgrade reports whether the hooks of a chart are those of an upgrade.
func (w *workloads) isUpgrade(c *chart) bool {
	return slices.ContainsFunc(c.all, func(p *workloadPlan) bool {
		return apps.HookRelease(p.object) > 0 || !p.isHook() && len(w.history(p.key).Good) > 0
	})
}

// when reports whether a hook runs before the workloads, or with them. A common one is post-install,pre-upgrade, because it needs
// the database of its chart. A hook that is only for upgrades is not in force before the first of them.
func (h hook) when(isUpgrade bool) (before, with bool) {
	if isUpgrade || !h.PreInstall && !h.PostInstall {
		return h.PreUpgrade, h.PostUpgrade && !h.PreUpgrade
	}
	return h.PreInstall, h.PostInstall && !h.PreInstall
}

// followsRollout reports whether a hook waits until the workloads of its chart have rolled out. A hook that is also post-install may
// be the only migration, for which the new pods wait. So it starts with the workloads, unless a pre-upgrade hook can be that migration.
func (c *chart) followsRollout(h hook) bool {
	if h.job == nil || h.PreUpgrade || apps.HookRelease(h.job) == 0 {
		return false
	}
	return !h.PostInstall || slices.ContainsFunc(c.hooks, func(other hook) bool { return other.job != nil && other.PreUpgrade })
}

// pendingRollout returns the first workload of a chart that has not rolled out, if any. It passes over Jobs, CronJobs, and the workloads
// whose rollout the user holds back.
func (w *workloads) pendingRollout(c *chart) apps.Key {
	// A drain or a shutdown stops pods too, but their rollout continues afterwards.
	isInterrupted := func(p *corev1.Pod) bool {
		suspension := w.manager.SuspensionOf(p)
		return suspension != nil && suspension.Reason != podmanager.ReasonStopped
	}
	for _, p := range c.all {
		switch {
		case p.isHook(), apps.RunsToCompletion(p.key.Kind):
		case p.State.Rollout.History.Failure != nil: // stopping or pausing a failed release does not repair it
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

// hooksOf returns what a workload's decision depends on.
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
	}
	for _, h := range c.predecessors(p, isUpgrade) {
		if h.job == nil {
			continue
		}
		state := w.states[h.plan.key]
		if passed, failure := state.HookResult(h.job); !passed {
			out.Pending, out.Failure = h.plan.key, failure
			out.MayNeedWorkload = !isUpgrade && !p.isHook() && h.plan.HookIsSlow
			break
		}
	}
	return out
}

// finishingHook returns a pre-upgrade hook that still runs for an earlier release, if any. A backup must not run beside it.
func (w *workloads) finishingHook(c *chart) apps.Key {
	for _, h := range c.hooks {
		if state := w.states[h.plan.key]; h.job != nil && h.PreUpgrade && state.IsFinishingHook(h.job) {
			return h.plan.key
		}
	}
	return apps.Key{}
}

// waitingFor returns the value of [workload.Hooks.Waiting]. It covers the hook's own values, because they may be the fix.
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
	return fmt.Sprintf("%.8x", sha256.Sum256(fmt.Append(nil, versions, values.ValuesHash, values.SecretsHash)))
}

// restartsOf returns the value of [workload.Hooks.Restarts].
func (w *workloads) restartsOf(c *chart) string {
	var tokens []string
	for _, p := range c.all {
		tokens = append(tokens, w.states[p.key].Restart)
	}
	return "restart " + strings.Join(tokens, "")
}

// buildsOf returns the value of [workload.Input.HookBuilds]. Of two followers of a tag, one that waits has been checked last.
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

// decideHookDependents repeats the decisions that a decision on another workload of the same chart has outdated.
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

// hooksLast orders the decisions on a chart. A post-upgrade hook needs the progress of the workloads, and a hook that precedes others
// needs the versions of all that wait for it.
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

// AwaitsHook implements [release.Workloads].
func (m *Manager) AwaitsHook(origin string) bool {
	c := m.workloads.charts[origin]
	return c != nil && slices.ContainsFunc(c.all, func(p *workloadPlan) bool { return p.WaitingVersion != "" && !p.isHook() })
}

// HookIsRunning implements [release.Workloads].
func (m *Manager) HookIsRunning(job apps.Key) bool {
	run, started := m.workloads.states[job].Runs[job.Name]
	return started && run.Result == nil
}

// HookHasSucceeded implements [release.Workloads].
func (m *Manager) HookHasSucceeded(job apps.Key, release int) bool {
	run := m.workloads.states[job].Runs[job.Name]
	return run.Result != nil && run.Result.Complete && run.Release == release
}

// WasReleased implements [release.Workloads].
func (m *Manager) WasReleased(key apps.Key) bool { return len(m.workloads.states[key].Released) > 0 }
