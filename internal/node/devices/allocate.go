package devices

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"time"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"
	pluginapi "k8s.io/kubelet/pkg/apis/deviceplugin/v1beta1"

	"nodelet.dev/nodelet/internal/node/devices/ledger"
	"nodelet.dev/nodelet/internal/pod"
)

// callTimeout limits each call for a container, and the wait for other containers' allocations.
const callTimeout = pluginapi.KubeletPreStartContainerRPCTimeoutInSecs * time.Second

const reasonPreStart = "DevicePreStartFailed"

// CreateSandbox assigns and stores the devices of all of a pod's containers, and calls create. CNI plug-ins such as
// Multus read them from the pod-resources API while the sandbox is created. No container of the pod may be running.
func (m *Manager) CreateSandbox(ctx context.Context, p *corev1.Pod, create func() error) error {
	containers := slices.Concat(p.Spec.InitContainers, p.Spec.Containers)
	containers = slices.DeleteFunc(containers, func(c corev1.Container) bool { return !m.usesDevices(p, &c) })
	if len(containers) == 0 {
		return create()
	}
	defer m.beginCreation(p.UID)()
	for i := range containers {
		if _, _, err := m.assignContainer(ctx, p, &containers[i]); err != nil {
			return err
		}
	}
	return create()
}

// Create prepares a container's devices and calls create. It first assigns those that CreateSandbox did not, as for a
// sidecar that was injected later. The container must not be running.
func (m *Manager) Create(ctx context.Context, p *corev1.Pod, container string, create func(pod.DeviceEdits) error) error {
	c, _ := pod.Find(&p.Spec, container)
	if c == nil || !m.usesDevices(p, c) {
		return create(pod.DeviceEdits{})
	}
	defer m.beginCreation(p.UID)()
	requests, assignments, err := m.assignContainer(ctx, p, c)
	if err != nil {
		return err
	}
	for i, r := range requests {
		if err := m.preStart(ctx, r, assignments[i]); err != nil {
			return err
		}
	}
	return create(ledger.Merge(assignments))
}

// beginCreation keeps Observe from releasing a pod's devices based on a pod status that was queried before done is
// called.
func (m *Manager) beginCreation(uid types.UID) (done func()) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.creations[uid] = creations{running: m.creations[uid].running + 1}
	return func() {
		m.mu.Lock()
		defer m.mu.Unlock()
		m.creations[uid] = creations{running: m.creations[uid].running - 1, finishedAt: time.Now()}
	}
}

// assignContainer returns a container's requests and the assignment of each, once these are on disk.
func (m *Manager) assignContainer(
	ctx context.Context, p *corev1.Pod, c *corev1.Container,
) (requests []ledger.Request, assignments []ledger.Assignment, err error) {
	select {
	case <-m.reconciled:
	case <-ctx.Done():
		return nil, nil, pod.Errorf(pod.ClassCancelled, "", "cannot assign devices: %w", ctx.Err())
	}
	m.mu.Lock()
	requests = m.allocations.BeginAllocation(p, c)
	m.mu.Unlock()
	assignments = make([]ledger.Assignment, len(requests))
	for i, r := range requests {
		if assignments[i], err = m.assign(ctx, r); err != nil {
			return nil, nil, err
		}
	}
	if err := m.save(); err != nil {
		return nil, nil, pod.Errorf(pod.ClassUnknown, pod.ReasonAllocateFailed,
			"cannot store the devices of container %s of pod %s: %w", c.Name, pod.KeyOf(p), err)
	}
	return requests, assignments, nil
}

