package agent

import (
	"errors"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	batchv1 "k8s.io/api/batch/v1"
	corev1 "k8s.io/api/core/v1"
	crierrors "k8s.io/cri-api/pkg/errors"

	"nodelet.dev/nodelet/internal/apis"
	"nodelet.dev/nodelet/internal/apis/apps"
	"nodelet.dev/nodelet/internal/apis/objects"
	"nodelet.dev/nodelet/internal/test/needs"
	"nodelet.dev/nodelet/runtime/fakecri"
)

const expiredToken, withdrawnTag = "401 Unauthorized", "manifest unknown"

const plainTokenService = "destination policy: callscreen: blocked http://registry/token: scheme not permitted"

func alwaysPullingPod(name string) *corev1.Pod {
	return editedPod(newPod(name), func(p *corev1.Pod) { p.Spec.Containers[0].ImagePullPolicy = corev1.PullAlways })
}

func TestRefusedWorkloadStartsItsLastImage(t *testing.T) {
	needs.Long(t)
	for answer, class := range map[string]string{expiredToken: "unauthorized", withdrawnTag: "notfound", plainTokenService: "invalid"} {
		withRollouts(t, 1, func(r *rolloutFixture) {
			r.enablePullFallback()
			r.mainContainer().ImagePullPolicy = corev1.PullAlways
			r.apply()
			r.refusePulls("app:1", answer)
			r.reboot()
			r.expect(apps.ReasonAvailable, "web-0=1")

			r.setEnvValue("a")
			r.web.Spec.Replicas = new(int32(2))
			r.set.Pods = []*corev1.Pod{alwaysPullingPod("other")}
			r.applyFor(11 * time.Minute)
			r.expect(apps.ReasonAvailable, "web-0=1a", "web-1=1a") // and not the other pod

			r.restart()
			require.Equal(r, []string{"shop/deployment/web main app:1 " + class}, r.refusedPulls())
			require.Contains(r, r.a.components.Images.Refusals()[0].Message, answer)
			r.cri.SetImage(fakecri.Image{Ref: "app:1", Present: true})
			require.Equal(r, "+other=1", r.applyFor(6*time.Minute))
			require.Empty(r, r.refusedPulls(), "the refusal ends without a restart")
		})
	}
}

func TestRefusedNewImageKeepsOldContainer(t *testing.T) {
	withRollouts(t, 1, func(r *rolloutFixture) {
		r.enablePullFallback()
		r.mainContainer().ImagePullPolicy = corev1.PullAlways
		r.apply()
		r.refusePulls("app:2", withdrawnTag)
		require.Empty(r, r.applyImage("2"))
		require.Empty(r, r.refusedPulls())
	})
}

func TestRefusedPodIgnoresMovedTag(t *testing.T) {
	withRollouts(t, 1, func(r *rolloutFixture) {
		r.enablePullFallback()
		r.startAndLoseTag(corev1.PullAlways)
		r.refusePulls("app:1", expiredToken)
		r.reboot()
		r.expect(apps.ReasonAvailable, "web-0=2a") // its image now has only the name app:2
		require.Contains(r, r.cause("PullRefused"), "the registry denies access to image app:1")
	})
}

func TestPlainTokenServiceIsReportedAsRefusal(t *testing.T) {
	withRollouts(t, 1, func(r *rolloutFixture) {
		r.enablePullFallback()
		r.mainContainer().ImagePullPolicy = corev1.PullAlways
		r.apply()
		r.refusePulls("app:1", plainTokenService)
		r.reboot()
		r.expect(apps.ReasonAvailable, "web-0=1")
		require.Contains(r, r.cause("PullRefused"), "the registry names a plain HTTP address")
	})
}

