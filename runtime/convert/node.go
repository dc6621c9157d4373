package convert

import (
	"path/filepath"
	"strconv"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"
)

// Reasons of configuration errors, as container statuses and events show them.
const (
	ReasonContainerConfig = "CreateContainerConfigError"
	ReasonSandboxConfig   = "ConfigPodSandboxError"
)

// Node holds the node settings that conversions depend on.
type Node struct {
	Name string
	// BootID identifies the current boot. It is empty if unknown.
	BootID string
	// HostIPs are the node's addresses, primary first.
	HostIPs []string
	// PodLogsDir holds one directory per pod.
	PodLogsDir string
	// ResolvConf is the content of the node's resolv.conf.
	ResolvConf    string
	ClusterDNS    []string
	ClusterDomain string
	// Allocatable provides the defaults for unset container limits.
	Allocatable corev1.ResourceList
	// MemoryCapacityBytes is the memory against which requests are weighed for oom_score_adj; zero means the allocatable memory.
	MemoryCapacityBytes int64
	// MinOOMScoreAdj is the lowest oom_score_adj that the runtime is permitted to set.
	MinOOMScoreAdj int64
	// CPU configures the enforcement of CPU limits.
	CPU CPUPolicy
	// Memory configures swap, throttling and memory protection.
	Memory MemoryPolicy
	// HugepageSizes are the page sizes that the hugetlb controller can limit, such as "2MB".
	HugepageSizes []string
	// SeccompDir is where relative Localhost profiles are looked up.
	SeccompDir string
	// SeccompDefault applies RuntimeDefault to containers without a profile.
	SeccompDefault bool
	// SELinux is set if SELinux is enabled on the node.
	SELinux bool
	// MaskedPaths are masked in addition to the defaults.
	MaskedPaths []string
}

// Warning is a non-fatal problem with a pod, to be recorded as an event.
type Warning struct {
	Reason  string
	Message string
}

// LogDir returns the directory of a pod's container logs.
func LogDir(podLogsDir string, p *corev1.Pod) string {
	return filepath.Join(podLogsDir, p.Namespace+"_"+p.Name+"_"+string(p.UID))
}

// LogPath returns the log file of a container instance below LogDir.
func LogPath(container string, attempt uint32) string {
	return filepath.Join(container, strconv.FormatUint(uint64(attempt), 10)+".log")
}

// LogLink returns the name of the link that log collectors look for.
func LogLink(key types.NamespacedName, container, containerID string) string {
	return key.Name + "_" + key.Namespace + "_" + container + "-" + containerID + ".log"
}

// containerFieldPath returns the field path of the container called name.
func containerFieldPath(spec *corev1.PodSpec, name string) string {
	for i := range spec.InitContainers {
		if spec.InitContainers[i].Name == name {
			return "spec.initContainers[" + strconv.Itoa(i) + "]"
		}
	}
	for i := range spec.Containers {
		if spec.Containers[i].Name == name {
			return "spec.containers[" + strconv.Itoa(i) + "]"
		}
	}
	for i := range spec.EphemeralContainers {
		if spec.EphemeralContainers[i].Name == name {
			return "spec.ephemeralContainers[" + strconv.Itoa(i) + "]"
		}
	}
	return "spec"
}
