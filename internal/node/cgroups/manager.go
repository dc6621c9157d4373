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

// Reason is the reason of a pod that has to wait for its control group.
const Reason = "FailedCreatePodContainer"

// Options configure a Manager.
type Options struct {
	// Root is the path of the group that all pods are in, such as /nodelet.
	Root string
	// KeepRoot leaves an empty root in place at Close: the administrator may have created it.
	KeepRoot bool
	// Off says that there are to be no groups.
	Off bool
	// Required says that pods wait when there can be no groups. Else they run in
	// groups of the runtime's choice then, and Without is told why.
	Required bool
	Without  func(why error)
	// Driver asks who manages the groups of the runtime's containers. It is asked
	// until it knows.
	Driver func(ctx context.Context) (Driver, error)
	// PodPidsLimit bounds the processes of each pod; none when it is not positive.
	PodPidsLimit int64
	// CPU says how limits of CPU time are kept.
	CPU convert.CPUPolicy
	// Memory is what the pods get of the memory beside their limits.
	Memory convert.MemoryPolicy
	// Node limits all pods together.
	Node Values
}

// Manager keeps the control groups of pods. Its methods may be called by several
// goroutines.
type Manager struct {
	o      Options
	root   Name
	kernel kernel
	// turn is held by the one that opens the groups or weighs the classes.
	turn     chan struct{}
	observer atomic.Pointer[Observer]

	mu     sync.Mutex // guards the fields below for a few lines at a time
	holder io.Closer  // of the root, once it is ours
	driver Driver     // empty until the groups are open
	off    error      // why there are none
	pods   map[types.UID]member
	sum    requested // by all of pods
	told   requested // the sum as last written to the groups of the classes
}

// member is a pod that has its group.
type member struct {
	name     Name
	requests requested
}

// New returns a Manager for this machine. It does nothing until a pod comes.
func New(o Options) *Manager { return newManager(o, newLinux()) }

func newManager(o Options, k kernel) *Manager {
	if o.Without == nil {
		o.Without = func(error) {}
	}
	m := &Manager{o: o, root: RootName(o.Root), turn: make(chan struct{}, 1), pods: map[types.UID]member{}}
	m.kernel = timed{k, &m.observer}
	return m
}

// Parent returns the group of a pod as the runtime is to be told it, empty when
// the runtime chooses. It is known once Ensure has succeeded for any pod.
func (m *Manager) Parent(p *corev1.Pod) string {
	d := m.using()
	if d == "" {
		return ""
	}
	return PodName(m.root, p).Path(d)
}

// using returns the driver, empty while there are no groups.
func (m *Manager) using() Driver {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.driver
}

// Without returns why there are no groups, nil when there are or none are wanted.
func (m *Manager) Without() error {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.off
}

// State is what is known of the groups.
type State struct {
	Root   string // as the driver writes it, once that is known
	Driver Driver // empty until the groups are open
	V2     bool
	Off    bool  // there are to be none
	Why    error // why there are none though they are wanted
}

// State returns how things are.
func (m *Manager) State() State {
	m.mu.Lock()
	defer m.mu.Unlock()
	return State{Root: m.root.Path(m.driver), Driver: m.driver, V2: m.kernel.machine().V2, Off: m.o.Off, Why: m.off}
}

// Ensure makes the group of a pod, unless the pod has it already. A pod that was
// adopted may have lost it with the last boot, and Parent is known only when the
// groups are open.
func (m *Manager) Ensure(ctx context.Context, p *corev1.Pod) error {
	d, err := m.open(ctx)
	if err != nil || d == "" {
		return err
	}
	m.mu.Lock()
	_, known := m.pods[p.UID]
	m.mu.Unlock()
	if known && m.kernel.exists(PodName(m.root, p), d) {
		return nil
	}
	return m.Set(ctx, p, pod.ResourcesOfPod(p))
}

// Set makes the group of a pod if it is not there, and gives it these sizes.
func (m *Manager) Set(ctx context.Context, p *corev1.Pod, sizes pod.Resources) error {
	d, err := m.open(ctx)
	if err != nil || d == "" {
		return err
	}
	name := PodName(m.root, p)
	if err := m.kernel.apply(name, d, PodValues(p, sizes, m.o, m.kernel.machine())); err != nil {
		return failed("cannot set up the control group %s of pod %s", err, name.Path(d), pod.KeyOf(p))
	}
	m.remember(p)
	return m.weigh(ctx, d)
}

// Adopt tells of a pod that has its group from before, so that its class weighs
// what it should.
func (m *Manager) Adopt(p *corev1.Pod) {
	if d := m.using(); d == "" || m.kernel.exists(PodName(m.root, p), d) {
		m.remember(p)
	}
}

