// Package devices serves the kubelet's device plug-in and pod-resources APIs, and gives containers their devices.
// Package ledger holds the allocation state and selects the devices.
//
// The pod-resources API shows a pod's devices from CNI ADD to CNI DEL. Besides the limits in the guide on devices, there are these:
//
//   - allocatedResourcesStatus lists 1,024 devices per container and resource; healthy ones are omitted first.
//   - Recovery without a state file covers 16 MiB of device IDs per container, and 512 KiB when compressed.
//   - Connecting to a plug-in may take 10 seconds. A call for a container may take 30, after 30 of waiting for the allocations
//     of other containers.
//   - Each kubelet.sock accepts 256 connections, 16 KiB per request and 100 requests per second, in bursts of 10 for pod
//     resources and 256 for registration.
package devices

import (
	"bytes"
	"context"
	"errors"
	"maps"
	"slices"
	"sync"
	"time"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/klog/v2"

	"nodelet.dev/nodelet/internal/host"
	"nodelet.dev/nodelet/internal/node/devices/ledger"
	"nodelet.dev/nodelet/internal/node/plugins"
	"nodelet.dev/nodelet/internal/pod"
)

// allocationsKey is the key of the allocation state in the state file.
const allocationsKey = "devices"

// Store is the state file. PutMeta returns when the value is on disk.
type Store interface {
	Meta(key string) ([]byte, error)
	PutMeta(key string, value []byte) error
}

// Options configure a Manager.
type Options struct {
	// Root holds the directories device-plugins and pod-resources. If it is empty, no socket is served.
	Root    string
	BootID  string
	Cluster bool
	Store   Store
	// Pods returns the admitted pods that have not terminated.
	Pods func() []*corev1.Pod
	// Event records an event of the node.
	Event func(kind, reason, message string)
}

// Manager is safe for concurrent use.
type Manager struct {
	// Dial connects to a plug-in's socket. Tests replace it before they call Connect.
	Dial plugins.Dialer

	o          Options
	dirty      chan struct{} // the allocation state changed
	changes    chan struct{}
	reconciled chan struct{} // closed by Reconcile
	started    chan struct{} // closed once the serving field is set
	serving    bool
	watchers   sync.WaitGroup

	mu          sync.Mutex // guards the next fields; never held during I/O
	allocations *ledger.Ledger
	plugins     map[corev1.ResourceName]*plugin
	creations   map[types.UID]creations
	stopped     bool

	saveMu sync.Mutex // serializes writes and guards saved
	saved  []byte
}

// creations tracks the calls of CreateSandbox and Create for a pod with devices.
type creations struct {
	running    int
	finishedAt time.Time
}

// New loads the stored assignments.
func New(o Options) *Manager {
	text, err := o.Store.Meta(allocationsKey)
	l, decodeErr := ledger.New(o.BootID, text, o.Cluster)
	if err != nil || decodeErr != nil {
		klog.ErrorS(errors.Join(err, decodeErr), "Cannot load the device assignments; recovering them from the containers")
	}
	return &Manager{
		Dial: dialSocket, o: o, allocations: l, saved: text, plugins: map[corev1.ResourceName]*plugin{}, creations: map[types.UID]creations{},
		dirty: make(chan struct{}, 1), changes: make(chan struct{}, 1), reconciled: make(chan struct{}), started: make(chan struct{}),
	}
}

// changeInterval limits how often a plug-in with flapping devices can cause writes and updates of the Node.
const changeInterval = 100 * time.Millisecond

// Run serves the sockets until ctx is done. A failure to listen is only reported: other pods must still run.
func (m *Manager) Run(ctx context.Context) error {
	stop := m.serve(ctx)
	defer m.disconnectAll()
	defer stop()
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-m.dirty:
		}
		// The write comes first, so that a restarted agent knows every resource that the Node advertises.
		if err := m.save(); err != nil {
			klog.ErrorS(err, "Cannot store the device assignments")
		}
		host.Notify(m.changes)
		host.Sleep(ctx, changeInterval)
	}
}

