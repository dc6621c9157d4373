package agent

import (
	"context"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/apis/apps"
	"nodelet.dev/nodelet/internal/apis/objects"
	"nodelet.dev/nodelet/internal/pod/prereq"
	"nodelet.dev/nodelet/internal/podsync/diagnosis"
	"nodelet.dev/nodelet/runtime/fakecri"
)

func TestOnlyItsOwnUpdateWaitsForAHostPath(t *testing.T) {
	for _, pathType := range []corev1.HostPathType{corev1.HostPathDirectory, corev1.HostPathUnset} {
		share := t.TempDir()
		withRollouts(t, 1, func(r *rolloutFixture) {
			answer := make(chan struct{})
			r.checkPath = func(prereq.RequiredPath) error { <-answer; return nil }
			r.restart()
			r.web.Spec.Template.Spec.Volumes = []corev1.Volume{{
				Name: "share", HostPath: &corev1.HostPathVolumeSource{Path: share, Type: &pathType},
			}}
			r.mainContainer().VolumeMounts = []corev1.VolumeMount{{Name: "share", MountPath: "/share"}}
			r.setMaxUnavailable(1)
			r.apply()
			r.set.Pods = []*corev1.Pod{{ObjectMeta: metaOf("other"), Spec: corev1.PodSpec{Containers: []corev1.Container{{Name: "main", Image: "other:1"}}}}}
			r.applyImage("2")
			require.Equal(r, "main=other:1", r.images("other"))
			r.expect(apps.ReasonUpdating, "web-0=1")
			require.Contains(r, diagnosis.RowOf(r.getPod("web-0")).Why, "host path "+share+" has not answered")

			close(answer)
			r.advance(30 * time.Second)
			r.expect(apps.ReasonAvailable, "web-0=2")
		})
	}
}

func TestClaimsWaitForTheirDirectory(t *testing.T) {
	withAgent(t, fakecri.Options{}, fileSource, func(s *testAgent) {
		answer := make(chan struct{})
		s.a.loop.claimsLane.Run(0, func() { <-answer })
		spec := corev1.PodSpec{Containers: []corev1.Container{{Name: "main", Image: "app:1"}}}
		other, db := &corev1.Pod{ObjectMeta: metaOf("other"), Spec: *spec.DeepCopy()}, &corev1.Pod{ObjectMeta: metaOf("db"), Spec: spec}
		db.Spec.Containers[0].VolumeMounts = []corev1.VolumeMount{{Name: "data", MountPath: "/data"}}
		db.Spec.Volumes = []corev1.Volume{{
			Name: "data", PersistentVolumeClaim: &corev1.PersistentVolumeClaimVolumeSource{ClaimName: "data"},
		}}
		s.sendSet(objects.Set{
			Source: "file", Pods: []*corev1.Pod{other, db}, Objects: []objects.Object{&corev1.PersistentVolumeClaim{ObjectMeta: metaOf("data")}},
		})
		s.advance(time.Minute)
		require.Equal(s, []string{"other main"}, s.running())
		require.Contains(s, s.a.Status(s.Context()).Warnings[0], "The directory of claims has not answered")

		close(answer)
		s.settle()
		require.Equal(s, []string{"db main", "other main"}, s.running())
		_, err := os.Stat(filepath.Join(s.cfg.RootDirectory, "claims", "shop", "data"))
		require.NoError(s, err)
	})
}

func TestStalledLoopShowsWithin15Seconds(t *testing.T) {
	withRollouts(t, 1, func(r *rolloutFixture) {
		r.applyFor(time.Hour)
		require.NoError(r, r.check("syncloop"))
		resume := make(chan struct{})
		r.a.loop.requestCh <- request{fn: func() error { <-resume; return nil }, done: make(chan error, 1)}
		r.advance(15 * time.Second)
		require.ErrorContains(r, r.check("syncloop"), "blocked")
		require.Contains(r, r.a.Status(r.Context()).Problem, "blocked")
		require.Contains(r, r.getPod("web-0").Status.Message, "stale")

		close(resume)
		r.settle()
		require.NoError(r, r.check("syncloop"))
		require.Empty(r, r.a.Status(r.Context()).Problem)
	})
}

func TestAgentStopsAlthoughATaskHangs(t *testing.T) {
	withAgent(t, fakecri.Options{}, fileSource, func(s *testAgent) {
		answer, began := make(chan struct{}), time.Now()
		defer close(answer)
		s.a.controlLoops.run("hung", func(context.Context) error { <-answer; return nil })
		s.restart()
		require.Less(s, time.Since(began), 2*stopTimeout)
	})
}
