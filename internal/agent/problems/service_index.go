package problems

import (
	"slices"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"

	"nodelet.dev/nodelet/internal/network/services"
	"nodelet.dev/nodelet/internal/pod"
)

// localService is a Service of the local manifests, with the measurements that decide whether it answers.
type localService struct {
	*corev1.Service
	// readyPods are the ready pods that the Service selects.
	readyPods []*corev1.Pod
	// isClosed means that those pods refuse every connection, and isCutOff that no port of the Service leads to them.
	isClosed, isCutOff bool
}

// serviceIndex matches the Services with the pods once for all workloads.
type serviceIndex struct {
	list      []localService
	selectors services.SelectorIndex
}

func newServiceIndex(s *State) *serviceIndex {
	specs := s.Services()
	list, selectors := make([]localService, len(specs)), make([]services.Service, len(specs))
	byKey := make(map[types.NamespacedName]*localService, len(specs))
	for i, spec := range specs {
		list[i].Service, selectors[i].Service, byKey[pod.KeyOf(spec)] = spec, spec, &list[i]
	}
	index := &serviceIndex{list: list, selectors: services.NewSelectorIndex(selectors)}
	for i := range s.Pods {
		if p := &s.Pods[i]; isReady(p) {
			for position := range index.selectors.Selecting(p) {
				list[position].readyPods = append(list[position].readyPods, p)
			}
		}
	}
	for _, closed := range s.ClosedServices {
		if service := byKey[pod.KeyOf(closed.Service)]; service != nil && closed.isOutage() && closed.covers(service.readyPods) {
			service.isClosed = true
		}
	}
	for _, broken := range s.Network.Services {
		if service := byKey[pod.KeyOf(broken.Service)]; service != nil && broken.LacksAllPorts() {
			service.isCutOff = true
		}
	}
	return index
}

// selecting returns the Services that select at least one of the pods, in the order of [State.Services].
func (x *serviceIndex) selecting(pods []*corev1.Pod) (found []*localService) {
	var positions []int
	for _, p := range pods {
		positions = slices.AppendSeq(positions, x.selectors.Selecting(p))
	}
	slices.Sort(positions)
	for _, position := range slices.Compact(positions) {
		found = append(found, &x.list[position])
	}
	return found
}
