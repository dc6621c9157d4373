package agent

import (
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"nodelet.dev/nodelet/internal/apis"
	"nodelet.dev/nodelet/internal/apis/apps"
	"nodelet.dev/nodelet/internal/test/needs"
)

// beginRollout sends the manifests with another image, and does not wait for the rollout.
func (r *rolloutFixture) beginRollout(tag string) {
	r.mainContainer().Image = "app:" + tag
	set := r.set
	set.Source, set.Workloads = "file", []apps.Object{apis.DefaultWorkload(r.web)}
	r.sendSet(set)
}

func TestRollbackReplacesPodWithoutSource(t *testing.T) {
	withRollouts(t, 1, func(r *rolloutFixture) {
		r.web.Spec.ProgressDeadlineSeconds = new(int32(45))
		r.set.Pods = append(r.set.Pods, newPod("bare"))
		r.usePriorityClass("old", false)
		r.apply()
		r.usePriorityClass("new", false)
		r.beginRollout("bad")
		r.advance(8 * time.Second)
		r.restart()
		r.advance(3 * time.Minute)
		r.expect(apps.ReasonRolledBack, "web-0=1", "bare=1")
		require.False(r, r.a.Status(r.Context()).Sources[0].Synced)

		created := len(r.calls("CreateContainer", ""))
		r.apply()
		require.Len(r, r.calls("CreateContainer", ""), created, "the first sync restarts nothing")
	})
}

func TestSurgePodIsRemovedWithoutManifest(t *testing.T) {
	for name, loseManifest := range map[string]func(*rolloutFixture){
		"unsynced source": func(r *rolloutFixture) { r.restart() },
		"unreadable file": func(r *rolloutFixture) { r.set.IncompleteOrigins = []string{"/file/web"}; r.beginRollout("2") },
	} {
		t.Run(name, func(t *testing.T) {
			withRollouts(t, 1, func(r *rolloutFixture) {
				r.apply()
				r.beginRollout("2")
				require.Contains(r, r.running(), "web-surge main")
				loseManifest(r)
				r.advance(2 * time.Minute)
				r.expect(apps.ReasonAvailable, "web-0=2")

				r.send("file")
				r.advance(time.Minute)
				require.Empty(r, r.running(), "the source no longer has the workload")
			})
		})
	}
}

func TestOutdatedStoredWorkloadDowngradesNothing(t *testing.T) {
	needs.Long(t)
	for name, hostname := range map[string]string{"updated in place": "", "replaced": "other"} {
		t.Run(name, func(t *testing.T) {
			withRollouts(t, 1, func(r *rolloutFixture) {
				r.apply()
				r.stop()
				path := filepath.Join(r.cfg.RootDirectory, "state.db")
				backup, err := os.ReadFile(path)
				require.NoError(r, err)
				r.start()
				r.web.Spec.Template.Spec.Hostname = hostname
				r.applyImage("2")
				r.stop()
				require.NoError(r, os.WriteFile(path, backup, 0o600))
				created := len(r.calls("CreateContainer", ""))
				r.start()
				r.advance(2 * time.Minute)
				require.Equal(r, []string{"web-0 main"}, r.running())
				require.Len(r, r.calls("CreateContainer", ""), created)
			})
		})
	}
}
