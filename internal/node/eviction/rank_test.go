package eviction_test

import (
	"math/rand/v2"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"

	"nodelet.dev/nodelet/internal/node/eviction"
	"nodelet.dev/nodelet/internal/pod"
)

// newPod returns a pod with a priority, and memory and disk requests.
func newPod(name string, priority int32, memory, disk string) *corev1.Pod {
	p := &corev1.Pod{Namespace: "n", Name: name, Spec: corev1.PodSpec{Priority: &priority, Containers: []corev1.Container{{Name: "c"}}}}
	requests := corev1.ResourceList{}
	if memory != "" {
		requests[corev1.ResourceMemory] = resource.MustParse(memory)
	}
	if disk != "" {
		requests[corev1.ResourceEphemeralStorage] = resource.MustParse(disk)
	}
	p.Spec.Containers[0].Resources.Requests = requests
	return p
}

// withUsage returns a pod with the given usage.
func withUsage(p *corev1.Pod, memory, processes, rootfs, logs, volume int64) eviction.Pod {
	return eviction.Pod{
		Pod: p, MemoryBytes: memory, Processes: processes,
		Containers: []eviction.Container{{Name: "c", MemoryBytes: memory, RootFS: eviction.Usage{Bytes: rootfs, Inodes: rootfs / mi}, Logs: eviction.Usage{Bytes: logs, Inodes: 1}}},
		Volumes:    map[string]eviction.Usage{"v": {Bytes: volume, Inodes: volume / mi}},
	}
}

// order returns the pod names in eviction order.
func order(s eviction.Signal, dedicatedImageFS bool, pods []eviction.Pod) []string {
	var names []string
	for {
		v, found := eviction.Victim(s, dedicatedImageFS, pods)
		if !found {
			return names
		}
		names = append(names, v.Pod.Name)
		var rest []eviction.Pod
		for _, p := range pods {
			if p.Pod.Name != v.Pod.Name {
				rest = append(rest, p)
			}
		}
		pods = rest
	}
}

