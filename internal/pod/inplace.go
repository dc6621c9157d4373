package pod

import (
	"errors"
	"slices"
	"strconv"
	"strings"
	"time"

	corev1 "k8s.io/api/core/v1"
)

// InPlaceGate is OpenKruise's readiness gate that makes a pod unready during an in-place update.
const InPlaceGate corev1.PodConditionType = "InPlaceUpdateReady"

// InPlaceGraceAnnotation is the number of seconds between setting InPlaceGate to False and stopping the old container,
// so that clients notice and in-flight requests finish.
const InPlaceGraceAnnotation = "nodelet.dev/inplace-update-grace-seconds"

// HasInPlaceGate reports whether the agent manages InPlaceGate for a pod. For a cluster pod, a controller does.
func HasInPlaceGate(p *corev1.Pod) bool {
	isGate := func(g corev1.PodReadinessGate) bool { return g.ConditionType == InPlaceGate }
	return !FromCluster(p) && slices.ContainsFunc(p.Spec.ReadinessGates, isGate)
}

// AlwaysSwaps reports whether a pod's containers restart in its sandbox even where a new pod would behave differently. That is so
// for a pod without rollouts, and for a template that asks for it.
func AlwaysSwaps(p *corev1.Pod) bool {
	hasRollouts := FromWorkload(p) && !RunsToCompletion(&p.Spec)
	return !hasRollouts || p.Annotations[KeepEmptyDirsAnnotation] == "true" || HasInPlaceGate(p)
}

// RestartNeedsNewSandbox reports whether a requested restart gives a pod a new sandbox, which keeps its emptyDirs. A container that
// restarted in place would find its old routes, would lose its native sidecar before its last writes, or could start a new build
// without the migration of an init container. containers is [RestartRequest.Containers].
func RestartNeedsNewSandbox(p *corev1.Pod, containers []string) bool {
	changesNetwork := slices.ContainsFunc(LongRunningContainers(&p.Spec), func(name string) bool {
		c, _ := Find(&p.Spec, name)
		return CanChangePodNetwork(&p.Spec, c)
	})
	needsNewSandbox := changesNetwork || (len(p.Spec.InitContainers) > 0 && !InitFillsEmptyDir(&p.Spec))
	return mayLeaveSandbox(p, containers) && needsNewSandbox
}

// RestartNeedsNewPod reports whether the restart of a workload replaces a pod, because an init container must run again, and could
// fail on its old files. The restart of a single pod never replaces it, because a new pod could get another version.
func RestartNeedsNewPod(p *corev1.Pod, containers []string) bool {
	return mayLeaveSandbox(p, containers) && InitFillsEmptyDir(&p.Spec)
}

// mayLeaveSandbox reports whether a restart concerns all containers of a pod that does not ask for swaps.
func mayLeaveSandbox(p *corev1.Pod, containers []string) bool {
	restartsAll := len(containers) == 0 || len(containers) == len(LongRunningContainers(&p.Spec))
	return restartsAll && !AlwaysSwaps(p)
}

// InitFillsEmptyDir reports whether a regular init container can write to an emptyDir. Its second run on that emptyDir could overwrite
// the program's data, or fail for good, as git clone does.
func InitFillsEmptyDir(spec *corev1.PodSpec) bool {
	return slices.ContainsFunc(spec.InitContainers, func(c corev1.Container) bool {
		isWrittenEmptyDir := func(v corev1.Volume) bool { return IsEmptyDir(&v) && writesVolume(&c, v.Name) }
		return !IsSidecar(&c) && slices.ContainsFunc(spec.Volumes, isWrittenEmptyDir)
	})
}

// CanChangePodNetwork reports whether a container can leave routes, interfaces or firewall rules in the pod's own network namespace.
func CanChangePodNetwork(spec *corev1.PodSpec, c *corev1.Container) bool {
	security := c.SecurityContext
	switch {
	case spec.HostNetwork || security == nil:
		return false
	case security.Privileged != nil && *security.Privileged:
		return true
	case security.Capabilities == nil:
		return false
	}
	// The runtime applies ALL before single capabilities, and in both steps a drop overrides an add.
	for _, name := range []string{"NET_ADMIN", "ALL"} {
		matches := func(given corev1.Capability) bool { return CapabilityName(given) == name }
		if slices.ContainsFunc(security.Capabilities.Drop, matches) {
			return false
		}
		if slices.ContainsFunc(security.Capabilities.Add, matches) {
			return true
		}
	}
	return false
}

// ResizeRestarts reports whether a pod asks for a restart of a container that runs with other resources than its spec has.
func ResizeRestarts(p *corev1.Pod, c *corev1.Container, current Resources) bool {
	desired := ResourcesOfContainer(&p.Spec, c)
	if desired.LowersMemoryLimit(current) && !Injected(c) && RestartsOnLowerMemoryLimit(p) {
		return true
	}
	return slices.ContainsFunc(c.ResizePolicy, func(policy corev1.ContainerResizePolicy) bool {
		return policy.RestartPolicy == corev1.RestartContainer && !current.Same(policy.ResourceName, desired)
	})
}

// CapabilityName returns the name of a capability in upper case, without the prefix CAP_.
func CapabilityName(c corev1.Capability) string {
	return strings.TrimPrefix(strings.ToUpper(string(c)), "CAP_")
}

// ParseInPlaceGrace parses the value of InPlaceGraceAnnotation.
func ParseInPlaceGrace(p *corev1.Pod, text string) (time.Duration, error) {
	n, err := strconv.ParseInt(text, 10, 32)
	switch {
	case err != nil || n < 0:
		return 0, errors.New("must be a non-negative number of seconds, such as 10")
	case !HasInPlaceGate(p):
		return 0, errors.New("requires the readiness gate " + string(InPlaceGate))
	}
	return time.Duration(n) * time.Second, nil
}

// InPlaceGrace returns the duration in a pod's InPlaceGraceAnnotation, or 0.
func InPlaceGrace(p *corev1.Pod) time.Duration {
	d, err := ParseInPlaceGrace(p, p.Annotations[InPlaceGraceAnnotation])
	if err != nil {
		return 0 // unset, or stored before validation rejected such values
	}
	return d
}

// InPlace is the state of an in-place update during which InPlaceGate is False.
type InPlace struct {
	// Since is when the gate became False.
	Since Timestamp `json:"since"`
	// Containers maps each updated container that is not yet ready to the hash of its desired spec.
	Containers map[string]string `json:"containers"`
}

// ConditionUpdatePending is True while an update of the pod is blocked by admission or a missing image.
const ConditionUpdatePending corev1.PodConditionType = "nodelet.dev/UpdatePending"
