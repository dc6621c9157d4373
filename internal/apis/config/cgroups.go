package config

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"
)

// Values of cgroupDriver.
const (
	CgroupDriverFS      = "cgroupfs"
	CgroupDriverSystemd = "systemd"
)

// Values of memorySwap.swapBehavior.
const (
	SwapNone    = "NoSwap"
	SwapLimited = "LimitedSwap"
)

// Values of memoryReservationPolicy.
const (
	ReservationNone   = "None"
	ReservationTiered = "TieredReservation"
)

// MemorySwap configures swap for containers.
type MemorySwap struct {
	// SwapBehavior is NoSwap (the default) or LimitedSwap, which gives non-critical Burstable pods swap in
	// proportion to their memory request.
	SwapBehavior string `json:"swapBehavior,omitempty"`
}

func (c *Configuration) checkCgroups(l *errorList) {
	root := c.CgroupRoot
	l.check(root == "" || (strings.HasPrefix(root, "/") && strings.Trim(root, "/") != "" && !strings.Contains(root, "..") &&
		!strings.Contains(root, "//")),
		"cgroupRoot", "%q is not an absolute cgroup path below the root, such as /nodelet", root)
	driver := c.CgroupDriver
	l.check(driver == "" || driver == CgroupDriverFS || driver == CgroupDriverSystemd, "cgroupDriver", "%q is neither %s nor %s",
		driver, CgroupDriverFS, CgroupDriverSystemd)
	if d := c.CPUCFSQuotaPeriod; d != nil {
		l.check(d.Duration >= time.Millisecond && d.Duration <= time.Second, "cpuCFSQuotaPeriod", "%s is not between 1ms and 1s", d.Duration)
	}
	swap := c.MemorySwap.SwapBehavior
	l.check(swap == "" || swap == SwapNone || swap == SwapLimited, "memorySwap.swapBehavior", "%q is neither %s nor %s",
		swap, SwapNone, SwapLimited)
	factor := c.MemoryThrottlingFactor
	l.check(factor == nil || *factor > 0 && *factor <= 1, "memoryThrottlingFactor", "must be greater than 0 and at most 1")
	reservation := c.MemoryReservationPolicy
	l.check(reservation == "" || reservation == ReservationNone || reservation == ReservationTiered, "memoryReservationPolicy",
		"%q is neither %s nor %s", reservation, ReservationNone, ReservationTiered)
	l.check(c.PodPidsLimit == -1 || c.PodPidsLimit > 0, "podPidsLimit", "%d is neither -1 nor more than zero", c.PodPidsLimit)
}

// Values of enforceNodeAllocatable.
const (
	enforcePods = "pods"
	enforceNone = "none"
)

// Reserved returns kubeReserved and systemReserved.
func (c *Configuration) Reserved() []corev1.ResourceList {
	return []corev1.ResourceList{parseQuantities(c.KubeReserved), parseQuantities(c.SystemReserved)}
}

// parseQuantities parses quantities. It skips invalid ones, which Validate rejects.
func parseQuantities(texts map[string]string) corev1.ResourceList {
	list := corev1.ResourceList{}
	for name, text := range texts {
		if q, err := resource.ParseQuantity(text); err == nil {
			list[corev1.ResourceName(name)] = q
		}
	}
	return list
}

// EnforcesPods reports whether node allocatable is enforced on the parent cgroup of all pods.
func (c *Configuration) EnforcesPods() bool {
	return slices.Contains(c.EnforceNodeAllocatable, enforcePods)
}

func (c *Configuration) checkNode(l *errorList) {
	for _, setting := range []struct {
		field    string
		reserved map[string]string
	}{{"kubeReserved", c.KubeReserved}, {"systemReserved", c.SystemReserved}} {
		for _, name := range slices.Sorted(maps.Keys(setting.reserved)) {
			field := setting.field + "." + name
			known := name == string(corev1.ResourceCPU) || name == string(corev1.ResourceMemory) || name == string(corev1.ResourceEphemeralStorage)
			l.check(known, field, "must be cpu, memory or ephemeral-storage")
			q, err := resource.ParseQuantity(setting.reserved[name])
			l.check(!known || (err == nil && q.Sign() >= 0), field, "%q is not a quantity, such as 500m or 1Gi", setting.reserved[name])
		}
	}
	for i, target := range c.EnforceNodeAllocatable {
		l.check(target == enforcePods || target == enforceNone, fmt.Sprintf("enforceNodeAllocatable[%d]", i),
			"%q is neither %s nor %s: nodelet enforces limits only on pods", target, enforcePods, enforceNone)
	}
	l.check(!c.EnforcesPods() || c.CgroupsPerQOS == nil || *c.CgroupsPerQOS, "enforceNodeAllocatable",
		"pods cannot be limited while cgroupsPerQOS is false")
	l.checkLabels("nodeLabels", c.NodeLabels)
}
