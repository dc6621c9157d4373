package podmanager

import (
	"slices"
	"time"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"

	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/podmanager/admission"
	"nodelet.dev/nodelet/internal/podmanager/sidecarset"
)

// Settings do not change while the agent runs.
type Settings struct {
	NodeName string
	// Sources are the names of all sources of pods.
	Sources []string
	// NewUID returns a UID for a pod whose manifest has none.
	NewUID func() types.UID
	// SecurityChecker checks pods against Config.Security.
	SecurityChecker *admission.SecurityChecker
	// ConfigHash reads the latest ConfigMaps and Secrets.
	ConfigHash pod.ConfigHashFunc
	// CheckObjects, if set, returns an error if a ConfigMap, Secret or claim that a pod needs to start is missing.
	CheckObjects func(*corev1.Pod) error
	// AccountSecrets, if set, returns the pull secrets that a pod inherits from its ServiceAccount.
	AccountSecrets func(*corev1.Pod) []pod.ObjectKey
}

// Config holds the node's capacity and its policies for pods.
type Config struct {
	Labels      map[string]string
	Allocatable corev1.ResourceList
	MaxPods     int
	// RuntimeClasses maps each class of the node to its overhead.
	RuntimeClasses map[string]corev1.ResourceList
	// NamespaceLabels override those of Namespace manifests.
	NamespaceLabels sidecarset.Namespaces
	Security        admission.Policy
}

// Manager decides which pods the node runs. It calls its components in order and collects the effects that they
// return. It belongs to one goroutine.
type Manager struct {
	// A component depends only on those above it.
	node          *node          // the node's capacity and policies
	sources       *sources       // declared objects
	pods          *podTable      // desired, running and orphaned pods
	suspensions   *suspensions   // stops, evictions, drains and shutdowns
	sidecars      *sidecars      // SidecarSet revisions, injection and rollouts
	queue         *queue         // admission, preemption and resizes
	workloads     *workloads     // Deployments, Jobs and the other workloads
	updatePlanner *updatePlanner // plans and checks the updates of running pods
	problems      problems

	now       pod.Timestamp // time of the current event
	effects   []Effect      // effects of the current event
	pending   pendingSteps
	lastCheck pod.Timestamp // time of the last periodic check
}

// pendingSteps marks the steps that must run again.
type pendingSteps struct {
	admission, resizes, save, publish bool // before Handle returns
	rollout                           bool // on the next Tick
}

// New returns the Manager of a node. Its first events must be ConfigChanged and StateRecovered.
func New(settings Settings) *Manager {
	m := &Manager{node: &node{Settings: settings}, sources: newSources(settings.Sources), pods: newPodTable(), problems: problems{}}
	m.suspensions = newSuspensions(m.pods)
	m.sidecars = newSidecars(m.node, m.sources, m.pods)
	m.queue = newQueue(m.node, m.sources, m.pods, m.suspensions, m.sidecars)
	m.workloads = newWorkloads(m.node, m.sources, m.pods, m.suspensions)
	m.updatePlanner = &updatePlanner{m.node, m.sources, m.pods, m.sidecars, m.queue, m.workloads}
	return m
}

// Handle applies an event and returns the effects to carry out, in order. If an effect has a result event, the caller
// must pass that result before any other event.
func (m *Manager) Handle(now pod.Timestamp, e Event) []Effect {
	m.now = now
	e.apply(m)
	effects, advanced := m.suspensions.advance(now)
	m.emit(effects...)
	m.pending.admission = m.pending.admission || advanced
	if m.pending.save || m.sidecars.saveErr == nil { // a failed save waits for the periodic check
		m.pending.save = false
		if save := m.sidecars.save(); save != nil { // first, because other effects may use the new revisions
			m.effects = slices.Insert(m.effects, 0, Effect(*save))
		}
	}
	if m.pending.admission && m.sidecars.saving == nil { // otherwise SidecarSetsSaved triggers it
		m.admit()
	}
	if m.pending.resizes {
		m.admitResizes()
	}
	m.publish(e)
	out := m.effects
	m.effects = nil
	return out
}

// checkPeriod is the interval of the periodic check, which repeats decisions without a triggering event.
const checkPeriod = 10 * time.Second

// WakeAt returns the deadline for the next Tick.
func (m *Manager) WakeAt() pod.Timestamp {
	if m.pending.rollout {
		return m.now
	}
	return pod.Earliest(pod.Earliest(m.lastCheck.Add(checkPeriod), m.suspensions.nextDeadline()),
		pod.Earliest(m.sidecars.wakeAt, m.workloads.wakeAt))
}

func (e Tick) apply(m *Manager) {
	if m.workloads.needsPlan(m.now, m.pending.rollout) {
		m.syncDesiredPods()
	}
	if m.pending.rollout || m.sidecars.wakeAt.Reached(m.now) {
		m.rollOut(e.DiskErr)
	}
	if m.lastCheck.Add(checkPeriod).Until(m.now) > 0 {
		return
	}
	m.lastCheck = m.now
	m.deleteOrphans()
	clear(m.sidecars.injectable)
	m.pending.rollout = m.pending.rollout || m.pods.hasPostponedUpdate()
	m.pending.admission, m.pending.resizes, m.pending.save = true, true, true
}

func (m *Manager) emit(effects ...Effect) { m.effects = append(m.effects, effects...) }
