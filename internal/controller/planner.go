package controller

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"k8s.io/apimachinery/pkg/util/sets"

	"nodelet.dev/nodelet/internal/apis/apps"
	"nodelet.dev/nodelet/internal/apis/objects"
	"nodelet.dev/nodelet/internal/controller/workload"
	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/podmanager"
)

// planner generates the pods of each workload. These pods count as declared by the source that declares the workload.
type planner struct {
	*workloads
	sidecars *sidecars // SidecarSets update the same pods, so a workload's decision depends on their rollouts
	loadZone func(name string) *time.Location

	listening      ListeningFunc
	listenerChecks map[apps.Key]apps.ListenerCheck // as last requested
}

// plan reconciles the workloads whose inputs have changed, and declares their pods in their sources.
func (pl *planner) plan(now pod.Timestamp) {
	in := workload.Input{
		Node:               pl.node.Object(),
		Now:                now,
		ConfigHash:         pl.node.ConfigHash,
		LoadZone:           pl.loadZone,
		CannotSurge:        pl.manager.CannotSurge,
		HasTargetPort:      pl.hasTargetPort,
		RestartsContainers: pl.manager.RestartsContainers,
		RuntimeListed:      pl.pods.RuntimeListed,
	}
	var out []podmanager.Effect
	changedOwners := podmanager.TakeAll(&pl.changes.owners)
	outdated := pl.refreshInputs(changedOwners, in.Now)
	for _, p := range pl.order {
		p.justDecided = outdated.Has(p.key)
	}
	keys := slices.SortedFunc(maps.Keys(changedOwners.Union(outdated)), func(a, b apps.Key) int {
		return cmp.Or(pl.hooksLast(a, b), cmp.Compare(a.String(), b.String()))
	})
	if len(keys) > 0 {
		pl.progress = nil
	}
	for _, key := range keys {
		p := pl.plans[key]
		if p == nil {
			continue
		}
		var events []podmanager.Effect
		if outdated.Has(key) {
			events = pl.decide(p, in)
		}
		out = append(out, pl.pods.RequestInspections(p.PodsToRefresh, in.Now)...)
		out = append(out, events...)
	}

	out = append(out, pl.decideHookDependents(in)...)
	out = append(out, pl.watchListeners()...)

	pl.plannedAt = in.Now
	pl.wakeAt = pod.Timestamp{}
	for _, p := range pl.order {
		pl.wakeAt = pod.Earliest(pl.wakeAt, p.WakeAt)
	}
	if pl.sources.AllSynced() { // until then, any workload may still be declared
		pl.forgetUndeclared(in.Now)
		pl.forgetInstalledClaims()
	}
	// The save comes first, so that the failure of a Job is stored before its pods stop.
	pl.manager.Emit(append(out, pl.save()...)...)
	pl.stopFailedJobs(keys)
}

// refreshInputs brings the inputs of all decisions up to date, and returns the workloads whose inputs have changed. The last
// decision of every other workload is reused, unless decideHookDependents finds that the state of its Helm hooks has changed.
func (pl *planner) refreshInputs(changedOwners sets.Set[apps.Key], now pod.Timestamp) sets.Set[apps.Key] {
	outdated := podmanager.TakeAll(&pl.changes.manifests)
	pl.addCommandJobs(outdated)
	plansChanged := pl.readManifests(outdated)
	maps.Copy(outdated, podmanager.TakeAll(&pl.editedStates))
	// A workload with a dropped pod must always decide again. Its last decision may have been made before that pod existed. The
	// workload's pods then look unchanged, and reusing the decision would request the dropped pod again.
	maps.Copy(outdated, podmanager.TakeAll(&pl.changes.ownersOfDroppedPods))

	// The contents of ConfigMaps and Secrets are part of a revision.
	changedObjects := podmanager.TakeAll(&pl.changes.objects)
	for ref := range changedObjects {
		for key := range pl.pods.ByReferencedObject[ref] {
			if owner := pl.pods.Entries[key].Owner(); owner != (apps.Key{}) {
				outdated.Insert(owner)
			}
		}
	}
	all := pl.changes.take(stepPlanAllWorkloads) || pl.clockJumped(now)
	for _, p := range pl.order {
		lostHook := p.hooks != workload.Hooks{} && pl.charts[p.origin()] == nil
		// If the workload has failed with a SidecarSet that has since been edited, a new trial must begin at once. Otherwise clients
		// would still see the old failure.
		editedSet := p.State.Rollout.ReleaseState.HasEditedSet(pl.sidecars.versionsFor(p))
		if all || lostHook || editedSet || p.WakeAt.Reached(now) || changedObjects.HasAny(p.refs...) {
			outdated.Insert(p.key)
		}
	}

	changedPods, suffixesAffected := pl.refreshOwnedPods(changedOwners.Union(outdated))
	outdated.Insert(changedPods...)
	if plansChanged || suffixesAffected {
		outdated.Insert(pl.assignPodNameSuffixes()...)
	}
	return outdated
}

// readManifests applies the changed manifests to the plans, and reports whether a plan was added or removed.
func (pl *planner) readManifests(changed sets.Set[apps.Key]) (plansChanged bool) {
	for key := range changed {
		object, source := pl.manifestOf(key)
		if p := pl.plans[key]; p != nil && p.source != source { // deleted, or moved to another source
			pl.sources.ReplacePods(p.source, p.Pods, nil)
			delete(pl.plans, key)
			delete(pl.ownedPods, key)
			plansChanged = true
		}
		if source == nil {
			continue
		}
		if pl.plans[key] == nil {
			pl.plans[key] = &workloadPlan{key: key, source: source}
			plansChanged = true
		}
		p := pl.plans[key]
		p.object, p.isCommand = object, pl.isCommandJob(key)
		p.refs = objects.ReferencesOf(p.templatePod())
	}
	if plansChanged {
		pl.order = slices.SortedFunc(maps.Values(pl.plans), func(a, b *workloadPlan) int {
			return cmp.Or(cmp.Compare(a.source.Source, b.source.Source), cmp.Compare(a.key.Kind, b.key.Kind),
				pod.CompareKeys(a.key.NamespacedName, b.key.NamespacedName))
		})
	}
	if len(changed) > 0 {
		pl.charts = findCharts(pl.order)
	}
	return plansChanged
}

