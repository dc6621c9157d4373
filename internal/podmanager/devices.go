package podmanager

import (
	"fmt"
	"maps"
	"slices"

	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/podmanager/admission"
)

// DevicesChanged carries the resources of device plug-ins. It is also sent when devices are released or change health.
type DevicesChanged struct {
	Resources map[corev1.ResourceName]pod.DeviceResource
}

func (e DevicesChanged) apply(m *Manager) {
	if !maps.Equal(m.Node.devices, e.Resources) {
		m.Node.edit(func(s *nodeState) { s.devices = e.Resources })
	}
	for _, instance := range m.Pods.Live() {
		if slices.ContainsFunc(instance.Report.Waits, awaitsDevices) {
			m.Emit(UpdateWorker{UID: instance.Pod.UID, Retry: true})
		}
	}
}

func awaitsDevices(w pod.Wait) bool {
	return w.Reason == pod.ReasonNoDevicePlugin || w.Reason == pod.ReasonNoDevices
}

// extendedResources returns the sorted extended resources that a defaulted pod requests.
func extendedResources(p *corev1.Pod) (names []corev1.ResourceName) {
	for name, amount := range admission.Requests(p) {
		if pod.ExtendedResource(name) && !amount.IsZero() {
			names = append(names, name)
		}
	}
	slices.Sort(names)
	return names
}

// checkPlugins holds back a defaulted pod whose device plug-in is not ready. A cluster pod may also request resources
// that an administrator added to the Node, which have no plug-in.
func (n *Node) checkPlugins(p *corev1.Pod) *rejection {
	for _, name := range extendedResources(p) {
		device, known := n.devices[name]
		needsPlugin := known || !pod.FromCluster(p)
		if needsPlugin && !device.Ready {
			return newRejection(pod.ReasonNoDevicePlugin,
				fmt.Sprintf("waiting for the device plug-in of %s to register", name))
		}
	}
	return nil
}

// withDevices adds the healthy devices to a node's resources. They override the Node object, which lags behind.
func (n *Node) withDevices(to admission.Node) admission.Node {
	if len(n.devices) == 0 {
		return to
	}
	_, healthy := pod.DeviceAmounts(n.devices)
	to.Allocatable = to.Allocatable.DeepCopy()
	maps.Copy(to.Allocatable, healthy)
	return to
}
