package pod

import (
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"
)

// Reasons of a pod or container that waits for devices.
const (
	ReasonNoDevicePlugin = "WaitingForDevicePlugin"
	ReasonNoDevices      = "DevicesUnavailable" // too few are healthy and free
	ReasonAllocateFailed = "DeviceAllocationFailed"
)

// IsDeviceReason reports whether a waiting reason means that devices could not be assigned.
func IsDeviceReason(reason string) bool {
	return reason == ReasonNoDevicePlugin || reason == ReasonNoDevices || reason == ReasonAllocateFailed
}

// DeviceResource is an extended resource that a device plug-in provides.
type DeviceResource struct {
	// Capacity is the number of devices that the plug-in listed last.
	Capacity int64
	// Healthy is zero unless Ready is set.
	Healthy int64
	// Ready means that the plug-in is connected and has listed its devices.
	Ready bool
}

// DeviceAmounts returns the capacity and the allocatable amount of each resource.
func DeviceAmounts(resources map[corev1.ResourceName]DeviceResource) (capacity, allocatable corev1.ResourceList) {
	capacity, allocatable = corev1.ResourceList{}, corev1.ResourceList{}
	for name, r := range resources {
		capacity[name] = *resource.NewQuantity(r.Capacity, resource.DecimalSI)
		allocatable[name] = *resource.NewQuantity(r.Healthy, resource.DecimalSI)
	}
	return capacity, allocatable
}

// DeviceIDs are the devices of one container.
type DeviceIDs map[corev1.ResourceName][]string

// DeviceEdits are the additions of device plug-ins to a container.
type DeviceEdits struct {
	Env         map[string]string `json:"env,omitempty"`
	Mounts      []Mount           `json:"mounts,omitempty"` // includes device nodes
	Annotations map[string]string `json:"annotations,omitempty"`
	// CDI are names in the Container Device Interface, which the runtime resolves.
	CDI []string `json:"cdi,omitempty"`
	// IDs are recorded on the container, so that they survive the loss of the state file.
	IDs DeviceIDs `json:"-"`
}
