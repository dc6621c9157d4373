package agent

import (
	"context"
	"errors"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"nodelet.dev/nodelet/internal/apis/apps"
	"nodelet.dev/nodelet/internal/apis/kruise"
	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/test/needs"
	"nodelet.dev/nodelet/runtime/fakecri"
)

func TestEditDoesNotRetryFailedBuild(t *testing.T) {
	needs.Long(t)
	for name, edit := range map[string]func(r *rolloutFixture){
		"template": func(r *rolloutFixture) { r.mainContainer().Env = []corev1.EnvVar{{Name: "VALUE", Value: "b"}} },
		"value":    func(r *rolloutFixture) { r.setConfig("env", "b") },
	} {
		t.Run(name, func(t *testing.T) {
			withFollower(t, "bad", func(r *rolloutFixture) {
				r.apply()
				r.findBuild(apps.ParseKey("shop/deployment/web"))
				r.expect(apps.ReasonRolledBack, "web-0=1a")
				edit(r)
				r.apply()
				r.reboot()
				r.expect(apps.ReasonAvailable, "web-0=1b")
			})
		})
	}
}

func TestFailedBuildIsRetried(t *testing.T) {
	var up atomic.Bool
	withRecreatedPod(t, map[string]fakecri.Program{newBuild: serveIf(func(*fakecri.Process) bool { return up.Load() })}, func(r *rolloutFixture) {
		metav1.SetMetaDataAnnotation(&r.web.ObjectMeta, pod.FollowTagsAnnotation, rarely)
		r.apply()
		r.findBuild(apps.ParseKey("shop/deployment/web"))
		require.Equal(r, apps.ReasonRolledBack, r.rollout("web").Reason)
		up.Store(true)
		r.advance(2 * time.Minute)
		r.expectPod(apps.ReasonAvailable, "main="+newBuild)
	})
}

func TestOtherPodsDoNotPullAFollowedTag(t *testing.T) {
	withFollower(t, "bad", func(r *rolloutFixture) {
		r.apply()
		r.cri.Inject(fakecri.Fault{RPC: "PullImage", Image: "app:1", Times: -1, Err: errors.New("401 Unauthorized")})
		r.set.Pods = []*corev1.Pod{editedPod(newPod("bare"), func(p *corev1.Pod) {
			p.Spec.Containers[0] = corev1.Container{Name: "main", Image: "app:1", ImagePullPolicy: corev1.PullAlways}
		})}
		r.apply()
		require.True(r, r.ready("bare"))

		delete(r.web.Annotations, pod.FollowTagsAnnotation)
		r.apply()
		r.reboot()
		require.False(r, r.ready("bare"), "its own policy applies again")
	})
}

// TestTagMoveWaitsForContainerCreation guards against a container that gets the files of one build and reports the ID of another build.
func TestTagMoveWaitsForContainerCreation(t *testing.T) {
	withFollower(t, "2", func(r *rolloutFixture) {
		moveTag := func() error {
			ctx, cancel := context.WithTimeout(r.Context(), time.Second)
			defer cancel()
			_, err := r.a.loop.images.MoveTag(ctx, "app:1", "sha256:new")
			return err
		}
		r.apply()
		r.advance(time.Minute) // a tag moves only once it has a good build
		r.cri.Inject(fakecri.Fault{RPC: "CreateContainer", Mode: fakecri.Slow, Delay: 90 * time.Second})
		r.findBuild(apps.ParseKey("shop/deployment/web"))
		require.ErrorIs(r, moveTag(), context.DeadlineExceeded)
		r.advance(time.Minute)
		require.NoError(r, moveTag())
	})
}

func TestTagStandsInForLostBuild(t *testing.T) {
	withFollower(t, "2", func(r *rolloutFixture) {
		r.apply()
		r.findBuild(apps.ParseKey("shop/deployment/web"))
		r.expect(apps.ReasonAvailable, "web-0=2a")
		r.cri.SetImage(fakecri.Image{Ref: newBuild, ID: "sha256:new", PullError: status.Error(codes.NotFound, "not found")})
		r.reboot()
		r.expect(apps.ReasonAvailable, "web-0=1a")
	})
}

func TestRemovedGoodImageIsPulledByDigest(t *testing.T) {
	withRollouts(t, 1, func(r *rolloutFixture) {
		r.apply()
		r.applyImage("bad")
		r.cri.SetImage(fakecri.Image{Ref: "app:1"}) // only the registry has it
		r.cri.Inject(fakecri.Fault{RPC: "PullImage", Image: "app:1", Times: -1, Err: errors.New("the tag must not be pulled")})
		r.reboot()
		require.Empty(r, r.eventsWithReason("web-0", "PinnedImageMissing"))
		require.Equal(r, corev1.PodRunning, r.getPod("web-0").Status.Phase)
	})
}

func TestFollowingSidecarRestartsWithoutRegistryAndLeavesFailedBuild(t *testing.T) {
	withFollower(t, "bad", func(r *rolloutFixture) {
		applySidecar := func(more string) {
			spec := strings.Replace(coldUpgradeSpec("app:1"), "image:", "imagePullPolicy: Always, "+more+"image:", 1)
			r.set.SidecarSets = []*kruise.SidecarSet{r.newSidecarSet("logs", spec, pod.FollowTagsAnnotation+`: "`+rarely+`"`)}
			r.apply()
		}
		delete(r.web.Annotations, pod.FollowTagsAnnotation)
		r.web.Spec.Template.Labels, r.mainContainer().Image = map[string]string{"app": "web"}, "app:2"
		applySidecar("")
		r.cri.Inject(fakecri.Fault{RPC: "PullImage", Times: -1, Err: errors.New("401 Unauthorized")})
		r.reboot()
		require.Equal(r, "log=app:1 main=app:2", r.images("web-0"))

		r.findBuild(apps.Key{Kind: kruise.Kind, Name: "logs"})
		require.Len(r, r.a.Status(r.Context()).FailedSidecarSets, 1)
		applySidecar("env: [{name: EDIT, value: x}], ")
		r.advance(time.Minute)
		require.Empty(r, r.a.Status(r.Context()).FailedSidecarSets)
		require.Equal(r, "log=app:1 main=app:2", r.images("web-0"))
	})
}
