package runtime

import "nodelet.dev/nodelet/internal/pod"

// PodStatus is the state of a pod's sandboxes and containers in the runtime. It must not be modified.
//
//	TakenAt, DoneAt time.Time                  when the inspection began and ended
//	Sandboxes       []Sandbox                  newest first; none if the pod is gone
//	Containers      []convert.ContainerStatus  every instance that the runtime still has, newest first
//
// Its methods include:
//
//	Newest() (Sandbox, bool)
//	Latest(name string) (convert.ContainerStatus, bool)  the current instance of a container
//	Live() bool                                          a sandbox is ready, or a container may be running
type PodStatus = pod.Observation

// ContainerEvent reports that a container or sandbox may have changed state.
//
//	UID    types.UID  of the pod; empty if it is unknown
//	ID     string     of the container or sandbox
//	Exited bool
type ContainerEvent = pod.ContainerEvent

// Sandbox is the status of a pod sandbox. It embeds Identity, a [convert.PodIdentity], which has the pod's UID, its Key with
// Namespace and Name, and its GraceSeconds.
//
//	ID          string
//	Attempt     uint32     counts the pod's sandboxes from 0
//	Ready       bool
//	CreatedAt   time.Time
//	HostNetwork bool
//	IPs         []string   primary first; none on the host network
//	EarlierBoot bool       it predates the last reboot; known only with Options.Node.BootID
//	Users       IDRange    of its user namespace, or zero
//	MirrorName  string     see SandboxRequest
//	Made        string     its resources at creation, encoded
type Sandbox = pod.Sandbox

// Mount is a volume mount that has been resolved to its source on the node.
//
//	HostPath, ContainerPath       string
//	ReadOnly                      bool
//	RecursiveReadOnly             corev1.RecursiveReadOnlyMode
//	Propagation                   corev1.MountPropagationMode
//	SkipSELinuxRelabel            bool
//	Image, ImageRef, ImageSubPath string  an image to mount instead of HostPath, its resolved form, and a path in it
//	DevicePermissions             string  some of "rwm"; if set, HostPath is a device
type Mount = pod.Mount

// DeviceEdits are the container edits that device plug-ins request.
//
//	Env, Annotations map[string]string
//	Mounts           []Mount                           including devices
//	CDI              []string                          names in the Container Device Interface
//	IDs              map[corev1.ResourceName][]string  the devices, which are recorded on the container
type DeviceEdits = pod.DeviceEdits

// IDRange is the range of host IDs that a user namespace maps to: Length IDs from First, both of type uint32. The zero
// value means the host's user namespace.
type IDRange = pod.IDRange

// Resources has CPURequest and CPULimit in millicores, and MemoryRequest and MemoryLimit in bytes. Each is an int64, and zero
// means unset.
type Resources = pod.Resources

// Error is a failure with a class. A pointer to it implements error, and unwraps to Err.
//
//	Class  ErrorClass  see also ClassOf
//	Reason string      for a container's status, such as "ErrImagePull"; may be empty
//	Err    error
type Error = pod.Error
