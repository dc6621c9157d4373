package convert

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"
	runtimeapi "k8s.io/cri-api/pkg/apis/runtime/v1"
	"pgregory.net/rapid"

	"nodelet.dev/nodelet/internal/pod"
)

// Any pod identity survives a round trip through labels and annotations.
func TestIdentityRoundTrip(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		const specHash = "v1-abc"
		name := rapid.StringMatching(`[a-z][a-z0-9.-]{0,80}[a-z]`)
		want := pod.Identity{
			UID: types.UID(rapid.StringMatching(`[0-9a-f-]{1,40}`).Draw(t, "uid")),
			Key: types.NamespacedName{Namespace: name.Draw(t, "namespace"), Name: name.Draw(t, "name")}, Spec: specHash,
			GraceSeconds: rapid.Int64Range(0, 1<<40).Draw(t, "grace"),
			Source:       rapid.SampledFrom([]string{"", "file", "http"}).Draw(t, "source"),
			Origin:       rapid.String().Draw(t, "origin"),
		}
		p := &corev1.Pod{
			Namespace: want.Key.Namespace, Name: want.Key.Name, UID: want.UID,
			Labels:      rapid.MapOf(rapid.SampledFrom([]string{LabelPodUID, LabelOwned, LabelPodName, "x"}), rapid.String()).Draw(t, "labels"),
			Annotations: map[string]string{pod.SourceAnnotation: want.Source, pod.OriginAnnotation: want.Origin, AnnotationSpecHash: "forged", AnnotationIDRange: "0+65536", AnnotationBootID: "forged"},
		}
		p.Spec.TerminationGracePeriodSeconds = &want.GraceSeconds
		idRange := pod.IDRange{First: rapid.Uint32().Draw(t, "first"), Length: rapid.Uint32().Draw(t, "length")}
		annotations := sandboxAnnotations(SandboxInput{Pod: p, SpecHash: specHash, Users: idRange})
		require.Equal(t, want, Identity(sandboxLabels(p), annotations))
		if idRange.Length == 0 {
			idRange = pod.IDRange{}
		}
		require.Equal(t, idRange, parseIDRange(annotations[AnnotationIDRange]))
		require.NotContains(t, annotations, AnnotationBootID)
		uid, ok := Owned(sandboxLabels(p))
		require.True(t, ok)
		require.Equal(t, want.UID, uid)
	})
}

// A cluster pod's container carries the kubelet's hash. nodelet's own hash must still be decoded, or an upgrade would
// restart the container (INV-21).
func TestContainerHash(t *testing.T) {
	c := &corev1.Container{Name: "web", Image: "nginx:1.27", Args: []string{"-g", "daemon off;"}}
	nodeletHash := pod.ContainerHash(c)
	for source, want := range map[string]string{
		pod.ClusterSource: "b912efa4",  // from HashContainer of Kubernetes 1.30.10
		"file":            nodeletHash, // as earlier nodelet versions wrote it for all pods
	} {
		p := &corev1.Pod{Annotations: map[string]string{pod.SourceAnnotation: source}}
		annotations := containerAnnotations(ContainerInput{Pod: p, Container: c})
		require.Equal(t, want, annotations[AnnotationHash], source)
		require.Equal(t, nodeletHash, Container(&runtimeapi.Container{Annotations: annotations}).Hash, source)
	}
}

func TestOwned(t *testing.T) {
	for name, test := range map[string]struct {
		labels map[string]string
		want   bool
	}{
		"no labels":               {nil, false},
		"another agent's pod":     {map[string]string{LabelPodUID: "u", LabelPodName: "n"}, false},
		"no uid":                  {map[string]string{LabelOwned: "true"}, false},
		"invalid ownership label": {map[string]string{LabelOwned: "yes", LabelPodUID: "u"}, false},
		"owned by nodelet":        {map[string]string{LabelOwned: "true", LabelPodUID: "u"}, true},
	} {
		_, got := Owned(test.labels)
		require.Equal(t, test.want, got, name)
	}
}

func TestSandboxDetails(t *testing.T) {
	listed := Sandbox(&runtimeapi.PodSandbox{Id: "s", Metadata: &runtimeapi.PodSandboxMetadata{Attempt: 3}, CreatedAt: 1}, "")
	require.Equal(t, pod.Sandbox{
		ID: "s", Attempt: 3, Ready: true, CreatedAt: time.Unix(0, 1).UTC(), GraceSeconds: 30,
	}, listed)
	status := &runtimeapi.PodSandboxStatus{Network: &runtimeapi.PodSandboxNetworkStatus{
		Ip: "10.0.0.1", AdditionalIps: []*runtimeapi.PodIP{{Ip: "nonsense"}, {Ip: "fd00::1"}},
	}}
	require.Equal(t, []string{"10.0.0.1", "fd00::1"}, SandboxDetails(listed, status).IPs)
	status.State = runtimeapi.PodSandboxState_SANDBOX_NOTREADY
	require.Empty(t, SandboxDetails(listed, status).IPs)
	status = &runtimeapi.PodSandboxStatus{
		Network: &runtimeapi.PodSandboxNetworkStatus{Ip: "192.0.2.1"},
		Linux: &runtimeapi.LinuxPodSandboxStatus{Namespaces: &runtimeapi.Namespace{
			Options: &runtimeapi.NamespaceOption{Network: runtimeapi.NamespaceMode_NODE},
		}},
	}
	got := SandboxDetails(listed, status)
	require.True(t, got.HostNetwork)
	require.Empty(t, got.IPs)
}

