package node

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"

	"nodelet.dev/nodelet/internal/host"
)

func TestAllocatable(t *testing.T) {
	resourceList := func(cpu, memory, huge string) corev1.ResourceList {
		return corev1.ResourceList{"cpu": resource.MustParse(cpu), "memory": resource.MustParse(memory), "hugepages-2Mi": resource.MustParse(huge)}
	}
	got := Allocatable(resourceList("4", "8Gi", "1Gi"), corev1.ResourceList{"cpu": resource.MustParse("500m")}, corev1.ResourceList{"memory": resource.MustParse("2Gi"), "pid": resource.MustParse("10")})
	require.Len(t, got, 3)
	require.Equal(t, "3500m 5Gi 1Gi", got.Cpu().String()+" "+got.Memory().String()+" "+new(got["hugepages-2Mi"]).String())
	got = Allocatable(resourceList("1", "1Gi", "0"), corev1.ResourceList{"cpu": resource.MustParse("2")})
	require.True(t, got.Cpu().IsZero(), "allocatable is never negative")
}

func TestHugepages(t *testing.T) {
	dir := t.TempDir()
	for name, text := range map[string]string{"hugepages-2048kB": "16\n", "hugepages-1048576kB": "0\n", "hugepages-64kB": "x\n", "other": "4\n"} {
		require.NoError(t, os.MkdirAll(filepath.Join(dir, name), 0o700))
		require.NoError(t, os.WriteFile(filepath.Join(dir, name, "nr_hugepages"), []byte(text), 0o600))
	}
	got := hugepages(dir)
	require.Len(t, got, 1)
	q := got["hugepages-2Mi"]
	require.EqualValues(t, 32<<20, q.Value())
	require.Empty(t, hugepages(filepath.Join(dir, "none")))
}

func TestWithStorage(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "root")
	f, err := Info{Capacity: corev1.ResourceList{"cpu": resource.MustParse("1")}}.WithStorage(dir)
	require.NoError(t, err)
	disk, err := host.FileSystemOf(dir)
	require.NoError(t, err)
	require.EqualValues(t, disk.Total, f.Allocatable.StorageEphemeral().Value())
	require.Equal(t, "1", f.Capacity.Cpu().String())
}
