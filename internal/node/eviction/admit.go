package eviction

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	corev1 "k8s.io/api/core/v1"
	schedulinghelper "k8s.io/component-helpers/scheduling/corev1"
	"k8s.io/klog/v2" //nolint:depguard // only the zero Logger, which discards
	"k8s.io/kubectl/pkg/util/qos"

	"nodelet.dev/nodelet/internal/pod"
)

// RejectionMessage returns why node pressure blocks a pod's admission, or "" if it does not.
func RejectionMessage(pressures []Pressure, p *corev1.Pod) string {
	if len(pressures) == 0 || pod.Critical(p) {
		return ""
	}
	var names []string
	for _, c := range pressures {
		names = append(names, string(c.Condition))
	}
	if slices.Equal(names, []string{string(corev1.NodeMemoryPressure)}) {
		if qos.GetPodQOS(p) != corev1.PodQOSBestEffort || toleratesMemoryPressure(p) {
			return ""
		}
	}
	return fmt.Sprintf("The node had condition: [%s].", strings.Join(names, ", "))
}

func toleratesMemoryPressure(p *corev1.Pod) bool {
	taint := corev1.Taint{Key: corev1.TaintNodeMemoryPressure, Effect: corev1.TaintEffectNoSchedule}
	return schedulinghelper.TolerationsTolerateTaint(klog.Logger{}, p.Spec.Tolerations, &taint, false)
}

// Evicted is an evicted pod that is waiting to be restored.
type Evicted struct {
	Pod    *corev1.Pod
	Signal Signal // empty when it is not known
	At     pod.Timestamp
	// Backoff, if set, replaces the minimum wait. A boot ends it.
	Backoff *time.Duration
}

func (e Evicted) mustWait(now pod.Timestamp, minWait time.Duration) bool {
	if e.Backoff != nil {
		return e.At.BootID == now.BootID && e.At.Since(now) < *e.Backoff
	}
	return e.At.Age(now) < minWait
}

// NextToRestore selects the pod to restore, by priority and then by longest wait. A pod is eligible once it has waited
// for minWait or its back-off, the pressure that evicted it has cleared, and it would be admitted.
func NextToRestore(waiting []Evicted, pressures []Pressure, now pod.Timestamp, minWait time.Duration) (Evicted, bool) {
	eligible := slices.DeleteFunc(slices.Clone(waiting), func(e Evicted) bool {
		if e.mustWait(now, minWait) || RejectionMessage(pressures, e.Pod) != "" {
			return true
		}
		return slices.ContainsFunc(pressures, func(p Pressure) bool { return e.Signal == "" || p.Condition == e.Signal.Condition() })
	})
	if len(eligible) == 0 {
		return Evicted{}, false
	}
	return slices.MinFunc(eligible, func(a, b Evicted) int {
		return cmp.Or(cmp.Compare(pod.Priority(b.Pod), pod.Priority(a.Pod)), cmp.Compare(b.At.Since(now), a.At.Since(now)),
			pod.CompareKeys(pod.KeyOf(a.Pod), pod.KeyOf(b.Pod)))
	}), true
}