// open makes the groups that all pods need, once. It returns no driver where there
// are to be no groups.
func (m *Manager) open(ctx context.Context) (Driver, error) {
	if m.o.Off {
		return "", nil
	}
	if d := m.using(); d != "" || m.Without() != nil {
		return d, nil
	}
	if err := m.take(ctx); err != nil {
		return "", err
	}
	defer m.give()
	if d := m.using(); d != "" || m.Without() != nil {
		return d, nil // somebody else did it meanwhile
	}
	d, err := m.o.Driver(ctx)
	if err != nil {
		return "", err
	}
	m.believe(d)
	if err := m.makeClasses(d); err != nil {
		if errors.Is(err, errClaimed) {
			return "", failed("cannot use the control group %s", err, m.root.Path(d))
		}
		if pod.ClassOf(err) == pod.ClassUnavailable {
			// Who makes the groups is away, which is no reason to do without them for good.
			return "", failed("cannot make the control groups of pods below %s", err, m.root.Path(d))
		}
		if m.o.Required {
			return "", failed("cannot make the control groups of pods below %s, and cgroupsPerQOS is true", err, m.root.Path(d))
		}
		why := fmt.Errorf("cannot make the control groups of pods below %s: %w", m.root.Path(d), err)
		m.mu.Lock()
		m.off = why
		m.mu.Unlock()
		m.o.Without(why)
		return "", nil
	}
	klog.V(1).InfoS("The control groups of pods are open", "root", m.root.Path(d), "driver", d, "v2", m.kernel.machine().V2)
	m.mu.Lock()
	m.driver = d
	m.mu.Unlock()
	return d, nil
}

// claim sees that no other agent has the same root: each would end the other's pods, as
// nobody's. A root that is not there is nobody's yet.
func (m *Manager) claim(d Driver) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.holder != nil || !m.kernel.exists(m.root, d) {
		return nil
	}
	holder, err := m.kernel.claim(m.root, d)
	m.holder = holder
	return err
}

// makeClasses makes the groups above those of the pods.
func (m *Manager) makeClasses(d Driver) error {
	if err := m.claim(d); err != nil {
		return err
	}
	m.mu.Lock()
	m.told = m.sum
	sum := m.sum
	m.mu.Unlock()
	if err := m.kernel.apply(m.root, d, sum.root(m.o.Node)); err != nil {
		return err
	}
	if err := m.claim(d); err != nil {
		return err
	}
	if err := m.kernel.apply(m.root.Below(bestEffort), d, Values{Shares: convert.Shares(0)}); err != nil {
		return err
	}
	return m.kernel.apply(m.root.Below(burstable), d, sum.burstable())
}

// believe forgets the pods that were adopted and have no group: they ran before
// there were any, or before the machine was booted.
func (m *Manager) believe(d Driver) {
	m.mu.Lock()
	pods := maps.Clone(m.pods)
	m.mu.Unlock()
	for uid, p := range pods {
		if !m.kernel.exists(p.name, d) {
			m.forget(uid)
		}
	}
}

// weigh gives the class of burstable pods the weight of those that are in it,
// and the groups above the pods the memory that is left to them.
func (m *Manager) weigh(ctx context.Context, d Driver) error {
	m.mu.Lock()
	same := m.sum == m.told
	m.mu.Unlock()
	if same {
		return nil
	}
	if err := m.take(ctx); err != nil {
		return err
	}
	defer m.give()
	m.mu.Lock()
	before, sum := m.told, m.sum
	m.mu.Unlock()
	if before.min != sum.min || before.low != sum.low {
		if err := m.kernel.set(m.root, d, sum.root(m.o.Node)); err != nil {
			return failed("cannot reserve the memory of pods in the control group %s", err, m.root.Path(d))
		}
	}
	if err := m.kernel.set(m.root.Below(burstable), d, sum.burstable()); err != nil {
		return failed("cannot weigh the control group of burstable pods", err)
	}
	m.mu.Lock()
	m.told = sum
	m.mu.Unlock()
	return nil
}

func (m *Manager) take(ctx context.Context) error {
	select {
	case m.turn <- struct{}{}:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

func (m *Manager) give() { <-m.turn }

// remember counts a pod that has its group, as it is now.
func (m *Manager) remember(p *corev1.Pod) {
	now := member{name: PodName(m.root, p), requests: requestedBy(p, m.o.Memory)}
	m.mu.Lock()
	defer m.mu.Unlock()
	m.sum = m.sum.swap(m.pods[p.UID].requests, now.requests)
	m.pods[p.UID] = now
}

// forget drops a pod of which nothing is left.
func (m *Manager) forget(uid types.UID) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.sum = m.sum.swap(m.pods[uid].requests, requested{})
	delete(m.pods, uid)
}