// refreshOwnedPods reads the pods of some workloads again. It returns the workloads whose pods have changed, and reports whether
// those changes may affect the suffixes of pod names.
func (pl *planner) refreshOwnedPods(keys sets.Set[apps.Key]) (changed []apps.Key, suffixesAffected bool) {
	for key := range keys {
		if pl.plans[key] == nil {
			continue
		}
		before := pl.ownedPods[key]
		after := pl.currentOwnedPods(key)
		if workload.SamePods(before, after) {
			continue
		}
		pl.ownedPods[key] = after
		changed = append(changed, key)
		firstOrLastPod := len(before) == 0 || len(after) == 0
		if firstOrLastPod || workload.SuffixOf(key, before) != workload.SuffixOf(key, after) {
			suffixesAffected = true
		}
	}
	return changed, suffixesAffected
}

// assignPodNameSuffixes keeps the pod names of all workloads distinct, and returns the workloads with a new suffix.
func (pl *planner) assignPodNameSuffixes() (changed []apps.Key) {
	for key, suffix := range workload.PodNameSuffixes(slices.Collect(maps.Keys(pl.plans)), pl.ownedPods) {
		if p := pl.plans[key]; p.podNameSuffix != suffix {
			p.podNameSuffix = suffix
			changed = append(changed, key)
		}
	}
	return changed
}

// decide recomputes a workload's decision and returns its events.
func (pl *planner) decide(p *workloadPlan, in workload.Input) (out []podmanager.Effect) {
	in.Workload = p.object
	in.OwnedPods = pl.ownedPods[p.key]
	in.PodNameSuffix = p.podNameSuffix
	in.State = pl.states[p.key]
	in.StatePersisted = !pl.stored.failed
	in.RunsAsOrphan = pl.pods.RunsAsOrphan
	in.Values = pl.valuesOf(p.templatePod())
	in.Neighbours = pl.neighbours
	in.SetVersion = pl.sidecars.versionsFor(p)
	in.OtherWriter = pl.otherWriterOfRelease(p)
	in.ClaimContent = pl.takeClaimContent(p.key)
	in.RestoredClaim = pl.restoredClaimOf(p)
	in.Hooks = pl.hooksOf(p)
	p.hooks = in.Hooks
	in.HasUpgradeHooks = p.source.HookedOrigins[p.origin()]
	switch c := pl.charts[p.origin()]; {
	case in.Hooks.IsHook:
		in.HookBuilds = pl.buildsOf(c)
	case c != nil && in.HasUpgradeHooks && !apps.RunsToCompletion(p.key.Kind): // the workload keeps its builds
		in.HookBuilds, in.HookImages = pl.buildsOf(c), pl.hookImagesOf(c)
	}
	decision := workload.Decide(in)
	hasChanged := !sameReleaseState(decision.State.Rollout.ReleaseState, in.State.Rollout.ReleaseState)
	hasChanged = hasChanged || !maps.Equal(decision.State.Kept.Builds, in.State.Kept.Builds)
	if hasChanged || decision.Paused != p.Paused || decision.State.FollowsTags != in.State.FollowsTags {
		maps.Copy(pl.changes.toDirect, pl.pods.ByOwner[p.key])
		maps.Copy(pl.changes.toRollOut, pl.pods.ByOwner[p.key])
		pl.changes.schedule(stepRollOutIfSidecarSets)
		pl.manager.RequestAdmission()
		if decision.Evidence.Exists() {
			out = append(out, ReadFailureLog{Owner: p.key, Evidence: decision.Evidence})
		}
	}

	if in.Hooks.IsHook {
		pl.changes.schedule(stepRollOut) // for imagesAfterHooks
	}
	if decision.ClaimTask != p.ClaimTask {
		pl.manager.RequestAdmission()
	}

	pl.sources.ReplacePods(p.source, p.Pods, decision.Pods)
	p.Decision = decision
	pl.storeState(p.key, decision.State)
	if p.isCommand && len(decision.Pods) == 0 {
		pl.forget(p.key)
	}
	for _, e := range decision.Events {
		out = append(out, workloadEvent(p.object, e.Type, e.Reason, e.Message))
	}
	return out
}

// currentProgress returns the progress as of the last plan.
func (pl *planner) currentProgress() []workload.Progress {
	justDecided := slices.ContainsFunc(pl.order, func(p *workloadPlan) bool { return p.justDecided })
	if pl.progress != nil && !justDecided {
		return pl.progress
	}
	pl.progress = make([]workload.Progress, 0, len(pl.order)) // other goroutines may read the old slice
	for _, p := range pl.order {
		if p.isCommand {
			continue
		}
		ownedPods := pl.ownedPods[p.key]
		if p.justDecided { // the decision has changed its pods since
			ownedPods = pl.currentOwnedPods(p.key)
		}
		pl.progress = append(pl.progress, workload.Progress{
			Key: p.key, Source: p.source.Source, Object: p.object, Status: p.Status, State: p.State, OwnedPods: ownedPods,
			HookMayNeedWorkload: p.HookMayNeedWorkload, AwaitsListeners: p.ListenerCheck == apps.AwaitListeners, IsStalled: p.IsStalled,
		})
	}
	return pl.progress
}
