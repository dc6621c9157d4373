package cgroups

import (
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"sync"
	"sync/atomic"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/klog/v2"

	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/runtime/convert"
)

// Reason is the waiting reason of a pod whose cgroup cannot be set up.
const Reason = "FailedCreatePodContainer"

// Options configure a Manager.
type Options struct {
	// Root is the parent cgroup of all pods, such as /nodelet.
	Root string
	// KeepRoot leaves an empty root in place at Close: the administrator may have created it.
	KeepRoot bool
	// Disabled disables pod cgroups.
	Disabled bool
	// Required makes pods wait if cgroups cannot be created. Otherwise they run in the runtime's default cgroup, and
	// OnUnavailable receives the cause.
	Required      bool
	OnUnavailable func(why error)
	// Driver returns the runtime's cgroup driver. It is retried until it succeeds.
	Driver func(ctx context.Context) (Driver, error)
	// PodPidsLimit is each pod's PID limit. Zero or less means unlimited.
	PodPidsLimit int64
	// CPU configures CFS quota enforcement.
	CPU convert.CPUPolicy
	// Memory configures memory QoS.
	Memory convert.MemoryPolicy
	// RootLimits limits all pods together.
	RootLimits Values
}

// Manager manages pod cgroups. It is safe for concurrent use.
type Manager struct {
	o      Options
	root   Name
	kernel kernel
	// qosLock serializes creation and updates of the root and QoS cgroups.
	qosLock  chan struct{}
	observer atomic.Pointer[Observer]

	mu              sync.Mutex // guards the fields below
	rootLock        io.Closer  // lock on the root cgroup
	driver          Driver     // empty until initialized
	unavailableErr  error      // why cgroups are unavailable
	pods            map[types.UID]podCgroup
	totalRequests   qosRequests // total requests of pods
	appliedRequests qosRequests // the total last written to the QoS cgroups
}

type podCgroup struct {
	name     Name
	requests qosRequests
}

// New returns a Manager, which creates no cgroups until the first pod needs one.
func New(o Options) *Manager { return newManager(o, newLinux()) }

func newManager(o Options, k kernel) *Manager {
	if o.OnUnavailable == nil {
		o.OnUnavailable = func(error) {}
	}
	m := &Manager{o: o, root: RootName(o.Root), qosLock: make(chan struct{}, 1), pods: map[types.UID]podCgroup{}}
	m.kernel = timedKernel{k, &m.observer}
	return m
}

// Parent returns a pod's cgroup parent for the runtime, or "" for the runtime's default. It is valid once Ensure has
// succeeded for any pod.
func (m *Manager) Parent(p *corev1.Pod) string {
	d := m.activeDriver()
	if d == "" {
		return ""
	}
	return PodName(m.root, p).Path(d)
}

// activeDriver returns the driver, or "" until the QoS cgroups exist.
func (m *Manager) activeDriver() Driver {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.driver
}

// Unavailable returns why cgroups are unavailable, or nil if they work or are disabled.
func (m *Manager) Unavailable() error {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.unavailableErr
}

// State describes the cgroup setup.
type State struct {
	Root           string // in the driver's format, once the driver is known
	Driver         Driver // empty until initialized
	V2             bool
	Disabled       bool  // disabled by configuration
	UnavailableErr error // set if enabled but unavailable
}

// State returns the current setup.
func (m *Manager) State() State {
	m.mu.Lock()
	defer m.mu.Unlock()
	return State{
		Root: m.root.Path(m.driver), Driver: m.driver, V2: m.kernel.machine().V2, Disabled: m.o.Disabled,
		UnavailableErr: m.unavailableErr,
	}
}

// Ensure creates a pod's cgroup if it is missing. Adopted pods need it too: a reboot removes cgroups, and Parent
// requires initialization.
func (m *Manager) Ensure(ctx context.Context, p *corev1.Pod) error {
	d, err := m.ensureInitialized(ctx)
	if err != nil || d == "" {
		return err
	}
	m.mu.Lock()
	_, tracked := m.pods[p.UID]
	m.mu.Unlock()
	if tracked && m.kernel.exists(PodName(m.root, p), d) {
		return nil
	}
	return m.Set(ctx, p, pod.ResourcesOfPod(p))
}

// Set creates a pod's cgroup if needed and applies the resources.
func (m *Manager) Set(ctx context.Context, p *corev1.Pod, resources pod.Resources) error {
	d, err := m.ensureInitialized(ctx)
	if err != nil || d == "" {
		return err
	}
	name := PodName(m.root, p)
	if err := m.kernel.apply(name, d, PodValues(p, resources, m.o, m.kernel.machine())); err != nil {
		return wrapError("cannot set up the control group %s of pod %s", err, name.Path(d), pod.KeyOf(p))
	}
	m.trackPod(p)
	return m.updateQoS(ctx, d)
}

// Adopt adds the requests of a pod with an existing cgroup to its QoS class.
func (m *Manager) Adopt(p *corev1.Pod) {
	if d := m.activeDriver(); d == "" || m.kernel.exists(PodName(m.root, p), d) {
		m.trackPod(p)
	}
}

