package convert

import "nodelet.dev/nodelet/internal/pod"

// SandboxStatus is the state of a sandbox in the runtime, with its ID, Ready, IPs and the pod's UID and Key.
// See [nodelet.dev/nodelet/runtime.Sandbox].
type SandboxStatus = pod.Sandbox

// ContainerStatus is the state of one instance of a container in the runtime. Its method Live reports whether it may have a process.
//
//	ID, SandboxID, Name              string
//	Kind                             ContainerKind
//	Attempt                          uint32     the restart count
//	State                            its String method returns "created", "running", "exited" or "unknown"
//	Image, ImageID                   string     as in the spec, and as the runtime resolved it
//	CreatedAt, StartedAt, FinishedAt time.Time
//	ExitCode                         int32
//	Reason, Message                  string     of the exit, such as "OOMKilled"
//	LogPath                          string
//	Resources                        *corev1.ResourceRequirements  nil if the runtime reports none
//	User                             *corev1.ContainerUser         nil if the runtime reports none
//
// The other fields are for the worker.
type ContainerStatus = pod.Container

// PodIdentity identifies the pod of a sandbox or container. It suffices to stop a pod whose spec is lost.
//
//	UID            types.UID
//	Key            types.NamespacedName
//	GraceSeconds   int64   the termination grace period
//	Spec           string  the SpecHash of the request
//	Source, Origin string  where the nodelet agent read the pod
type PodIdentity = pod.Identity

// ContainerKind is the role of a container. Its String method returns "normal", "init", "sidecar", "ephemeral" or "unknown".
type ContainerKind = pod.Kind

// Mount is a HostPath that is mounted at a ContainerPath, and may be ReadOnly. See [nodelet.dev/nodelet/runtime.Mount].
type Mount = pod.Mount

// DeviceEdits are the Env, Mounts, Annotations and CDI devices that device plug-ins request.
// See [nodelet.dev/nodelet/runtime.DeviceEdits].
type DeviceEdits = pod.DeviceEdits

// IDRange is the range of host IDs that a user namespace maps to: Length IDs from First, both of type uint32.
type IDRange = pod.IDRange

// ObjectKey identifies a ConfigMap or Secret. It embeds NamespacedName of package types, and so has Namespace and Name. Its
// field Cluster is true only for a pod with the annotation kubernetes.io/config.source: api.
type ObjectKey = pod.ObjectKey

// Resources are CPURequest, CPULimit, MemoryRequest and MemoryLimit. See [nodelet.dev/nodelet/runtime.Resources].
type Resources = pod.Resources
