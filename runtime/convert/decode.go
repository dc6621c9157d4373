package convert

import (
	"cmp"
	"net/netip"
	"slices"
	"strconv"
	"time"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"
	"k8s.io/apimachinery/pkg/types"
	runtimeapi "k8s.io/cri-api/pkg/apis/runtime/v1"

	"nodelet.dev/nodelet/internal/host/printable"
	"nodelet.dev/nodelet/internal/pod"
)

// Owned returns the pod UID in labels. It also reports whether the UID is set and [LabelOwned] has the nodelet agent's value.
func Owned(labels map[string]string) (types.UID, bool) {
	uid := labels[LabelPodUID]
	return types.UID(uid), labels[LabelOwned] == pod.SharedOwnerLabel && uid != ""
}

// Identity decodes a pod's identity. An invalid grace period yields the default.
func Identity(labels, annotations map[string]string) PodIdentity {
	grace, err := strconv.ParseInt(annotations[AnnotationPodGracePeriod], 10, 64)
	if err != nil || grace < 0 {
		grace = defaultTerminationGracePeriod
	}
	name := cmp.Or(annotations[annotationManifestName], labels[LabelPodName])
	return PodIdentity{
		UID:          types.UID(labels[LabelPodUID]),
		Key:          types.NamespacedName{Namespace: labels[LabelPodNamespace], Name: name},
		Spec:         annotations[AnnotationSpecHash],
		GraceSeconds: grace,
		Source:       annotations[AnnotationSource],
		Origin:       printable.Origin(annotations[AnnotationOrigin]), // earlier nodelet versions did not redact the source URL
	}
}

// Sandbox decodes a listed sandbox. bootID is the node's boot ID; if it is empty, EarlierBoot is false.
// [SandboxDetails] adds the IPs and the network mode.
func Sandbox(s *runtimeapi.PodSandbox, bootID string) SandboxStatus {
	createdIn := s.GetAnnotations()[AnnotationBootID]
	var mirrorName string
	if s.GetAnnotations()[annotationManifestName] != "" {
		mirrorName = s.GetLabels()[LabelPodName]
	}
	return SandboxStatus{
		EarlierBoot: createdIn != "" && bootID != "" && createdIn != bootID,
		ID:          s.GetId(),
		Attempt:     s.GetMetadata().GetAttempt(),
		Ready:       s.GetState() == runtimeapi.PodSandboxState_SANDBOX_READY,
		CreatedAt:   timeFromNanos(s.GetCreatedAt()),
		Made:        s.GetAnnotations()[AnnotationResources],             // CPU and memory at creation
		Users:       parseIDRange(s.GetAnnotations()[AnnotationIDRange]), // host ID range of the user namespace
		MirrorName:  mirrorName,
		Identity:    Identity(s.GetLabels(), s.GetAnnotations()),
	}
}

// SandboxDetails adds the fields of a sandbox's status. Only a ready sandbox has IPs.
func SandboxDetails(out SandboxStatus, status *runtimeapi.PodSandboxStatus) SandboxStatus {
	out.Ready = status.GetState() == runtimeapi.PodSandboxState_SANDBOX_READY
	out.HostNetwork = status.GetLinux().GetNamespaces().GetOptions().GetNetwork() == runtimeapi.NamespaceMode_NODE
	out.IPs = nil
	if !out.Ready || out.HostNetwork {
		return out
	}
	network := status.GetNetwork()
	addresses := []string{network.GetIp()}
	for _, ip := range network.GetAdditionalIps() {
		addresses = append(addresses, ip.GetIp())
	}
	out.IPs = podIPs(addresses)
	return out
}

// podIPs returns the first address of each family. CNI's order is arbitrary, so IPv4 comes first, as for the node.
func podIPs(addresses []string) []string {
	var v4, v6 []string
	for _, text := range addresses {
		switch ip, err := netip.ParseAddr(text); {
		case err != nil:
		case ip.Unmap().Is4():
			v4 = append(v4, ip.Unmap().String())
		default:
			v6 = append(v6, ip.String())
		}
	}
	return slices.Concat(v4[:min(len(v4), 1)], v6[:min(len(v6), 1)])
}

