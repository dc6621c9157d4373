package source

import (
	"fmt"
	"math"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/apis/apps"
	"nodelet.dev/nodelet/internal/apis/objects"
)

func TestTotalLimitKeepsRunningWorkloads(t *testing.T) {
	var full strings.Builder
	for i := range 4 {
		full.WriteString(deployment(fmt.Sprint("w", i), 1000, "i"))
	}
	h := newLastGoodStore(objects.FileSource, nil)
	with := func(b, z int) string { return full.String() + deployment("b", b, "i") + deployment("z", z, "i") }
	require.Empty(t, loadManifest(h, "/m", with(400, 600)).Problems)
	require.Empty(t, loadManifest(h, "/m", with(600, 400)).Problems, "one workload scales down as the other scales up")
	require.NoError(t, CheckTotal(Parse("/m", []byte(with(600, 400))).Objects))
	require.EqualError(t, CheckTotal(Parse("/m", []byte(with(601, 400))).Objects), "all workloads together would have 5001 pods; the limit is 5000")

	s := loadManifest(h, "/m", with(601, 400))
	require.Equal(t, "!TooLarge(kept)", summary(s))
	require.EqualValues(t, 600, apps.WorkloadSizeOf(s.Workloads[0]).Pods)

	h = storeAfterRestart(t, s)
	require.Equal(t, names(s.Workloads), names(loadManifest(h, "/a", deployment("a", 1, "i")).Workloads))
	require.Contains(t, names(loadManifest(h, "/m", with(1, 1)).Workloads), "a", "admitted once the total is below the limit")
}

func TestUnsafeStoredWorkloadsAreNotDelivered(t *testing.T) {
	s := loadManifest(newLastGoodStore(objects.FileSource, nil), "/m", deployment("web", 1, "i")+document("batch/v1", "Job", "j", jobTemplate))
	s.Workloads[0].(*appsv1.Deployment).Spec.Replicas = new(int32(math.MaxInt32))
	s.Workloads[1].SetNamespace("../up")
	for _, text := range []string{deployment("web", math.MaxInt32, "i"), "{broken"} {
		got := loadManifest(storeAfterRestart(t, s), "/m", text)
		require.Empty(t, got.Workloads)
		require.Equal(t, []string{"/m"}, got.IncompleteOrigins, "running pods are not removed")
		require.Contains(t, messages(got.Problems), "the limit is 1000")
	}
}

func TestManifestOfTenMiB(t *testing.T) {
	var b strings.Builder
	for i := range 10 {
		fmt.Fprintf(&b, "---\napiVersion: v1\nkind: ConfigMap\nmetadata: {name: c%d}\ndata: {a: %s}\n", i, strings.Repeat("x", 1<<20-100))
	}
	dir := t.TempDir()
	write(t, dir+"/m.yaml", b.String()+strings.Repeat("\n", 10<<20-b.Len()))
	s := <-start(t, &File{Path: dir})
	require.Empty(t, s.Problems)
	require.Len(t, objects.OfType[*corev1.ConfigMap](s.Objects), 10)
}