func TestVictims(t *testing.T) {
	critical := withUsage(newPod("critical", pod.CriticalPriority, "", ""), 99*gi, 999, 99*gi, 99*gi, 99*gi)
	for _, c := range []struct {
		name             string
		s                eviction.Signal
		dedicatedImageFS bool
		pods             []eviction.Pod
		want             []string
	}{
		{"memory: exceeds request, then priority, then excess usage", eviction.Memory, false, []eviction.Pod{
			withUsage(newPod("within-low", 0, "2Gi", ""), gi, 0, 0, 0, 0),
			withUsage(newPod("within-lower-use", 0, "2Gi", ""), mi, 0, 0, 0, 0),
			withUsage(newPod("over-high", 9, "", ""), 9*gi, 0, 0, 0, 0),
			withUsage(newPod("over-low-little", 1, "1Gi", ""), gi+mi, 0, 0, 0, 0),
			withUsage(newPod("over-low-much", 1, "", ""), gi, 0, 0, 0, 0),
		}, []string{"over-low-much", "over-low-little", "over-high", "within-low", "within-lower-use"}},
		{"allocatable memory ranks like memory", eviction.AllocatableMemory, false, []eviction.Pod{
			withUsage(newPod("a", 0, "2Gi", ""), gi, 0, 0, 0, 0), withUsage(newPod("b", 9, "", ""), mi, 0, 0, 0, 0),
		}, []string{"b", "a"}},
		{"PIDs: priority, then process count", eviction.PIDs, false, []eviction.Pod{
			withUsage(newPod("few", 0, "", ""), 9*gi, 1, 0, 0, 0), withUsage(newPod("important", 1, "", ""), 0, 100, 0, 0, 0), withUsage(newPod("many", 0, "", ""), 0, 9, 0, 0, 0),
		}, []string{"many", "few", "important"}},
		{"single file system: rootfs, logs and volumes", eviction.NodeFS, false, []eviction.Pod{
			withUsage(newPod("rootfs", 0, "", ""), 0, 0, 3*gi, 0, 0), withUsage(newPod("logs", 0, "", ""), 0, 0, 0, 2*gi, 0),
			withUsage(newPod("volume", 0, "", ""), 0, 0, 0, 0, gi), withUsage(newPod("within", 0, "", "9Gi"), 0, 0, 8*gi, 0, 0),
			withUsage(newPod("important", 5, "", ""), 0, 0, 9*gi, 0, 0),
		}, []string{"rootfs", "logs", "volume", "important", "within"}},
		{"separate nodefs: logs and volumes", eviction.NodeFS, true, []eviction.Pod{
			withUsage(newPod("rootfs", 0, "", ""), 0, 0, 9*gi, 0, 0), withUsage(newPod("both", 0, "", ""), 0, 0, 0, gi, gi), withUsage(newPod("volume", 0, "", ""), 0, 0, 0, 0, gi),
		}, []string{"both", "volume", "rootfs"}},
		{"separate imagefs: writable layers", eviction.ImageFS, true, []eviction.Pod{
			withUsage(newPod("logs", 0, "", ""), 0, 0, 0, 9*gi, 9*gi), withUsage(newPod("rootfs", 0, "", ""), 0, 0, mi, 0, 0),
		}, []string{"rootfs", "logs"}},
		{"inodes: requests are ignored", eviction.NodeFSInodes, true, []eviction.Pod{
			withUsage(newPod("few", 0, "", "9Gi"), 0, 0, 0, 0, mi), withUsage(newPod("many", 0, "", "9Gi"), 0, 0, 0, 0, 9*mi),
		}, []string{"many", "few"}},
		{"ties are broken by name", eviction.Memory, false, []eviction.Pod{
			withUsage(newPod("b", 0, "", ""), gi, 0, 0, 0, 0), withUsage(newPod("a", 0, "", ""), gi, 0, 0, 0, 0),
		}, []string{"a", "b"}},
		{"no candidates", eviction.Memory, false, nil, nil},
	} {
		t.Run(c.name, func(t *testing.T) {
			require.Equal(t, c.want, order(c.s, c.dedicatedImageFS, append(c.pods, critical)))
		})
	}
}

// The victim is never critical, and does not depend on the input order (INV-30).
func TestVictimProperty(t *testing.T) {
	for seed := range uint64(200) {
		rnd := rand.New(rand.NewPCG(seed, 7))
		var pods []eviction.Pod
		ordinary := 0
		for i := range rnd.IntN(8) {
			priority := []int32{-5, 0, 7, pod.CriticalPriority, pod.NodeCriticalPriority}[rnd.IntN(5)]
			if priority < pod.CriticalPriority {
				ordinary++
			}
			p := newPod(string(rune('a'+i)), priority, []string{"", "1Gi"}[rnd.IntN(2)], []string{"", "1Gi"}[rnd.IntN(2)])
			pods = append(pods, withUsage(p, rnd.Int64N(2*gi), rnd.Int64N(9), rnd.Int64N(2*gi), rnd.Int64N(2*gi), rnd.Int64N(2*gi)))
		}
		for _, s := range eviction.Signals() {
			dedicatedImageFS := rnd.IntN(2) == 0
			first := order(s, dedicatedImageFS, pods)
			require.Len(t, first, ordinary, "seed %d", seed)
			rnd.Shuffle(len(pods), func(i, j int) { pods[i], pods[j] = pods[j], pods[i] })
			require.Equal(t, first, order(s, dedicatedImageFS, pods), "seed %d", seed)
		}
	}
}

