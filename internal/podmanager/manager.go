package podmanager

import (
	"slices"
	"time"

	corev1 "k8s.io/api/core/v1"
	schedulingv1 "k8s.io/api/scheduling/v1"
	"k8s.io/apimachinery/pkg/types"

	"nodelet.dev/nodelet/internal/apis/kruise"
	"nodelet.dev/nodelet/internal/apis/objects"
	"nodelet.dev/nodelet/internal/node/eviction"
	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/podmanager/podsecurity"
	"nodelet.dev/nodelet/internal/podmanager/sidecarset"
	"nodelet.dev/nodelet/internal/podsync"
)

// Settings do not change while the agent runs.
type Settings struct {
	NodeName string
	// Sources are the names of all sources of pods.
	Sources []string
	// NewUID returns a UID for a pod whose author gave it none.
	NewUID func() types.UID
	// Guard judges pods by Config.Security.
	Guard *podsecurity.Guard
	// Uses reads the ConfigMaps and Secrets that were delivered last.
	Uses pod.UsesFunc
}

// Config is what the node has for pods, and what it asks of them.
type Config struct {
	Labels      map[string]string
	Allocatable corev1.ResourceList
	MaxPods     int
	// RuntimeClasses are those of the node, with what each takes beside the containers.
	RuntimeClasses map[string]corev1.ResourceList
	// Namespaces are the labels of namespaces.
	Namespaces sidecarset.Namespaces
	Security   podsecurity.Policy
}

// node is what was last said of the node.
type node struct {
	Config
	classes   []*schedulingv1.PriorityClass
	pressures []eviction.Pressure
	images    map[string]pod.ImageState
}

// due is what is decided again before Handle returns, or with the next Tick.
type due struct {
	admission, resources, save bool
	rollout                    bool
}

// Manager is what a node is to run, and what became of that. It belongs to one goroutine. It is
// large because all of its decisions read and change the same few maps.
type Manager struct {
	settings Settings
	node     node
	now      pod.Timestamp // of the event that is being handled

	// sources is the newest set of each source that delivered one.
	sources map[string]delivered
	entries map[types.NamespacedName]*entry
	// instances are all pods that have a worker.
	instances map[types.UID]*instance
	// orphans are pods that run, and that nobody wanted so far.
	orphans map[types.UID]pod.Observation
	// cleared is when the newest look began that showed nothing left of a pod. One from before
	// may show a pod that is gone by now.
	cleared time.Time
	// listed says that the runtime was listed once. A pod that is new to us may run already
	// until then, so none is started.
	listed bool

	queue       queue
	suspensions suspensions
	sidecars    sidecars
	workloads   workloads
	problems    map[string]map[objects.Problem]bool
	due         due
	checked     pod.Timestamp // when everything was looked at last
	effects     []Effect
}

// entry is what there is under one name.
type entry struct {
	// desired is the pod as its author wrote it, nil when no source wants one any more.
	desired *corev1.Pod
	// active is the instance at work, nil when there is none.
	active *instance
	// leaving are those that end, and that no source can change any more.
	leaving []*instance
	// rejected is the UID of a pod that the node did not take.
	rejected types.UID
}

// instance is a pod with a worker.
type instance struct {
	key types.NamespacedName
	// desired is the version at work as its author wrote it, and pod what became of it: with
	// defaults and sidecars, and with the resources that the node granted.
	desired  *corev1.Pod
	pod      *corev1.Pod
	sidecars pod.Sidecars
	resize   resize
	update   pendingUpdate
	// deleting says that the instance ends for good, and failing that it does since it cannot run here.
	deleting, failing bool
	// graceSeconds is how long it has for that, if its source says so.
	graceSeconds *int64
	// suspended is why it is not to run, nil when it is.
	suspended *pod.SuspendRequest
	// released says that its resources are free for others as soon as nothing of it runs. It
	// is admitted again before it goes on.
	released bool
	// report is the newest one of its worker. readySince is when the pod became ready, and endedAt when
	// it ran to its end, zero unless it is so. No step of the clock changes them.
	report              podsync.Report
	readySince, endedAt statusTime
	compared            comparison
}

