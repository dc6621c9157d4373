package admission

import (
	"slices"
	"strconv"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"
	"k8s.io/apimachinery/pkg/types"
	"pgregory.net/rapid"

	"nodelet.dev/nodelet/internal/pod"
)

const gi = int64(1) << 30

func admittedPod(uid types.UID, a Amounts) AdmittedPod {
	return AdmittedPod{UID: uid, Requests: resourceList("cpu", cpuQuantity(a.MilliCPU).String(), "memory", memoryQuantity(a.Memory).String())}
}

func request(name string, granted, desired Amounts, edits ...func(*Resize)) Resize {
	r := Resize{UID: types.UID(name), Key: types.NamespacedName{Namespace: "n", Name: name}, Allocated: granted, Desired: desired, QoS: corev1.PodQOSBurstable}
	for _, edit := range edits {
		edit(&r)
	}
	return r
}

// The node has 4 CPUs and 8 GiB of memory.
func TestResizeIsGrantedIfItFits(t *testing.T) {
	node := Amounts{4000, 8 * gi}
	small, other := Amounts{1000, gi}, admittedPod("other", Amounts{2000, 4 * gi})
	tests := []struct {
		name     string
		admitted []AdmittedPod
		granted  Amounts
		desired  Amounts
		reason   string
		message  string
	}{
		{"fits with an existing pod", []AdmittedPod{other}, small, Amounts{2000, 4 * gi}, "", ""},
		{"exact fit on an empty node", nil, small, node, "", ""},
		{
			"insufficient CPU with an existing pod",
			[]AdmittedPod{other},
			small,
			Amounts{2001, gi},
			pod.ResizeDeferred,
			"Not enough free resources on the node: cpu: requested 2001m, other pods hold 2 of 4",
		},
		{
			"insufficient memory with an existing pod",
			[]AdmittedPod{other},
			small,
			Amounts{1000, 4*gi + 1},
			pod.ResizeDeferred,
			"Not enough free resources on the node: memory: requested 4294967297, other pods hold 4.0 GiB of 8.0 GiB",
		},
		{
			"insufficient CPU and memory",
			[]AdmittedPod{other},
			small,
			Amounts{3000, 5 * gi},
			pod.ResizeDeferred,
			"Not enough free resources on the node: cpu: requested 3, other pods hold 2 of 4; memory: requested 5Gi, other pods hold 4.0 GiB of 8.0 GiB",
		},
		{
			"more CPU than the node has", nil, small,
			Amounts{4001, gi},
			pod.ResizeInfeasible,
			"The node is too small: cpu: requested 4001m, the node has 4",
		},
		{
			"infeasible memory and deferred CPU",
			[]AdmittedPod{other},
			small,
			Amounts{3000, 9 * gi},
			pod.ResizeInfeasible,
			"The node is too small: memory: requested 9Gi, the node has 8.0 GiB",
		},
		{"shrinks both", []AdmittedPod{other}, small, Amounts{500, gi / 2}, "", ""},
		{"shrinks on an overcommitted node", []AdmittedPod{admittedPod("big", Amounts{9000, 20 * gi})}, small, Amounts{999, gi}, "", ""},
		{"less CPU and more memory with overcommitted CPU", []AdmittedPod{admittedPod("big", Amounts{9000, gi})}, small, Amounts{999, 2 * gi}, "", ""},
		{"shrinks a pod that exceeds the node", nil, Amounts{9000, gi}, Amounts{8000, gi}, "", ""},
		{"only limits change", []AdmittedPod{admittedPod("big", Amounts{9000, 20 * gi})}, small, small, "", ""},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			r := request("a", tt.granted, tt.desired)
			got := AdmitResizes(node, append(tt.admitted, admittedPod("a", tt.granted)), []Resize{r})
			require.Equal(t, []ResizeResult{{UID: "a", Reason: tt.reason, Message: tt.message}}, got)
		})
	}
}

func TestResizeOrder(t *testing.T) {
	larger, smaller := Amounts{2000, gi}, Amounts{500, gi}
	base := Amounts{1000, gi}
	at := func(s int) func(*Resize) {
		return func(r *Resize) { r.Since = pod.Timestamp{Wall: time.Unix(int64(s), 0), BootID: "b"} }
	}
	class := func(c corev1.PodQOSClass) func(*Resize) { return func(r *Resize) { r.QoS = c } }
	priority := func(n int32) func(*Resize) { return func(r *Resize) { r.Priority = n } }
	want := []Resize{
		request("shrinking", base, smaller, priority(-5), at(90)),
		request("same", base, base, priority(-6), at(90)),
		request("important", base, larger, priority(10), at(80)),
		request("guaranteed", base, larger, class(corev1.PodQOSGuaranteed), at(80)),
		request("early", base, larger, at(10)),
		request("a", base, larger, at(20)),
		request("b", base, larger, at(20)),
		request("besteffort", base, larger, class(corev1.PodQOSBestEffort), at(1)),
		request("unimportant", base, larger, priority(-1), at(1)),
	}
	got := slices.Clone(want)
	slices.Reverse(got)
	slices.SortFunc(got, compareResizes)
	require.Equal(t, want, got)
}

