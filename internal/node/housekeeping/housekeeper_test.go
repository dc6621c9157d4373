package housekeeping

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/apimachinery/pkg/util/sets"

	"nodelet.dev/nodelet/internal/node/cgroups"
	"nodelet.dev/nodelet/internal/node/volumes"
	"nodelet.dev/nodelet/internal/node/volumes/csi"
	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/podsync"
	"nodelet.dev/nodelet/internal/podsync/cache"
	"nodelet.dev/nodelet/internal/telemetry/events"
)

type fakeCgroupRemover struct{ err error }

func (g *fakeCgroupRemover) Remove(context.Context, types.UID) error { return g.err }

// TestTearDownAfterProcesses checks INV-15: volumes are kept while the pod has unkillable processes.
func TestTearDownAfterProcesses(t *testing.T) {
	groups := &fakeCgroupRemover{errors.New("processes are still running")}
	v := volumes.New(volumes.Options{Root: t.TempDir()})
	require.NoError(t, os.MkdirAll(v.PodDir("a"), 0o700))
	require.ErrorIs(t, TearDown(t.Context(), groups, v, "a"), groups.err)
	require.DirExists(t, v.PodDir("a"))
	groups.err = nil
	require.NoError(t, TearDown(t.Context(), groups, v, "a"))
	require.NoDirExists(t, v.PodDir("a"))
}

// TestSweepDoesNotWaitForCSI uses a CSI volume checkpoint that lists an orphaned, a terminated and a running pod.
func TestSweepDoesNotWaitForCSI(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		root, log := t.TempDir(), events.NewLog("test", "node")
		require.NoError(t, os.Mkdir(filepath.Join(root, "csi-volumes"), 0o700))
		require.NoError(t, os.WriteFile(filepath.Join(root, "csi-volumes", "53dac1436b2cd98151ec35cba9f5a061eb936f50105208adfd8ad75c0f7ce767.json"),
			[]byte(`{"driver": "d", "handle": "h", "uses": [{"pod": "a-orphan", "source": "data",
				"target": {"state": "done", "path": "`+root+`/target/mount"}},
				{"pod": "ended", "target": {}}, {"pod": "running", "target": {}}]}`), 0o600))
		drivers := csi.New(csi.Options{Root: root, Events: log}) // until it runs, every call hangs
		h := New(Options{
			LogsDir: t.TempDir(), Pods: cache.New(), Events: log, Cgroups: cgroups.New(cgroups.Options{Disabled: true}),
			Volumes: volumes.New(volumes.Options{Root: root, CSI: drivers}),
		})
		for uid, tornDown := range map[types.UID]bool{"ended": true, "running": false} {
			meta := metav1.ObjectMeta{UID: uid, Name: string(uid), Annotations: map[string]string{pod.SourceAnnotation: pod.ClusterSource}}
			h.Pods.Put(podsync.Report{Pod: &corev1.Pod{ObjectMeta: meta}, Record: pod.Record{TornDown: tornDown}})
		}
		require.NoError(t, os.MkdirAll(h.Volumes.PodDir("a-orphan"), 0o700))
		require.NoError(t, os.MkdirAll(h.Volumes.PodDir("b-orphan"), 0o700))
		for range 3 {
			began := time.Now()
			h.removeLeftovers(t.Context(), func(context.Context) sets.Set[types.UID] { return sets.New[types.UID]("ended", "running") })
			require.LessOrEqual(t, time.Since(began), 2*orphanWait)
			time.Sleep(Period)
		}
		require.Equal(t, []types.UID{"a-orphan", "running"}, drivers.Pods())
		require.DirExists(t, h.Volumes.PodDir("a-orphan"))
		require.NoDirExists(t, h.Volumes.PodDir("b-orphan"))
		require.Contains(t, fmt.Sprint(log.List()), "still waiting for CSI driver d")
		time.Sleep(time.Minute) // let the background teardown time out
	})
}
