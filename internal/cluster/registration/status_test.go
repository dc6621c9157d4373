package registration

import (
	"fmt"
	"os"
	"path/filepath"
	goruntime "runtime"
	"strconv"
	"testing"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"

	"nodelet.dev/nodelet/internal/node"
	"nodelet.dev/nodelet/internal/node/eviction"
	"nodelet.dev/nodelet/runtime"
)

func TestStatus(t *testing.T) {
	memory := resource.MustParse("2Gi")
	nodeInfo := node.Info{
		Name:     "edge",
		Capacity: corev1.ResourceList{corev1.ResourceMemory: memory}, Allocatable: corev1.ResourceList{corev1.ResourceMemory: memory},
	}
	got := Status(Input{
		NodeInfo: nodeInfo, HostIPs: []string{"10.0.0.1", "fd00::1"}, System: corev1.NodeSystemInfo{MachineID: "m"}, MaxPods: 110, Port: 10250,
		Runtime: runtime.Status{
			Name: "containerd", Version: "2.4.2", SupplementalGroupsPolicy: true,
			Handlers: []runtime.Handler{{UserNamespaces: true}, {Name: "kata", RecursiveReadOnlyMounts: true}},
		},
		DeclaredFeatures: []string{"B", "A", "B"},
	})
	yes, no := true, false
	pods := resource.MustParse("110")
	require.Len(t, nodeInfo.Capacity, 1, "the input is not modified")
	require.True(t, got.Capacity.Pods().Equal(pods))
	require.True(t, got.Allocatable.Pods().Equal(pods))
	require.True(t, got.Capacity.Memory().Equal(memory))
	require.Equal(t, []corev1.NodeAddress{{Type: "InternalIP", Address: "10.0.0.1"}, {Type: "InternalIP", Address: "fd00::1"}, {Type: "Hostname", Address: "edge"}}, got.Addresses)
	require.Equal(t, int32(10250), got.DaemonEndpoints.KubeletEndpoint.Port)
	require.Equal(t, corev1.NodeSystemInfo{MachineID: "m", ContainerRuntimeVersion: "containerd://2.4.2"}, got.NodeInfo)
	require.Equal(t, &corev1.NodeFeatures{SupplementalGroupsPolicy: &yes}, got.Features)
	require.Equal(t, []corev1.NodeRuntimeHandler{
		{Features: &corev1.NodeRuntimeHandlerFeatures{RecursiveReadOnlyMounts: &no, UserNamespaces: &yes}},
		{Name: "kata", Features: &corev1.NodeRuntimeHandlerFeatures{RecursiveReadOnlyMounts: &yes, UserNamespaces: &no}},
	}, got.RuntimeHandlers)
	require.Equal(t, []string{"A", "B"}, got.DeclaredFeatures)
}

func TestConditions(t *testing.T) {
	for _, tt := range []struct {
		pressures []eviction.Pressure
		problems  []string
		want      []string
	}{
		{nil, nil, []string{
			"MemoryPressure=False KubeletHasSufficientMemory: The node has enough memory", "DiskPressure=False KubeletHasNoDiskPressure: The node has enough disk space",
			"PIDPressure=False KubeletHasSufficientPID: The node has enough process IDs", "Ready=True KubeletReady: nodelet is ready to run pods",
		}},
		{[]eviction.Pressure{{Condition: corev1.NodeDiskPressure, Message: "1 GiB is left"}, {Condition: corev1.NodePIDPressure, Message: "5 are left"}}, []string{"no network", "no runtime"}, []string{
			"MemoryPressure=False KubeletHasSufficientMemory: The node has enough memory", "DiskPressure=True KubeletHasDiskPressure: 1 GiB is left",
			"PIDPressure=True KubeletHasInsufficientPID: 5 are left", "Ready=False KubeletNotReady: no network; no runtime",
		}},
	} {
		var got []string
		for _, c := range conditions(tt.pressures, tt.problems) {
			got = append(got, fmt.Sprintf("%s=%s %s: %s", c.Type, c.Status, c.Reason, c.Message))
		}
		require.Equal(t, tt.want, got)
	}
}

func TestImages(t *testing.T) {
	stored := []runtime.StoredImage{
		{ID: "untagged", SizeBytes: 1 << 40},
		{ID: "b", SizeBytes: 5000, Names: []string{"b:6", "b:1", "b:2", "b:3", "b:4", "b:5"}},
	}
	for i := range 60 {
		stored = append(stored, runtime.StoredImage{ID: strconv.Itoa(i), SizeBytes: int64(i), Names: []string{fmt.Sprintf("a:%d", i)}})
	}
	got := images(stored)
	require.Len(t, got, maxImages)
	require.Equal(t, corev1.ContainerImage{Names: []string{"b:1", "b:2", "b:3", "b:4", "b:5"}, SizeBytes: 5000}, got[0])
	require.Equal(t, []string{"a:59"}, got[1].Names)
	require.Equal(t, "untagged", stored[0].ID, "the input is not modified")
}

func TestSystemInfo(t *testing.T) {
	root := t.TempDir()
	write := func(file, text string) {
		path := filepath.Join(root, file)
		require.NoError(t, os.MkdirAll(filepath.Dir(path), 0o700))
		require.NoError(t, os.WriteFile(path, []byte(text), 0o600))
	}
	nodeInfo := node.Info{BootID: "b", Kernel: "6.1"}
	want := corev1.NodeSystemInfo{
		BootID: "b", KernelVersion: "6.1", OSImage: "Linux", KubeletVersion: "v1.2.3", OperatingSystem: "linux", Architecture: goruntime.GOARCH,
	}
	require.Equal(t, want, SystemInfo(root, nodeInfo, "v1.2.3"))
	write("etc/machine-id", "m\n")
	write("usr/lib/os-release", "NAME=Debian\nPRETTY_NAME=\"Debian GNU/Linux 12 (bookworm)\"\n")
	want.MachineID, want.SystemUUID, want.OSImage = "m", "m", "Debian GNU/Linux 12 (bookworm)"
	require.Equal(t, want, SystemInfo(root, nodeInfo, "v1.2.3"))
	write("sys/class/dmi/id/product_uuid", "u\n")
	nodeInfo.SwapBytes = 1 << 30
	want.SystemUUID, want.Swap = "u", &corev1.NodeSwapStatus{Capacity: &nodeInfo.SwapBytes}
	require.Equal(t, want, SystemInfo(root, nodeInfo, "v1.2.3"))
}
