package agent

import (
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"nodelet.dev/nodelet/internal/apis/config"
	"nodelet.dev/nodelet/internal/apis/objects"
	"nodelet.dev/nodelet/internal/node"
	"nodelet.dev/nodelet/internal/test/unshare"
)

// A memory-backed volume is limited to the node's allocatable memory.
func TestMemoryVolumes(t *testing.T) {
	unshare.Require(t)
	nodeInfo := node.Info{MemoryBytes: 1 << 30, Allocatable: corev1.ResourceList{corev1.ResourceMemory: resource.MustParse("64Mi")}}
	v := newVolumes(commonDeps{StartupConfig: config.Configuration{RootDirectory: t.TempDir()}, NodeInfo: nodeInfo, Objects: objects.NewCache()})
	p := &corev1.Pod{ObjectMeta: metav1.ObjectMeta{UID: "a"}}
	p.Spec.Volumes = []corev1.Volume{{Name: "m", VolumeSource: corev1.VolumeSource{EmptyDir: &corev1.EmptyDirVolumeSource{Medium: corev1.StorageMediumMemory}}}}
	require.NoError(t, v.SetUp(t.Context(), p))
	var fs unix.Statfs_t
	require.NoError(t, unix.Statfs(filepath.Join(v.PodDir("a"), "volumes/kubernetes.io~empty-dir/m"), &fs))
	require.Equal(t, uint64(64<<20), fs.Blocks*uint64(fs.Bsize))
	require.NoError(t, v.TearDown(t.Context(), "a"))
}