func TestExceededLimit(t *testing.T) {
	limited := func(limits ...string) *corev1.Pod {
		p := newPod("a", 0, "", "")
		p.Spec.Containers = nil
		for i, l := range limits {
			c := corev1.Container{Name: []string{"c", "d"}[i]}
			if l != "" {
				c.Resources.Limits = corev1.ResourceList{corev1.ResourceEphemeralStorage: resource.MustParse(l)}
			}
			p.Spec.Containers = append(p.Spec.Containers, c)
		}
		return p
	}
	withVolume := func(p *corev1.Pod, limit string, medium corev1.StorageMedium) *corev1.Pod {
		v := corev1.Volume{Name: "v", EmptyDir: &corev1.EmptyDirVolumeSource{Medium: medium}}
		if limit != "" {
			v.EmptyDir.SizeLimit = new(resource.MustParse(limit))
		}
		p.Spec.Volumes = []corev1.Volume{v}
		return p
	}
	for _, c := range []struct {
		name    string
		p       eviction.Pod
		limited bool
		want    *eviction.LimitViolation
	}{
		{"no limits", withUsage(limited(""), 0, 0, 9*gi, 9*gi, 9*gi), false, nil},
		{"emptyDir at its sizeLimit", withUsage(withVolume(limited(""), "1Mi", ""), 0, 0, 0, 0, mi), true, nil},
		{
			"emptyDir over its sizeLimit", withUsage(withVolume(limited(""), "1Mi", ""), 0, 0, 0, 0, mi+1), true,
			&eviction.LimitViolation{Signal: eviction.EmptyDirLimit, Message: `Usage of EmptyDir volume "v" exceeds the limit "1Mi".`, Volumes: []string{"v"}},
		},
		{"an emptyDir in memory", withUsage(withVolume(limited(""), "1Mi", corev1.StorageMediumMemory), 0, 0, 0, 0, gi), false, nil},
		{"zero sizeLimit is unlimited", withUsage(withVolume(limited(""), "0", ""), 0, 0, 0, 0, gi), false, nil},
		{"a container at its limit", withUsage(limited("2Mi"), 0, 0, mi, mi, 0), true, nil},
		{
			"pod over the sum of container limits", withUsage(withVolume(limited("1Mi"), "", ""), 0, 0, mi, 0, 1), true,
			&eviction.LimitViolation{Signal: eviction.PodLimit, Message: "Pod ephemeral local storage usage exceeds the total limit of containers 1Mi.", Volumes: []string{"v"}},
		},
		{
			"a hosts file that a container wrote",
			eviction.Pod{Pod: limited("1Mi"), Files: eviction.Usage{Bytes: mi + 1}},
			true,
			&eviction.LimitViolation{Signal: eviction.PodLimit, Message: "Pod ephemeral local storage usage exceeds the total limit of containers 1Mi."},
		},
		{
			"one container over its own limit, within the sum", withUsage(limited("1Mi", "1Gi"), 0, 0, mi, 1, 0), true,
			&eviction.LimitViolation{Signal: eviction.ContainerLimit, Message: `Container c exceeded its local ephemeral storage limit "1Mi".`},
		},
		{"second container has no limit", withUsage(limited("1Gi", ""), 0, 0, mi, 1, 0), true, nil},
	} {
		t.Run(c.name, func(t *testing.T) {
			require.Equal(t, c.limited, eviction.HasStorageLimit(c.p.Pod))
			require.Equal(t, c.want, eviction.ExceededLimit(c.p))
		})
	}
}

func TestReclaimableVolumes(t *testing.T) {
	p := newPod("a", 0, "", "")
	p.Spec.Volumes = []corev1.Volume{
		{Name: "d", EmptyDir: &corev1.EmptyDirVolumeSource{}},
		{Name: "m", EmptyDir: &corev1.EmptyDirVolumeSource{Medium: corev1.StorageMediumMemory}},
		{Name: "h", HostPath: &corev1.HostPathVolumeSource{Path: "/"}},
	}
	for s, want := range map[eviction.Signal][]string{
		eviction.Memory: {"m"}, eviction.AllocatableMemory: {"m"}, eviction.NodeFS: {"d"}, eviction.NodeFSInodes: {"d"}, eviction.ImageFS: {"d"},
		eviction.PIDs: nil, eviction.EmptyDirLimit: nil,
	} {
		require.Equal(t, want, eviction.ReclaimableVolumes(p, s), s)
	}
}