// Changes signals that resources, their health or the free devices may have changed. It has one receiver.
func (m *Manager) Changes() <-chan struct{} { return m.changes }

// Resources returns the state of each resource that has or had a plug-in.
func (m *Manager) Resources() map[corev1.ResourceName]pod.DeviceResource {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.allocations.Resources()
}

// PodsWithDevices returns the pods that have devices.
func (m *Manager) PodsWithDevices() []types.UID {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.allocations.PodsWithDevices()
}

// save returns when the allocation state is on disk. It is written atomically, so a release cannot be lost while a
// later assignment is kept.
func (m *Manager) save() error {
	m.saveMu.Lock()
	defer m.saveMu.Unlock()
	m.mu.Lock()
	text, err := m.allocations.Encode()
	m.mu.Unlock()
	if err != nil || bytes.Equal(text, m.saved) {
		return err
	}
	if err := m.o.Store.PutMeta(allocationsKey, text); err != nil {
		m.saved = []byte("unknown")
		return err
	}
	m.saved = text
	return nil
}

// Reconcile corrects the allocation state with the runtime's initial pod list. No device is assigned before it.
func (m *Manager) Reconcile(pods map[types.UID]pod.Observation) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.allocations.Reconcile(pods)
	close(m.reconciled)
	if len(m.allocations.Resources()) > 0 {
		host.Notify(m.dirty)
	}
}

// Retain releases the devices of pods that no longer exist.
func (m *Manager) Retain(exists func(types.UID) bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	maps.DeleteFunc(m.creations, func(uid types.UID, c creations) bool { return c.running == 0 && !exists(uid) })
	if m.allocations.Retain(exists) {
		host.Notify(m.dirty)
	}
}

// Observe releases the devices that a pod no longer uses. done means that the pod has terminated or given up its
// resources. Only the pod's worker may call it, since a delayed call could release a newer assignment.
func (m *Manager) Observe(p *corev1.Pod, o pod.Observation, done bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if c := m.creations[p.UID]; c.running > 0 || o.TakenAt.IsZero() || o.TakenAt.Before(c.finishedAt) {
		return // the observation may lack a sandbox or container
	}
	if m.allocations.Observe(p, o, done) {
		host.Notify(m.dirty)
	}
}

// WithHealth returns a pod's status with allocatedResourcesStatus. It does not modify its argument.
func (m *Manager) WithHealth(uid types.UID, status *corev1.PodStatus) *corev1.PodStatus {
	m.mu.Lock()
	defer m.mu.Unlock()
	assignments := m.allocations.Assignments(uid)
	if len(assignments) == 0 || status == nil {
		return status
	}
	status = status.DeepCopy()
	for _, list := range [][]corev1.ContainerStatus{status.InitContainerStatuses, status.ContainerStatuses} {
		for _, a := range assignments {
			if i := slices.IndexFunc(list, func(s corev1.ContainerStatus) bool { return s.Name == a.Container }); i >= 0 {
				list[i].AllocatedResourcesStatus = append(list[i].AllocatedResourcesStatus, m.health(a))
			}
		}
	}
	return status
}

// maxStatusDevices limits the devices of one assignment in a pod's status, which must fit in the API server's storage.
const maxStatusDevices = 1024

// health returns the health of assigned devices. Healthy ones are the first to be omitted. The caller holds mu.
func (m *Manager) health(a ledger.Assignment) corev1.ResourceStatus {
	out := corev1.ResourceStatus{Name: a.Resource}
	excess := len(a.IDs) - maxStatusDevices
	for _, id := range a.IDs {
		health := corev1.ResourceHealthStatusUnknown
		if d, listed := m.allocations.Device(a.Resource, id); d.Healthy {
			health = corev1.ResourceHealthStatusHealthy
		} else if listed {
			health = corev1.ResourceHealthStatusUnhealthy
		}
		if excess > 0 && health == corev1.ResourceHealthStatusHealthy {
			excess--
		} else if len(out.Resources) < maxStatusDevices {
			out.Resources = append(out.Resources, corev1.ResourceHealth{ResourceID: corev1.ResourceID(id), Health: health})
		}
	}
	return out
}
