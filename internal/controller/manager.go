package controller

import (
	"slices"
	"time"

	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/controller/sidecarset"
	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/podmanager"
)

// Manager passes each event through the controllers and a pod manager. It belongs to one goroutine.
type Manager struct {
	// Each component uses only the components that are listed before it. The pod manager also calls them back; see callbacks.
	pods      *podmanager.Manager
	changes   *changes   // what has changed, and the steps that are due
	workloads *workloads // the state of Deployments, Jobs and the other workloads
	sidecars  *sidecars  // SidecarSet revisions and rollouts
	director  *director  // computes the directives of all pods
	planner   *planner   // decides the pods of the workloads
	// whitelist is the ConfigMap that lists the pod annotations that SidecarSets may patch, as the sources last delivered it.
	whitelist *corev1.ConfigMap

	// These belong to the current event.
	now              pod.Timestamp
	sidecarDecisions map[string]sidecarset.Decision // by SidecarSet, if the event ran a rollout step
}

// New returns the controllers of a pod manager. From then on, the pod manager must get its events only through the Manager.
// loadZone returns the time zone of a CronJob. listening may be nil if there are no Services.
func New(pods *podmanager.Manager, loadZone func(name string) *time.Location, listening ListeningFunc) *Manager {
	m := &Manager{pods: pods, changes: newChanges()}
	m.workloads = newWorkloads(pods, m.changes)
	m.sidecars = newSidecars(pods, m.changes, m.workloads)
	m.planner = &planner{workloads: m.workloads, sidecars: m.sidecars, loadZone: loadZone, listening: listening}
	m.director = &director{podView: newPodView(pods, m.changes), workloads: m.workloads, sidecars: m.sidecars}
	pods.Register(callbacks{m.changes, m.workloads, m.sidecars, m.director})
	return m
}

// Handle applies an event and returns the effects to carry out, in order. If an effect has a result event, the caller
// must pass that result before any other event.
func (m *Manager) Handle(now pod.Timestamp, e podmanager.Event) []podmanager.Effect {
	m.now, m.sidecarDecisions = now, nil

	// Step 1: apply the event. What it changes decides which of the later steps are due.
	m.apply(e)

	// Step 2: decide the desired pods, their sidecars and their directives.
	m.decide(e)

	// Step 3: assign the node's resources. New pods wait for the save of new SidecarSet revisions, which decides whether they
	// can get sidecars.
	save := m.sidecars.save()
	awaitsSave := m.sidecars.stored.isSaving()
	m.pods.Admit(awaitsSave)
	m.workloads.requestClaimTasks()

	// Step 4: publish the status, but not before admission has run.
	m.schedulePublish(e)
	if !awaitsSave && m.changes.take(stepPublish) {
		m.pods.Emit(Publish{Status: m.status()})
	}

	// Step 5: decide whether the next Tick must advance the rollouts.
	m.scheduleRollout()

	effects := m.pods.TakeEffects()
	if save != nil { // it comes first, because the other effects may use its revisions
		return slices.Insert(effects, 0, podmanager.Effect(*save))
	}
	return effects
}

// apply passes an event to the pod manager, and to the controllers that it concerns.
func (m *Manager) apply(e podmanager.Event) {
	switch e := e.(type) {
	case StateRecovered:
		m.recover(e) // first, because the stored pods refer to the stored revisions
		m.pods.Apply(m.now, e)
	case podmanager.SourceUpdated:
		m.applySnapshot(e)
	case podmanager.RuntimePodsListed:
		m.pods.Apply(m.now, e)
		// The workloads must decide again before any pod is adopted or started. The tasks of claims have waited for the listing.
		if (m.pods.Pods.HasOrphans() && len(m.workloads.states) > 0) || len(m.workloads.copies) > 0 {
			m.changes.schedule(stepPlan | stepPlanAllWorkloads)
		}
		if m.pods.Pods.HasOrphans() && slices.ContainsFunc(m.pods.Sources.Sorted(), declaresSidecarSets) {
			m.syncSidecarSets() // an orphan may show that a rejected set was active before the state file was lost
		}
	case podmanager.WorkerFinished:
		m.pods.Apply(m.now, e)
		m.sidecars.forget(e.UID)
	case event:
		m.pods.Apply(m.now, e) // which only notes the time
		e.handle(m)
	default:
		m.pods.Apply(m.now, e)
	}
}

func declaresSidecarSets(s *podmanager.Snapshot) bool { return len(s.SidecarSets) > 0 }

// decide takes all decisions on workloads and their sidecars that are due. Workloads come first, because maxUnavailable may no
// longer allow an update that a rollout step would apply.
func (m *Manager) decide(e podmanager.Event) {
	tick, isTick := e.(podmanager.Tick)
	m.workloads.checkCopies(m.now)
	if m.changes.take(stepPlan) || (isTick && m.workloads.needsPlan(m.now, m.changes.isDue(stepRollOut))) {
		m.changes.schedule(stepPublish)
		m.planner.plan(m.now)
		m.pods.RequestSync()
	}
	m.pods.Reconcile()
	if isTick && (m.changes.isDue(stepRollOut) || m.sidecars.wakeAt.Reached(m.now)) {
		m.rollOut(tick.DiskErr)
	}
	m.updateDirectives()
}

// scheduleRollout schedules a rollout step if a change has asked for one, and if there is a postponed update or a SidecarSet that
// needs the step. A node without either is spared the work.
func (m *Manager) scheduleRollout() {
	forPostponed := m.changes.take(stepRollOutIfPostponed) && m.pods.Pods.HasPostponedUpdate()
	forSidecarSets := m.changes.take(stepRollOutIfSidecarSets) && len(m.sidecars.histories) > 0
	if forPostponed || forSidecarSets {
		m.changes.schedule(stepRollOut)
	}
}

// WakeAt returns the deadline for the next Tick.
func (m *Manager) WakeAt() pod.Timestamp {
	if m.changes.isDue(stepRollOut) {
		return m.now
	}
	workloads := pod.Earliest(m.workloads.wakeAt, m.workloads.copiesWakeAt())
	return pod.Earliest(m.pods.WakeAt(), pod.Earliest(m.sidecars.wakeAt, workloads))
}

// callbacks implements [podmanager.Controllers], through which the pod manager calls the controllers.
type callbacks struct {
	*changes
	*workloads
	*sidecars
	*director
}