func TestRejectionMessage(t *testing.T) {
	pressuresOf := func(list ...corev1.NodeConditionType) []eviction.Pressure {
		var out []eviction.Pressure
		for _, c := range list {
			out = append(out, eviction.Pressure{Condition: c})
		}
		return out
	}
	memory, disk := pressuresOf(corev1.NodeMemoryPressure), pressuresOf(corev1.NodeDiskPressure)
	bestEffort, burstable := newPod("a", 0, "", ""), newPod("b", 0, "1Mi", "")
	critical := newPod("c", pod.CriticalPriority, "", "")
	tolerant := newPod("d", 0, "", "")
	tolerant.Spec.Tolerations = []corev1.Toleration{{Key: corev1.TaintNodeMemoryPressure, Operator: corev1.TolerationOpExists, Effect: corev1.TaintEffectNoSchedule}}
	require.Empty(t, eviction.RejectionMessage(nil, bestEffort))
	require.Equal(t, "The node had condition: [MemoryPressure].", eviction.RejectionMessage(memory, bestEffort))
	require.Empty(t, eviction.RejectionMessage(memory, burstable))
	require.Empty(t, eviction.RejectionMessage(memory, tolerant))
	require.Empty(t, eviction.RejectionMessage(memory, critical))
	require.Equal(t, "The node had condition: [DiskPressure].", eviction.RejectionMessage(disk, burstable))
	require.NotEmpty(t, eviction.RejectionMessage(disk, tolerant))
	require.Empty(t, eviction.RejectionMessage(disk, critical))
	require.Equal(t, "The node had condition: [MemoryPressure, PIDPressure].", eviction.RejectionMessage(pressuresOf(corev1.NodeMemoryPressure, corev1.NodePIDPressure), burstable))
}

// Pods are restored one at a time, and only when eligible.
func TestNextToRestore(t *testing.T) {
	evicted := func(name string, priority int32, memory string, s eviction.Signal, since time.Duration) eviction.Evicted {
		return eviction.Evicted{Pod: newPod(name, priority, memory, ""), Signal: s, At: at(since)}
	}
	now := at(time.Hour)
	next := func(pressures []eviction.Pressure, waiting ...eviction.Evicted) string {
		e, found := eviction.NextToRestore(waiting, pressures, now, transitionPeriod)
		if !found {
			return ""
		}
		return e.Pod.Name
	}
	memory := []eviction.Pressure{{Condition: corev1.NodeMemoryPressure}}
	disk := []eviction.Pressure{{Condition: corev1.NodeDiskPressure}}
	require.Empty(t, next(nil))
	require.Equal(t, "b", next(nil, evicted("a", 0, "", eviction.Memory, 0), evicted("b", 5, "", eviction.PIDs, time.Minute)))
	require.Equal(t, "b", next(nil, evicted("a", 0, "", eviction.Memory, time.Minute), evicted("b", 0, "", eviction.Memory, 0)))
	require.Empty(t, next(nil, evicted("a", 0, "", eviction.Memory, time.Hour-transitionPeriod+1)), "the minimum wait has not elapsed")
	require.Empty(t, next(memory, evicted("a", 0, "1Mi", eviction.Memory, 0)), "the pressure persists")
	require.Equal(t, "a", next(memory, evicted("a", 0, "1Mi", eviction.EmptyDirLimit, 0)), "a pod limit is independent of node pressure")
	require.Empty(t, next(memory, evicted("a", 0, "", eviction.EmptyDirLimit, 0)), "admission would reject the pod")
	require.Empty(t, next(disk, evicted("a", 0, "1Mi", eviction.Memory, 0)))
	require.Empty(t, next(memory, evicted("a", 0, "1Mi", "", 0)), "an unknown signal waits for all conditions")
	require.Equal(t, "a", next(nil, evicted("a", 0, "1Mi", "", 0)))
}