// usesDevices reports whether a container requests an extended resource, or its pod holds devices.
func (m *Manager) usesDevices(p *corev1.Pod, c *corev1.Container) bool {
	for name := range c.Resources.Limits {
		if pod.ExtendedResource(name) {
			return true
		}
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	return len(m.allocations.Assignments(p.UID)) > 0
}

// assign returns the container's assignment. A restarted container keeps its own and needs no plug-in.
func (m *Manager) assign(ctx context.Context, r ledger.Request) (ledger.Assignment, error) {
	m.mu.Lock()
	a, confirmed := m.allocations.Confirmed(r)
	p := m.plugins[r.Resource]
	m.mu.Unlock()
	switch {
	case confirmed:
		return a, nil
	case p == nil:
		return a, r.NoPluginError()
	}
	// Plug-ins rely on the kubelet allocating for one container at a time.
	select {
	case p.allocateSem <- struct{}{}:
		defer func() { <-p.allocateSem }()
	case <-time.After(callTimeout):
		return a, r.Errorf(pod.ClassDeadline, pod.ReasonAllocateFailed,
			"the device plug-in has been busy with other containers for %s", callTimeout)
	case <-ctx.Done():
		return a, callFailed(ctx, r, pod.ReasonAllocateFailed, "Allocate", ctx.Err())
	}
	preferred, err := m.preferredDevices(ctx, p, r)
	if err != nil {
		return a, err
	}
	m.mu.Lock()
	ids, err := m.allocations.Reserve(r, preferred)
	m.mu.Unlock()
	if err != nil {
		return a, err
	}
	edits, err := p.allocate(ctx, ids)
	if err != nil {
		return a, callFailed(ctx, r, pod.ReasonAllocateFailed, "Allocate", err)
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.allocations.Confirm(r, edits, p.options.GetPreStartRequired())
}

// preferredDevices returns the plug-in's choice, if it offers one and there is anything to choose.
func (m *Manager) preferredDevices(ctx context.Context, p *plugin, r ledger.Request) ([]string, error) {
	m.mu.Lock()
	mustInclude, free, err := m.allocations.Candidates(r)
	m.mu.Unlock()
	if err != nil || len(mustInclude) == r.Count || !p.options.GetGetPreferredAllocationAvailable() {
		return nil, err
	}
	callCtx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	reply, err := p.client.GetPreferredAllocation(callCtx, &pluginapi.PreferredAllocationRequest{
		ContainerRequests: []*pluginapi.ContainerPreferredAllocationRequest{{
			AvailableDeviceIDs: slices.Concat(mustInclude, free), MustIncludeDeviceIDs: mustInclude,
			AllocationSize: int32(r.Count),
		}},
	})
	if err != nil {
		return nil, callFailed(ctx, r, pod.ReasonAllocateFailed, "GetPreferredAllocation", err)
	}
	if len(reply.GetContainerResponses()) == 0 {
		return nil, nil
	}
	return reply.GetContainerResponses()[0].GetDeviceIDs(), nil
}

func (p *plugin) allocate(ctx context.Context, ids []string) (pod.DeviceEdits, error) {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	request := &pluginapi.AllocateRequest{ContainerRequests: []*pluginapi.ContainerAllocateRequest{{DevicesIds: ids}}}
	reply, err := p.client.Allocate(ctx, request)
	if err != nil {
		return pod.DeviceEdits{}, err
	}
	if len(reply.GetContainerResponses()) == 0 {
		return pod.DeviceEdits{}, errors.New("the response has no container")
	}
	r := reply.GetContainerResponses()[0]
	edits := pod.DeviceEdits{Env: r.GetEnvs(), Annotations: r.GetAnnotations()}
	for _, m := range r.GetMounts() {
		edits.Mounts = append(edits.Mounts, pod.Mount{HostPath: m.GetHostPath(), ContainerPath: m.GetContainerPath(), ReadOnly: m.GetReadOnly()})
	}
	for _, d := range r.GetDevices() {
		edits.Mounts = append(edits.Mounts, pod.Mount{
			HostPath: d.GetHostPath(), ContainerPath: d.GetContainerPath(), DevicePermissions: cmp.Or(d.GetPermissions(), "rw"),
		})
	}
	for _, m := range edits.Mounts {
		if !filepath.IsAbs(m.HostPath) || m.ContainerPath == "" {
			return edits, fmt.Errorf("a mount or device needs an absolute host path and a container path, not %.256q and %.256q",
				m.HostPath, m.ContainerPath)
		}
	}
	for _, d := range r.GetCdiDevices() {
		edits.CDI = append(edits.CDI, d.GetName())
	}
	return edits, nil
}

// preStart calls PreStartContainer if the plug-in requires it, or required it when it was last connected.
func (m *Manager) preStart(ctx context.Context, r ledger.Request, a ledger.Assignment) error {
	m.mu.Lock()
	p := m.plugins[r.Resource]
	m.mu.Unlock()
	switch {
	case p == nil && a.PreStart:
		return r.NoPluginError()
	case p == nil || !p.options.GetPreStartRequired():
		return nil
	}
	callCtx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	if _, err := p.client.PreStartContainer(callCtx, &pluginapi.PreStartContainerRequest{DevicesIds: a.IDs}); err != nil {
		return callFailed(ctx, r, reasonPreStart, "PreStartContainer", err)
	}
	return nil
}

// callFailed classifies a plug-in's error. Its gRPC code is dropped, because the pod worker would mistake it for a CRI
// error.
func callFailed(ctx context.Context, r ledger.Request, reason, call string, err error) error {
	class := pod.ClassUnknown
	if ctx.Err() != nil {
		class = pod.ClassCancelled
	}
	return r.Errorf(class, reason, "%s of the device plug-in failed: %s", call, errorMessage(err))
}