// New returns the Manager of a node. Configured and Recovered are to be its first events.
func New(settings Settings) *Manager {
	return &Manager{
		settings: settings, sources: map[string]delivered{}, entries: map[types.NamespacedName]*entry{}, instances: map[types.UID]*instance{},
		orphans: map[types.UID]pod.Observation{}, queue: queue{pods: map[types.NamespacedName]*queued{}}, suspensions: newSuspensions(),
		sidecars: newSidecars(), problems: map[string]map[objects.Problem]bool{},
	}
}

// Handle takes in what happened, and returns what to do about it, in order. A result of an
// effect that is an event comes back before any other event.
func (m *Manager) Handle(now pod.Timestamp, e Event) []Effect {
	m.now = now
	e.apply(m)
	m.advanceSuspensions()
	if m.due.save || m.sidecars.failure == nil { // else it is tried again with the next check
		m.due.save = false
		if save := m.sidecars.save(); save != nil { // before a pod is made from what it has
			m.effects = slices.Insert(m.effects, 0, Effect(*save))
		}
	}
	if m.due.admission && m.sidecars.saving == nil { // else its result is next
		m.admit()
	}
	if m.due.resources {
		m.grantResources()
	}
	out := m.effects
	m.effects = nil
	return out
}

// checkPeriod is how often everything is looked at again, whatever was said of it.
const checkPeriod = 10 * time.Second

// WakeAt returns when a Tick is to come at the latest.
func (m *Manager) WakeAt() pod.Timestamp {
	if m.due.rollout {
		return m.now
	}
	return pod.Earliest(pod.Earliest(m.checked.Add(checkPeriod), m.suspensions.next()), pod.Earliest(m.sidecars.next, m.workloads.next))
}

func (m *Manager) do(e Effect) { m.effects = append(m.effects, e) }

func (m *Manager) event(p *corev1.Pod, kind, reason, message string) {
	m.do(RecordEvent{Object: podReference(p), Type: kind, Reason: reason, Message: message})
}

func podReference(p *corev1.Pod) corev1.ObjectReference {
	return corev1.ObjectReference{APIVersion: "v1", Kind: "Pod", Namespace: p.Namespace, Name: p.Name, UID: p.UID}
}

func setReference(name string) corev1.ObjectReference {
	return corev1.ObjectReference{APIVersion: kruise.V1Beta1, Kind: kruise.Kind, Name: name}
}

// report tells the problems of a topic that are new.
func (m *Manager) report(topic string, now []objects.Problem) {
	known := map[objects.Problem]bool{}
	for _, p := range now {
		if !known[p] && !m.problems[topic][p] {
			m.do(Problem{p})
		}
		known[p] = true
	}
	m.problems[topic] = known
}

// entry returns what there is under a name, and makes place for it.
func (m *Manager) entry(key types.NamespacedName) *entry {
	e := m.entries[key]
	if e == nil {
		e = &entry{}
		m.entries[key] = e
	}
	return e
}

// down reports whether nothing runs under a name.
func (e *entry) down() bool {
	if e.active != nil {
		return e.active.down()
	}
	return !slices.ContainsFunc(e.leaving, func(c *instance) bool { return !c.makesWay(e) })
}

// down reports whether nothing of a pod runs.
func (c *instance) down() bool {
	r := &c.report
	return r.Phase >= pod.PhaseTerminated || r.Record.Suspension != nil && !r.Observed.Live() && r.Status.Phase != corev1.PodRunning
}

// ended reports whether a pod ran to its end.
func (c *instance) ended() bool {
	return c.report.Status.Phase == corev1.PodSucceeded || c.report.Status.Phase == corev1.PodFailed
}

// makesWay reports whether the next instance of its name may start. One whose author chose the
// UID waits until that is free.
func (c *instance) makesWay(e *entry) bool {
	return c.report.Phase >= pod.PhaseTerminated && c.report.Record.Deletion() != nil && (e.desired == nil || e.desired.UID != c.pod.UID)
}

// spec is what is stored of an instance beside its record, which is its worker's.
func (c *instance) spec() pod.Instance {
	return pod.Instance{User: c.desired, Pod: c.pod, Sidecars: c.sidecars}
}
