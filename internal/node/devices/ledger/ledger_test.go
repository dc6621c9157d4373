package ledger

import (
	"strconv"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"
	"k8s.io/apimachinery/pkg/types"

	"nodelet.dev/nodelet/internal/pod"
)

const gpu = corev1.ResourceName("example.com/gpu")

func podOf(name string, containers ...corev1.Container) *corev1.Pod {
	return &corev1.Pod{Namespace: "shop", Name: name, UID: types.UID(name), Spec: corev1.PodSpec{Containers: containers}}
}

func containerOf(name string, gpus int64) corev1.Container {
	return corev1.Container{Name: name, Resources: corev1.ResourceRequirements{
		Limits: corev1.ResourceList{gpu: *resource.NewQuantity(gpus, resource.DecimalSI)},
	}}
}

func ledgerOf(t *testing.T, ids ...string) *Ledger {
	t.Helper()
	l, err := New("boot", nil, false)
	require.NoError(t, err)
	l.Reconcile(nil)
	require.NoError(t, l.Register(gpu))
	var devices []Device
	for _, id := range ids {
		devices = append(devices, Device{ID: id, Healthy: true})
	}
	_, err = l.Update(gpu, devices)
	require.NoError(t, err)
	return l
}

func reserve(l *Ledger, p *corev1.Pod, container string, preferred ...string) ([]string, error) {
	c, _ := pod.Find(&p.Spec, container)
	return l.Reserve(l.BeginAllocation(p, c)[0], preferred)
}

func TestSidecarInjectedBeforeInitContainerDoesNotShareItsDevice(t *testing.T) {
	l, p := ledgerOf(t, "x", "y"), podOf("a")
	p.Spec.InitContainers = []corev1.Container{containerOf("init", 1)}
	_, err := reserve(l, p, "init")
	require.NoError(t, err)
	sidecar := containerOf("sidecar", 1)
	sidecar.RestartPolicy = new(corev1.ContainerRestartPolicyAlways)
	p.Spec.InitContainers = []corev1.Container{sidecar, p.Spec.InitContainers[0]}
	ids, err := reserve(l, p, "sidecar", "x")
	require.NoError(t, err)
	require.Equal(t, []string{"y"}, ids, "in the next sandbox they run together")
}

func TestRemovedContainerHoldsItsDeviceUntilItIsGone(t *testing.T) {
	l := ledgerOf(t, "x")
	_, err := reserve(l, podOf("a", containerOf("old", 1)), "old")
	require.NoError(t, err)
	p := podOf("a", containerOf("new", 1))
	require.False(t, l.Observe(p, pod.Observation{Containers: []pod.Container{{Name: "old", State: pod.StateRunning}}}, false))
	_, err = reserve(l, p, "new")
	require.EqualError(t, err,
		"cannot assign example.com/gpu to container new of pod shop/a: requested 1, available 0 (1 of 1 devices are healthy)")
	require.True(t, l.Observe(p, pod.Observation{}, false))
	_, err = reserve(l, p, "new")
	require.NoError(t, err)
}

func TestClusterPodNeedsDevicesOnlyForResourcesOfPlugins(t *testing.T) {
	p := podOf("a", containerOf("main", 1))
	p.Annotations = map[string]string{pod.SourceAnnotation: pod.ClusterSource}
	requests := func(state []byte, cluster bool, runtimePods map[types.UID]pod.Observation) int {
		l, err := New("next", state, cluster)
		require.NoError(t, err)
		l.Reconcile(runtimePods)
		return len(l.BeginAllocation(p, &p.Spec.Containers[0]))
	}
	state, err := ledgerOf(t, "x").Encode()
	require.NoError(t, err)
	require.Zero(t, requests(nil, true, nil))
	require.Equal(t, 1, requests(state, true, nil))
	require.Zero(t, requests(state, false, nil), "a standalone node forgets unused resources")
	exited := pod.Container{Name: "main", State: pod.StateExited, Devices: pod.DeviceIDs{gpu: {"x"}}}
	require.Equal(t, 1, requests(nil, true, map[types.UID]pod.Observation{"a": {Containers: []pod.Container{exited}}}))
}

func TestLimits(t *testing.T) {
	l := ledgerOf(t, "x", "x")
	require.Equal(t, pod.DeviceResource{Capacity: 1, Healthy: 1, Ready: true}, l.Resources()[gpu])
	_, err := l.Update(gpu, []Device{{ID: strings.Repeat("x", 1000), Healthy: true}})
	require.NoError(t, err)
	_, err = reserve(l, podOf("a", containerOf("main", 1<<40)), "main")
	require.ErrorContains(t, err, "available 1 (1 of 1 devices are healthy)")
	for i := range maxResources - 1 {
		require.NoError(t, l.Register(corev1.ResourceName("example.com/"+strconv.Itoa(i))))
	}
	require.ErrorContains(t, l.Register("example.com/more"), "limit of 256 device resources")
	require.NoError(t, l.Register(gpu))
}

func TestFirstPluginWinsAConflict(t *testing.T) {
	assignmentFor := func(name string) Assignment {
		return Assignment{Resource: corev1.ResourceName(name), IDs: []string{name}, Edits: pod.DeviceEdits{
			Env: map[string]string{"A": name}, CDI: []string{"both"}, Mounts: []pod.Mount{{HostPath: name, ContainerPath: "/driver"}},
		}}
	}
	want := assignmentFor("a").Edits
	want.Mounts[0].SkipSELinuxRelabel = true
	want.Annotations, want.IDs = map[string]string{}, pod.DeviceIDs{"a": {"a"}, "b": {"b"}}
	require.Equal(t, want, Merge([]Assignment{assignmentFor("a"), assignmentFor("b")}))
}