// Resources that one resize frees are available in the same round, and none are granted twice.
func TestResizeRound(t *testing.T) {
	node := Amounts{4000, 8 * gi}
	admitted := []AdmittedPod{admittedPod("a", Amounts{2000, gi}), admittedPod("b", Amounts{1000, gi}), admittedPod("c", Amounts{1000, gi})}
	got := AdmitResizes(node, admitted, []Resize{
		request("b", Amounts{1000, gi}, Amounts{2000, gi}),
		request("c", Amounts{1000, gi}, Amounts{1500, gi}),
		request("a", Amounts{2000, gi}, Amounts{1000, gi}),
	})
	reasons := map[types.UID]string{}
	for _, v := range got {
		reasons[v.UID] = v.Reason
	}
	require.Equal(t, map[types.UID]string{"a": "", "b": "", "c": pod.ResizeDeferred}, reasons)
}

// For any requests, the order is deterministic and the node does not become overcommitted (INV-19).
func TestNoOvercommit(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		amounts := rapid.Custom(func(t *rapid.T) Amounts {
			return Amounts{rapid.Int64Range(0, 6000).Draw(t, "cpu"), rapid.Int64Range(0, 12).Draw(t, "memory") * gi}
		})
		node := Amounts{4000, 8 * gi}
		var admitted []AdmittedPod
		var requests []Resize
		var before Amounts
		for i := range rapid.IntRange(1, 6).Draw(t, "pods") {
			granted := amounts.Draw(t, "granted")
			admitted = append(admitted, admittedPod(types.UID(strconv.Itoa(i)), granted))
			before.MilliCPU += granted.MilliCPU
			before.Memory += granted.Memory
			if rapid.Bool().Draw(t, "resizes") {
				requests = append(requests, request(strconv.Itoa(i), granted, amounts.Draw(t, "desired"), func(r *Resize) {
					r.Priority = rapid.Int32Range(0, 2).Draw(t, "priority")
					r.Since = pod.Timestamp{Wall: time.Unix(rapid.Int64Range(0, 2).Draw(t, "since"), 0)}
				}))
			}
		}
		for _, a := range requests {
			for _, b := range requests {
				require.Equal(t, compareResizes(a, b), -compareResizes(b, a))
				require.Equal(t, a.UID == b.UID, compareResizes(a, b) == 0)
			}
		}
		after := before
		for _, v := range AdmitResizes(node, admitted, requests) {
			i := slices.IndexFunc(requests, func(r Resize) bool { return r.UID == v.UID })
			if v.Reason == "" {
				after.MilliCPU += requests[i].Desired.MilliCPU - requests[i].Allocated.MilliCPU
				after.Memory += requests[i].Desired.Memory - requests[i].Allocated.Memory
			}
		}
		require.LessOrEqual(t, after.MilliCPU, max(node.MilliCPU, before.MilliCPU))
		require.LessOrEqual(t, after.Memory, max(node.Memory, before.Memory))
	})
}

func TestNewResize(t *testing.T) {
	podWithCPU := func(cpu string) *corev1.Pod {
		return &corev1.Pod{
			Namespace: "n", Name: "p", UID: "u",
			Spec: corev1.PodSpec{
				Priority: new(int32(7)), Overhead: corev1.ResourceList{corev1.ResourceCPU: resource.MustParse("10m")},
				Containers: []corev1.Container{{Name: "c", Resources: corev1.ResourceRequirements{
					Requests: corev1.ResourceList{corev1.ResourceCPU: resource.MustParse(cpu)},
				}}},
			},
		}
	}
	got := NewResize(podWithCPU("1"), podWithCPU("2"), pod.Timestamp{BootID: "b"})
	require.Equal(t, Resize{
		UID: "u", Key: types.NamespacedName{Namespace: "n", Name: "p"}, Allocated: Amounts{MilliCPU: 1010}, Desired: Amounts{MilliCPU: 2010},
		Priority: 7, QoS: corev1.PodQOSBurstable, Since: pod.Timestamp{BootID: "b"},
	}, got)
}
