package podmanager

import (
	"time"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"

	"nodelet.dev/nodelet/internal/apis/objects"
	"nodelet.dev/nodelet/internal/injection"
	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/pod/prereq"
	"nodelet.dev/nodelet/internal/pod/values"
	"nodelet.dev/nodelet/internal/podmanager/admission"
)

// Settings do not change while the agent runs.
type Settings struct {
	NodeName string
	// AsKubelet means that the agent runs as the kubelet, which makes the bare Pods of its manifests static pods.
	AsKubelet bool
	// Sources are the names of all sources of pods.
	Sources []string
	// NewUID returns a UID for a pod whose manifest has none.
	NewUID func() types.UID
	// SecurityChecker checks pods against Config.Security.
	SecurityChecker *admission.SecurityChecker
	// ConfigHash reads the latest ConfigMaps and Secrets.
	ConfigHash pod.ConfigHashFunc
	// Objects, if not nil, has the ConfigMaps and Secrets that the controllers' revisions are made of. HashKey hashes the Secrets.
	Objects values.Objects
	HashKey values.Key
	// CheckObjects, if not nil, returns an error if a ConfigMap, Secret or claim that a pod needs to start is missing, and
	// otherwise the host paths that it needs. Like the other functions here, it must read only memory.
	CheckObjects func(*corev1.Pod) ([]prereq.RequiredPath, error)
	// Claim, if not nil, returns a PersistentVolumeClaim. Without it, ReadWriteOncePod is not enforced.
	Claim func(pod.ObjectKey) (*corev1.PersistentVolumeClaim, bool)
	// AccountSecrets, if not nil, returns the pull secrets that a pod inherits from its ServiceAccount.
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
	NamespaceLabels injection.Namespaces
	Security        admission.Policy
}

// Manager decides which pods the node runs. It calls its components in order and collects the effects that they
// return. It belongs to one goroutine.
//
// Each event takes four calls: [Manager.Apply], [Manager.Reconcile], [Manager.Admit] and [Manager.TakeEffects]. The
// controllers act in between. They may read the exported fields, and change them only through methods.
type Manager struct {
	// A component depends only on those above it.
	agenda        *agenda        // the steps that are due
	Node          *Node          // the node's capacity and policies
	Sources       *Sources       // declared objects
	Pods          *Table         // desired, running and orphaned pods
	suspensions   *suspensions   // stops, evictions, drains and shutdowns
	injector      *injector      // adds sidecars and directives to a declared pod
	queue         *queue         // admission, preemption and resizes
	updatePlanner *updatePlanner // plans and checks the updates of running pods
	problems      problems

	lastCheck pod.Timestamp // time of the last periodic check

	// These belong to the current event.
	now            pod.Timestamp
	effects        []Effect
	changedObjects []objects.Ref
}

// New returns the Manager of a node. Its first events must be ConfigChanged and StateRecovered.
func New(settings Settings) *Manager {
	m := &Manager{agenda: &agenda{}, problems: problems{}}
	m.Node = &Node{Settings: settings, agenda: m.agenda}
	m.Sources = newSources(m.agenda, settings.Sources)
	m.Pods = newTable(m.agenda)
	m.suspensions = newSuspensions(m.Pods)
	m.injector = &injector{node: m.Node}
	m.queue = newQueue(m.Node, m.Sources, m.Pods, m.suspensions, m.injector)
	m.updatePlanner = &updatePlanner{node: m.Node, sources: m.Sources, pods: m.Pods, queue: m.queue}
	return m
}

// Apply records an event. Its changes put the later steps on the agenda.
func (m *Manager) Apply(now pod.Timestamp, e Event) {
	m.now = now
	e.apply(m)
}

// Reconcile queues, adopts, updates and deletes pods, if what is declared may have changed.
func (m *Manager) Reconcile() {
	if m.agenda.take(stepSyncPods) {
		reconciled := m.syncDesiredPods()
		if m.agenda.take(stepCheckSecurity) {
			m.warnOfViolations(m.Pods.LiveByKeys(reconciled))
		}
	}
	if m.agenda.take(stepAdoptOrphans) {
		m.adoptOrphans()
	}
	if m.agenda.take(stepDeleteOrphans) {
		m.deleteOrphans()
	}
}

// Admit assigns the node's resources to resizes and, unless they must wait for another event, to the queued pods.
func (m *Manager) Admit(holdQueue bool) {
	// This waits until the controllers have pinned the old pods to their values, or those would be shown a new release's.
	m.retryDependents(m.changedObjects)
	m.changedObjects = nil
	m.Emit(m.suspensions.advance(m.now)...) // a drain or shutdown may proceed to its next priority group

	if !holdQueue && m.agenda.take(stepAdmit) {
		m.admit()
	}
	if m.agenda.isDue(stepResize) {
		m.admitResizes()
	}
}

// Emit adds effects to those of the current event.
func (m *Manager) Emit(effects ...Effect) { m.effects = append(m.effects, effects...) }

// TakeEffects ends an event, and returns the effects to carry out, in order.
func (m *Manager) TakeEffects() []Effect {
	m.Emit(m.Node.paths.ask()...)
	effects := m.effects
	m.effects = nil
	return effects
}

// checkPeriod is the interval of the periodic check, which repeats decisions without a triggering event.
const checkPeriod = 10 * time.Second

// WakeAt returns the deadline for the next Tick.
func (m *Manager) WakeAt() pod.Timestamp {
	deadline := pod.Earliest(m.suspensions.nextDeadline(), m.Pods.clusterWait.until)
	return pod.Earliest(m.lastCheck.Add(checkPeriod), deadline)
}

func (Tick) apply(m *Manager) {
	if m.lastCheck.Add(checkPeriod).Reached(m.now) {
		m.lastCheck = m.now
		m.agenda.record(CheckPeriodElapsed)
	}
	if m.Pods.clusterWait.expire(m.now) {
		m.Emit(m.Pods.allowSandboxes(m.Sources)...)
	}
}