// As in the kubelet's tests, a pod has at most one IP per family, IPv4 first.
func TestPodIPs(t *testing.T) {
	for _, tt := range []struct{ reported, want []string }{
		{nil, nil},
		{[]string{""}, nil},
		{[]string{"10.0.0.1"}, []string{"10.0.0.1"}},
		{[]string{"fd01::1234"}, []string{"fd01::1234"}},
		{[]string{"10.0.0.1", "fd01::1234"}, []string{"10.0.0.1", "fd01::1234"}},
		{[]string{"fd01::1234", "10.0.0.1"}, []string{"10.0.0.1", "fd01::1234"}},
		{[]string{"10.0.0.1", "10.0.0.2", "10.0.0.3"}, []string{"10.0.0.1"}},
		{[]string{"fd01::1234", "10.0.0.3", "10.0.0.2", "fd02::1"}, []string{"10.0.0.3", "fd01::1234"}},
		{[]string{"10.0.0.1", "192.168.1.1.", "fd00::6"}, []string{"10.0.0.1", "fd00::6"}},
		{[]string{"::ffff:10.0.0.1", "FD01:0::1234"}, []string{"10.0.0.1", "fd01::1234"}},
	} {
		require.Equal(t, tt.want, podIPs(tt.reported), "%v", tt.reported)
	}
}

// StartedAt is never after FinishedAt, even if the runtime recorded the exit first.
func TestStartedAtNotAfterFinishedAt(t *testing.T) {
	got := ContainerDetails(pod.Container{}, &runtimeapi.ContainerStatus{StartedAt: 20, FinishedAt: 10})
	require.Equal(t, time.Unix(0, 10).UTC(), got.StartedAt)
	require.Equal(t, got.StartedAt, got.FinishedAt)
	got = ContainerDetails(pod.Container{}, &runtimeapi.ContainerStatus{StartedAt: 20})
	require.Equal(t, time.Unix(0, 20).UTC(), got.StartedAt)
	require.True(t, got.FinishedAt.IsZero())
}

// Recursive read-only mounts are decoded from the container status.
func TestDecodeRecursiveReadOnlyMounts(t *testing.T) {
	got := ContainerDetails(pod.Container{}, &runtimeapi.ContainerStatus{Mounts: []*runtimeapi.Mount{
		{ContainerPath: "/a", Readonly: true}, {ContainerPath: "/b", Readonly: true, RecursiveReadOnly: true},
	}})
	recursiveReadOnlyMounts := got.ReadOnlyTrees
	require.Equal(t, []string{"/b"}, recursiveReadOnlyMounts)
}

func TestEffectiveResources(t *testing.T) {
	// CPU quantities survive a round trip through cgroup settings.
	for _, milli := range []int64{10, 100, 250, 1000, 1500, 64000} {
		given := linuxResources(pod.Resources{CPURequest: milli, CPULimit: 2 * milli, MemoryLimit: 64 << 20}, CPUPolicy{})
		got := effectiveResources(given)
		require.Equal(t, milli, got.Requests.Cpu().MilliValue())
		require.Equal(t, 2*milli, got.Limits.Cpu().MilliValue())
		require.EqualValues(t, 64<<20, got.Limits.Memory().Value())
	}
	require.Nil(t, effectiveResources(nil))
	require.Equal(t, &corev1.ResourceRequirements{}, effectiveResources(&runtimeapi.LinuxContainerResources{CpuShares: 2, CpuQuota: -1}))
}

// FuzzDecode checks that decoding accepts arbitrary labels.
func FuzzDecode(f *testing.F) {
	f.Add("true", "uid", "30", "normal", int32(1), int64(1), uint32(1), "10.0.0.1", int64(1024), int64(100000))
	f.Add("", "", "-9223372036854775808", "x", int32(-1), int64(-1), uint32(0), "::%eth0", int64(1<<62), int64(-1))
	f.Fuzz(func(t *testing.T, owned, uid, grace, kind string, state int32, at int64, attempt uint32, ip string, shares, period int64) {
		labels := map[string]string{LabelOwned: owned, LabelPodUID: uid}
		annotations := map[string]string{AnnotationPodGracePeriod: grace, AnnotationContainerKind: kind}
		if id := Identity(labels, annotations); id.GraceSeconds < 0 {
			t.Fatalf("negative grace %d", id.GraceSeconds)
		}
		SandboxDetails(Sandbox(&runtimeapi.PodSandbox{
			State: runtimeapi.PodSandboxState(state), CreatedAt: at, Labels: labels, Annotations: annotations,
			Metadata: &runtimeapi.PodSandboxMetadata{Attempt: attempt},
		}, "boot"), &runtimeapi.PodSandboxStatus{State: runtimeapi.PodSandboxState(state), Network: &runtimeapi.PodSandboxNetworkStatus{Ip: ip}})
		SandboxDetails(Sandbox(nil, ""), nil)
		ContainerDetails(Container(nil), nil)
		got := ContainerDetails(Container(&runtimeapi.Container{
			State: runtimeapi.ContainerState(state), CreatedAt: at, Labels: labels, Annotations: annotations,
		}), &runtimeapi.ContainerStatus{
			State: runtimeapi.ContainerState(state), StartedAt: at, FinishedAt: at,
			Resources: &runtimeapi.ContainerResources{Linux: &runtimeapi.LinuxContainerResources{
				CpuShares: shares, CpuQuota: shares, CpuPeriod: period, MemoryLimitInBytes: shares,
			}},
		})
		if got.Resources.Limits.Cpu().Sign() < 0 || got.Resources.Requests.Cpu().Sign() < 0 {
			t.Fatalf("negative resources %v", got.Resources)
		}
	})
}