// ensureInitialized creates the root and QoS cgroups once. It returns no driver if cgroups are disabled or unavailable.
func (m *Manager) ensureInitialized(ctx context.Context) (Driver, error) {
	if m.o.Disabled {
		return "", nil
	}
	if d := m.activeDriver(); d != "" || m.Unavailable() != nil {
		return d, nil
	}
	if err := m.lockQoS(ctx); err != nil {
		return "", err
	}
	defer m.unlockQoS()
	if d := m.activeDriver(); d != "" || m.Unavailable() != nil {
		return d, nil // initialized concurrently
	}
	d, err := m.o.Driver(ctx)
	if err != nil {
		return "", err
	}
	m.pruneAdopted(d)
	if err := m.createQoSCgroups(d); err != nil {
		if errors.Is(err, errLocked) {
			return "", wrapError("cannot use the control group %s", err, m.root.Path(d))
		}
		if pod.ClassOf(err) == pod.ClassUnavailable {
			// A systemd outage must not disable cgroups permanently.
			return "", wrapError("cannot create the control groups of pods below %s", err, m.root.Path(d))
		}
		if m.o.Required {
			return "", wrapError("cannot create the control groups of pods below %s, and cgroupsPerQOS is true", err, m.root.Path(d))
		}
		why := fmt.Errorf("cannot create the control groups of pods below %s: %w", m.root.Path(d), err)
		m.mu.Lock()
		m.unavailableErr = why
		m.mu.Unlock()
		m.o.OnUnavailable(why)
		return "", nil
	}
	klog.V(1).InfoS("Initialized pod cgroups", "root", m.root.Path(d), "driver", d, "v2", m.kernel.machine().V2)
	m.mu.Lock()
	m.driver = d
	m.mu.Unlock()
	return d, nil
}

// lockRoot locks the root cgroup, if it exists. Two agents sharing a root would kill each other's pods as orphans.
func (m *Manager) lockRoot(d Driver) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.rootLock != nil || !m.kernel.exists(m.root, d) {
		return nil
	}
	rootLock, err := m.kernel.lock(m.root, d)
	m.rootLock = rootLock
	return err
}

func (m *Manager) createQoSCgroups(d Driver) error {
	if err := m.lockRoot(d); err != nil {
		return err
	}
	m.mu.Lock()
	m.appliedRequests = m.totalRequests
	sum := m.totalRequests
	m.mu.Unlock()
	if err := m.kernel.apply(m.root, d, sum.rootValues(m.o.RootLimits)); err != nil {
		return err
	}
	if err := m.lockRoot(d); err != nil {
		return err
	}
	if err := m.kernel.apply(m.root.Child(bestEffort), d, Values{Shares: convert.Shares(0)}); err != nil {
		return err
	}
	return m.kernel.apply(m.root.Child(burstable), d, sum.burstableValues())
}

// pruneAdopted drops adopted pods without a cgroup, which ran before a reboot or before cgroups were enabled.
func (m *Manager) pruneAdopted(d Driver) {
	m.mu.Lock()
	pods := maps.Clone(m.pods)
	m.mu.Unlock()
	for uid, p := range pods {
		if !m.kernel.exists(p.name, d) {
			m.untrackPod(uid)
		}
	}
}

// updateQoS writes the Burstable CPU shares, and the memory protection of the root and Burstable cgroups.
func (m *Manager) updateQoS(ctx context.Context, d Driver) error {
	m.mu.Lock()
	same := m.totalRequests == m.appliedRequests
	m.mu.Unlock()
	if same {
		return nil
	}
	if err := m.lockQoS(ctx); err != nil {
		return err
	}
	defer m.unlockQoS()
	m.mu.Lock()
	before, sum := m.appliedRequests, m.totalRequests
	m.mu.Unlock()
	if before.min != sum.min || before.low != sum.low {
		if err := m.kernel.set(m.root, d, sum.rootValues(m.o.RootLimits)); err != nil {
			return wrapError("cannot reserve the memory of pods in the control group %s", err, m.root.Path(d))
		}
	}
	if err := m.kernel.set(m.root.Child(burstable), d, sum.burstableValues()); err != nil {
		return wrapError("cannot update the control group of burstable pods", err)
	}
	m.mu.Lock()
	m.appliedRequests = sum
	m.mu.Unlock()
	return nil
}

func (m *Manager) lockQoS(ctx context.Context) error {
	select {
	case m.qosLock <- struct{}{}:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

func (m *Manager) unlockQoS() { <-m.qosLock }

// trackPod adds a pod's current requests to the total.
func (m *Manager) trackPod(p *corev1.Pod) {
	updated := podCgroup{name: PodName(m.root, p), requests: qosRequestsOf(p, m.o.Memory)}
	m.mu.Lock()
	defer m.mu.Unlock()
	m.totalRequests = m.totalRequests.replace(m.pods[p.UID].requests, updated.requests)
	m.pods[p.UID] = updated
}

// untrackPod subtracts a removed pod's requests from the total.
func (m *Manager) untrackPod(uid types.UID) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.totalRequests = m.totalRequests.replace(m.pods[uid].requests, qosRequests{})
	delete(m.pods, uid)
}