// Container decodes a listed container. [ContainerDetails] adds the fields that only its status has.
func Container(c *runtimeapi.Container) ContainerStatus {
	return ContainerStatus{
		ID:        c.GetId(),
		SandboxID: c.GetPodSandboxId(),
		Name:      cmp.Or(c.GetLabels()[LabelContainerName], c.GetMetadata().GetName()),
		Kind:      pod.ParseKind(c.GetAnnotations()[AnnotationContainerKind]),
		Attempt:   c.GetMetadata().GetAttempt(),
		State:     containerState(c.GetState()),
		Image:     cmp.Or(c.GetAnnotations()[AnnotationContainerImage], c.GetImage().GetUserSpecifiedImage(), c.GetImage().GetImage()),
		ImageID:   c.GetImageRef(),
		Hash:      cmp.Or(c.GetAnnotations()[annotationContainerSpecHash], c.GetAnnotations()[AnnotationHash]),
		Made:      c.GetAnnotations()[AnnotationResources],      // CPU and memory at creation
		Uses:      c.GetAnnotations()[AnnotationConfigDataHash], // hash of the ConfigMap and Secret data
		Inputs:    pod.ParseInputs(c.GetImage().GetImage(), c.GetAnnotations()[annotationInputs]),
		PreStop:   c.GetAnnotations()[AnnotationPreStop],
		// Whether the termination message falls back to the log.
		LogTells:  c.GetAnnotations()[AnnotationTerminationPolicy] == string(corev1.TerminationMessageFallbackToLogsOnError),
		Signal:    c.GetAnnotations()[AnnotationStopSignal],
		CreatedAt: timeFromNanos(c.GetCreatedAt()),
		Devices:   parseDevices(c.GetAnnotations()[AnnotationDevices]),
	}
}

// ContainerDetails adds the fields of a container's status. The state in the status is newer, so it replaces the listed state.
func ContainerDetails(out ContainerStatus, status *runtimeapi.ContainerStatus) ContainerStatus {
	out.State = containerState(status.GetState())
	out.ImageID = status.GetImageRef()
	out.StartedAt = timeFromNanos(status.GetStartedAt())
	out.FinishedAt = timeFromNanos(status.GetFinishedAt())
	if !out.FinishedAt.IsZero() && out.StartedAt.After(out.FinishedAt) {
		// containerd timestamps a start when it processes it, which can be after the exit.
		out.StartedAt = out.FinishedAt
	}
	out.ExitCode = status.GetExitCode()
	out.Reason = status.GetReason()
	out.Message = status.GetMessage()
	out.LogPath = status.GetLogPath()
	out.KnowsSignal = status.GetStopSignal() != runtimeapi.Signal_SIGNAL_RUNTIME_DEFAULT // the runtime has the custom stop signal
	out.Resources = effectiveResources(status.GetResources().GetLinux())
	for _, m := range status.GetMounts() {
		if m.GetRecursiveReadOnly() {
			out.ReadOnlyTrees = append(out.ReadOnlyTrees, m.GetContainerPath())
		}
	}
	if u := status.GetUser().GetLinux(); u != nil {
		out.User = &corev1.ContainerUser{Linux: &corev1.LinuxContainerUser{
			UID: u.GetUid(), GID: u.GetGid(), SupplementalGroups: u.GetSupplementalGroups(),
		}}
	}
	return out
}

func containerState(s runtimeapi.ContainerState) pod.State {
	switch s {
	case runtimeapi.ContainerState_CONTAINER_CREATED:
		return pod.StateCreated
	case runtimeapi.ContainerState_CONTAINER_RUNNING:
		return pod.StateRunning
	case runtimeapi.ContainerState_CONTAINER_EXITED:
		return pod.StateExited
	case runtimeapi.ContainerState_CONTAINER_UNKNOWN:
		return pod.StateUnknown
	}
	return pod.StateUnknown
}

// effectiveResources converts cgroup settings back to quantities. Minimum shares mean no request, and no quota means no
// limit.
func effectiveResources(r *runtimeapi.LinuxContainerResources) *corev1.ResourceRequirements {
	if r == nil {
		return nil
	}
	out := &corev1.ResourceRequirements{}
	if shares := r.GetCpuShares(); shares > minShares && shares <= maxShares {
		milli := (shares*1000 + sharesPerCPU - 1) / sharesPerCPU
		out.Requests = corev1.ResourceList{corev1.ResourceCPU: *resource.NewMilliQuantity(milli, resource.DecimalSI)}
	}
	limits := corev1.ResourceList{}
	if quota, period := r.GetCpuQuota(), r.GetCpuPeriod(); quota > 0 && period > 0 && quota <= maxQuota {
		limits[corev1.ResourceCPU] = *resource.NewMilliQuantity(quota*1000/period, resource.DecimalSI)
	}
	if memory := r.GetMemoryLimitInBytes(); memory > 0 {
		limits[corev1.ResourceMemory] = *resource.NewQuantity(memory, resource.BinarySI)
	}
	if len(limits) > 0 {
		out.Limits = limits
	}
	return out
}

// timeFromNanos converts a CRI timestamp, in which zero means unset.
func timeFromNanos(n int64) time.Time {
	if n <= 0 {
		return time.Time{}
	}
	return time.Unix(0, n).UTC()
}
