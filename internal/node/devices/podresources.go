package devices

import (
	"context"
	"maps"
	"slices"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	corev1 "k8s.io/api/core/v1"
	api "k8s.io/kubelet/pkg/apis/podresources/v1"

	"nodelet.dev/nodelet/internal/pod"
)

// podResourcesServer serves the pod-resources API. It reports no CPUs or memory, because nodelet pins neither.
type podResourcesServer struct {
	api.UnimplementedPodResourcesListerServer
	m *Manager
}

// List implements api.PodResourcesListerServer.
func (s podResourcesServer) List(context.Context, *api.ListPodResourcesRequest) (*api.ListPodResourcesResponse, error) {
	out := &api.ListPodResourcesResponse{}
	for _, p := range s.m.o.Pods() {
		out.PodResources = append(out.PodResources, s.resources(p))
	}
	return out, nil
}

// Get implements api.PodResourcesListerServer.
func (s podResourcesServer) Get(_ context.Context, r *api.GetPodResourcesRequest) (*api.GetPodResourcesResponse, error) {
	for _, p := range s.m.o.Pods() {
		if p.Name == r.GetPodName() && p.Namespace == r.GetPodNamespace() {
			return &api.GetPodResourcesResponse{PodResources: s.resources(p)}, nil
		}
	}
	return nil, status.Errorf(codes.NotFound, "pod %s in namespace %s not found", r.GetPodName(), r.GetPodNamespace())
}

// GetAllocatableResources implements api.PodResourcesListerServer.
func (s podResourcesServer) GetAllocatableResources(
	context.Context, *api.AllocatableResourcesRequest,
) (*api.AllocatableResourcesResponse, error) {
	s.m.mu.Lock()
	defer s.m.mu.Unlock()
	out := &api.AllocatableResourcesResponse{}
	for _, name := range slices.Sorted(maps.Keys(s.m.allocations.Resources())) {
		out.Devices = append(out.Devices, s.devices(name, s.m.allocations.Healthy(name))...)
	}
	return out, nil
}

// resources omits regular init containers, whose devices pass to the containers after them.
func (s podResourcesServer) resources(p *corev1.Pod) *api.PodResources {
	s.m.mu.Lock()
	defer s.m.mu.Unlock()
	out := &api.PodResources{Name: p.Name, Namespace: p.Namespace}
	for _, c := range slices.Concat(p.Spec.InitContainers, p.Spec.Containers) {
		if pod.KindOf(&p.Spec, c.Name) == pod.KindInit {
			continue
		}
		container := &api.ContainerResources{Name: c.Name}
		for _, a := range s.m.allocations.Assignments(p.UID) {
			if a.Container == c.Name {
				container.Devices = append(container.Devices, s.devices(a.Resource, a.IDs)...)
			}
		}
		out.Containers = append(out.Containers, container)
	}
	return out
}

// devices returns an entry for each device, as the kubelet does. The caller holds mu.
func (s podResourcesServer) devices(name corev1.ResourceName, ids []string) (out []*api.ContainerDevices) {
	for _, id := range ids {
		entry := &api.ContainerDevices{ResourceName: string(name), DeviceIds: []string{id}}
		if d, _ := s.m.allocations.Device(name, id); len(d.NUMA) > 0 {
			entry.Topology = &api.TopologyInfo{}
			for _, node := range d.NUMA {
				entry.Topology.Nodes = append(entry.Topology.Nodes, &api.NUMANode{ID: node})
			}
		}
		out = append(out, entry)
	}
	return out
}
