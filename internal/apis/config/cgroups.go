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

// The drivers of control groups.
const (
	CgroupDriverFS      = "cgroupfs"
	CgroupDriverSystemd = "systemd"
)

// What containers may use of the swap.
const (
	SwapNone    = "NoSwap"
	SwapLimited = "LimitedSwap"
)

// What the kernel keeps of the memory for those who asked for it.
const (
	ReservationNone   = "None"
	ReservationTiered = "TieredReservation"
)

// MemorySwap is about the swap of the machine.
type MemorySwap struct {
	// SwapBehavior is NoSwap (the default) or LimitedSwap, which gives non-critical Burstable pods swap in
	// proportion to their memory request.
	SwapBehavior string `json:"swapBehavior,omitempty"`
}

func (c *Configuration) checkCgroups(l *faultList) {
	root := c.CgroupRoot
	l.check(root == "" || (strings.HasPrefix(root, "/") && strings.Trim(root, "/") != "" && !strings.Contains(root, "..") &&
		!strings.Contains(root, "//")),
		"cgroupRoot", "%q is not the path of a control group below the top, such as /nodelet", root)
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
	l.check(factor == nil || *factor > 0 && *factor <= 1, "memoryThrottlingFactor", "it is not more than 0 and at most 1")
	reservation := c.MemoryReservationPolicy
	l.check(reservation == "" || reservation == ReservationNone || reservation == ReservationTiered, "memoryReservationPolicy",
		"%q is neither %s nor %s", reservation, ReservationNone, ReservationTiered)
	l.check(c.PodPidsLimit == -1 || c.PodPidsLimit > 0, "podPidsLimit", "%d is neither -1 nor more than zero", c.PodPidsLimit)
}

// enforcePods and enforceNothing are what can be enforced of the allocatable.
const (
	enforcePods    = "pods"
	enforceNothing = "none"
)

// Reserved returns what pods do not get.
func (c *Configuration) Reserved() []corev1.ResourceList {
	return []corev1.ResourceList{amounts(c.KubeReserved), amounts(c.SystemReserved)}
}

// amounts reads quantities; Validate lets nothing else through.
func amounts(texts map[string]string) corev1.ResourceList {
	list := corev1.ResourceList{}
	for name, text := range texts {
		if q, err := resource.ParseQuantity(text); err == nil {
			list[corev1.ResourceName(name)] = q
		}
	}
	return list
}

// EnforcesPods reports whether all pods together are limited.
func (c *Configuration) EnforcesPods() bool {
	return slices.Contains(c.EnforceNodeAllocatable, enforcePods)
}

func (c *Configuration) checkNode(l *faultList) {
	for _, of := range []struct {
		field    string
		reserved map[string]string
	}{{"kubeReserved", c.KubeReserved}, {"systemReserved", c.SystemReserved}} {
		for _, name := range slices.Sorted(maps.Keys(of.reserved)) {
			field := of.field + "." + name
			known := name == string(corev1.ResourceCPU) || name == string(corev1.ResourceMemory) || name == string(corev1.ResourceEphemeralStorage)
			l.check(known, field, "it is not cpu, memory or ephemeral-storage")
			q, err := resource.ParseQuantity(of.reserved[name])
			l.check(!known || (err == nil && q.Sign() >= 0), field, "%q is not an amount, such as 500m or 1Gi", of.reserved[name])
		}
	}
	for i, what := range c.EnforceNodeAllocatable {
		l.check(what == enforcePods || what == enforceNothing, fmt.Sprintf("enforceNodeAllocatable[%d]", i),
			"%q is neither %s nor %s: nodelet does not limit what is not a pod", what, enforcePods, enforceNothing)
	}
	l.check(!c.EnforcesPods() || c.CgroupsPerQOS == nil || *c.CgroupsPerQOS, "enforceNodeAllocatable",
		"pods cannot be limited while cgroupsPerQOS is false")
	l.checkLabels("nodeLabels", c.NodeLabels)
}