func TestBadSignatureHasNoFallback(t *testing.T) {
	withRollouts(t, 1, func(r *rolloutFixture) {
		r.enablePullFallback()
		r.mainContainer().ImagePullPolicy = corev1.PullAlways
		r.apply()
		r.refusePulls("app:1", crierrors.ErrSignatureValidationFailed.Error())
		r.reboot()
		require.Empty(r, r.running())
	})
}

func TestRefusedCronJobKeepsRunning(t *testing.T) {
	needs.Long(t)
	for name, upgraded := range map[string]bool{"without finished pods": false, "with the state of an earlier version": true} {
		t.Run(name, func(t *testing.T) {
			withAgent(t, fakecri.Options{}, fileSource, func(s *testAgent) {
				spec := batchv1.CronJobSpec{Schedule: "30 * * * *", JobTemplate: batchv1.JobTemplateSpec{Spec: jobOf("", "app:latest").(*batchv1.Job).Spec}}
				if !upgraded {
					spec.SuccessfulJobsHistoryLimit = new(int32(0))
				}
				set := objects.Set{Source: "file", Workloads: []apps.Object{apis.DefaultWorkload(&batchv1.CronJob{ObjectMeta: metaOf("tick"), Spec: spec})}}
				s.sendSet(set)
				s.advance(time.Hour)
				if upgraded {
					require.NoError(s, s.a.store.SaveEntries("ImageLastRun", nil, s.lastRunKeys()))
				}
				s.refusePulls("app:latest", expiredToken)
				s.enablePullFallback()
				s.sendSet(set)
				s.advance(2 * time.Hour)
				require.Len(s, s.calls("StartContainer", ""), 3)
			})
		})
	}
}

func TestRefusedImageVolumeFallsBackUntilPodIsDeleted(t *testing.T) {
	withAgent(t, fakecri.Options{}, fileSource, func(s *testAgent) {
		s.enablePullFallback()
		s.cri.SetImage(fakecri.Image{Ref: "files:1", ID: "sha256:old"})
		s.send("file", editedPod(newPod("web"), mountsImage(0, "files:1", corev1.PullAlways)))
		s.cri.SetImage(fakecri.Image{Ref: "files:old", ID: "sha256:old", Present: true})
		s.cri.SetImage(fakecri.Image{Ref: "files:1", PullError: errors.New(withdrawnTag)})
		require.NoError(s, s.cri.ExitNamed(containerKey(s, "web", "main"), 1, "Error"))
		s.advance(time.Minute)
		require.Equal(s, []string{"web main"}, s.running())
		require.Equal(s, []string{"shop/pod/web main files:1 notfound"}, s.refusedPulls())
		s.send("file")
		s.advance(time.Minute)
		require.Empty(s, s.refusedPulls())
		s.advance(5 * time.Minute)
		require.Empty(s, s.lastRunKeys())
	})
}

// Reusing the name of a pod gives no access to its private image (INV-18).
func TestRefusedSuccessorNeedsThePullSecret(t *testing.T) {
	withAgent(t, fakecri.Options{}, fileSource, func(s *testAgent) {
		s.enablePullFallback()
		login := &corev1.Secret{ObjectMeta: metaOf("login"), Type: corev1.SecretTypeDockerConfigJson, Data: map[string][]byte{
			corev1.DockerConfigJsonKey: []byte(`{"auths": {"docker.io": {"username": "shop", "password": "token"}}}`),
		}}
		apply := func(pods ...*corev1.Pod) []string {
			s.sendSet(objects.Set{Source: "file", Pods: pods, Objects: []objects.Object{login}})
			s.advance(30 * time.Second)
			return s.running()
		}
		without := alwaysPullingPod("web")
		with := editedPod(without, func(p *corev1.Pod) { p.Spec.ImagePullSecrets = []corev1.LocalObjectReference{{Name: "login"}} })
		apply(with)
		s.refusePulls("app:1", expiredToken)
		require.Empty(s, apply())
		require.Empty(s, apply(without))
		require.Equal(s, []string{"web main"}, apply(with))
	})
}
