package agent

import (
	"os"
	"path/filepath"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	corev1 "k8s.io/api/core/v1"
	runtimeapi "k8s.io/cri-api/pkg/apis/runtime/v1"

	"nodelet.dev/nodelet/internal/apis/apps"
	"nodelet.dev/nodelet/internal/test/needs"
	"nodelet.dev/nodelet/runtime/fakecri"
)

func TestSurgePodKeepsFSGroupOfSharedClaim(t *testing.T) {
	needs.Root(t)
	withRollouts(t, 1, func(r *rolloutFixture) {
		page := writeClaimFile(r.testAgent, "data/index.html")
		requireGroup := func(want uint32) {
			r.Helper()
			for _, path := range []string{page, filepath.Dir(page)} {
				info, err := os.Stat(path)
				require.NoError(r, err)
				require.Equal(r, want, info.Sys().(*syscall.Stat_t).Gid, path)
			}
		}
		r.mountClaim("data")
		r.mainContainer().VolumeMounts[0].ReadOnly = true
		r.web.Spec.Template.Spec.SecurityContext = &corev1.PodSecurityContext{FSGroup: new(int64(1000))}
		r.apply()
		r.web.Spec.Template.Spec.SecurityContext = &corev1.PodSecurityContext{FSGroup: new(int64(2000))}
		require.Empty(r, r.applyImage("bad"))
		requireGroup(1000)
		surge := r.calls("CreateContainer", "web-surge")[0].Request.(*runtimeapi.CreateContainerRequest).GetConfig()
		require.ElementsMatch(r, []int64{1000, 2000}, surge.GetLinux().GetSecurityContext().GetSupplementalGroups())
		r.applyImage("2")
		r.expect(apps.ReasonAvailable, "web-0=2")
		requireGroup(2000)
	})
}

func TestScaleDownKeepsServingPod(t *testing.T) {
	withRollouts(t, 4, func(r *rolloutFixture) {
		r.onFailure(apps.OnFailureHold)
		healthy := &corev1.ExecAction{Command: []string{"sh", "-c", "test ! -f /unhealthy"}}
		r.mainContainer().ReadinessProbe = &corev1.Probe{PeriodSeconds: 1, Exec: healthy}
		r.apply()
		r.touch("web-0", "main", "/unhealthy")
		r.advance(10 * time.Second)
		require.Equal(r, "-web-0", r.applyImage("bad"), "the unready pod is updated first")
		r.web.Spec.Replicas = new(int32(1))
		r.apply()
		r.expect(apps.ReasonProgressDeadlineExceeded, "web-1=1")
		require.Equal(r, "+web-0=1 -web-1", r.applyImage("1"))
	})
}

// After a power failure, the runtime may have forgotten a container whose in-place update waits for its image.
func TestLostContainerRestartsWithOldImage(t *testing.T) {
	withRollouts(t, 0, func(r *rolloutFixture) {
		r.addBarePod("bare", "1m").Image = "app:1"
		r.apply()
		r.cri.SetImage(fakecri.Image{Ref: "app:2", PullError: status.Error(codes.Unavailable, "no route")})
		r.set.Pods = nil
		r.addBarePod("bare", "1m").Image = "app:2"
		require.Empty(r, r.apply())
		id := r.containerID("bare", "main")
		r.stop()
		r.cri.Reboot()
		require.NoError(r, r.cri.Resume())
		_, err := r.cri.RemoveContainer(r.Context(), &runtimeapi.RemoveContainerRequest{ContainerId: id})
		require.NoError(r, err)
		r.start()
		require.Equal(r, "-bare +bare=1", r.apply())
	})
}

// A pod whose in-place update waits for its image counts as the last known good version, even while its container is
// down.
func TestUpdateWaitsForPodThatRestartsWithOldImage(t *testing.T) {
	withRollouts(t, 1, func(r *rolloutFixture) {
		r.setMaxUnavailable(1)
		r.apply()
		r.cri.SetImage(fakecri.Image{Ref: "app:2", PullError: status.Error(codes.Unavailable, "no route")})
		r.applyImage("2")
		uid := r.uid("web-0")
		clearFault := r.cri.Inject(fakecri.Fault{RPC: "RunPodSandbox", Times: -1, Err: status.Error(codes.Unknown, "no network")})
		r.reboot()
		r.setEnvValue("x")
		r.apply()
		clearFault()
		r.advance(5 * time.Minute)
		require.Equal(r, uid, r.uid("web-0"))
		require.Equal(r, "main=app:1", r.images("web-0"))
	})
}

func TestLateConfigMapRestartsProgressDeadline(t *testing.T) {
	withRollouts(t, 1, func(r *rolloutFixture) {
		r.web.Spec.Template.Spec.HostNetwork, r.web.Spec.ProgressDeadlineSeconds = true, new(int32(20))
		r.apply()
		r.setEnvFrom("late")
		require.Empty(r, r.apply())
		r.expect(apps.ReasonProgressDeadlineExceeded, "web-0=1")
		r.setConfig("late", "x")
		require.Equal(r, "-web-0 +web-0=1x", r.apply())
		r.expect(apps.ReasonAvailable, "web-0=1x")
	})
}

func TestLostStateKeepsAllPodsOfStatefulSet(t *testing.T) {
	app := newWebApp("StatefulSet")
	app.replicas = 3
	withWebApp(t, app, func(r *webFixture) {
		r.cri.SetImage(fakecri.Image{Ref: "main:2", PullError: status.Error(codes.Unavailable, "no route")})
		r.apply("image main 2")
		before := r.running()
		r.stop()
		r.loseState()
		r.start()
		require.Empty(r, r.actions(""))
		require.Equal(r, before, r.running())
	})
}

func TestAdoptionGrantsOnlyResourcesThatFit(t *testing.T) {
	withRollouts(t, 1, func(r *rolloutFixture) {
		r.withCPUs("2")
		r.setMaxUnavailable(1)
		requestCPU(r.mainContainer(), "500m")
		r.apply()
		r.stop()
		r.loseState()
		r.start()
		requestCPU(r.mainContainer(), "10")
		r.addBarePod("other", "1")
		require.Empty(r, r.apply())
		require.Equal(r, []string{"other main", "web-0 main"}, r.running())
		require.NotNil(r, r.condition("web-0", corev1.PodResizePending))
		requestCPU(r.mainContainer(), "1")
		require.Empty(r, r.apply())
		r.expect(apps.ReasonAvailable, "web-0=1")
	})
}

func TestMaxUnavailableAppliesToRelabeledUnreadyPods(t *testing.T) {
	withRollouts(t, 2, func(r *rolloutFixture) {
		r.onFailure(apps.OnFailureHold)
		healthy := &corev1.ExecAction{Command: []string{"sh", "-c", "test ! -f /unhealthy"}}
		r.mainContainer().ReadinessProbe = &corev1.Probe{PeriodSeconds: 1, Exec: healthy}
		r.setMaxUnavailable(1)
		r.apply()
		r.touch("web-0", "main", "/unhealthy")
		r.touch("web-1", "main", "/unhealthy")
		r.advance(10 * time.Second)
		r.web.Spec.Template.Labels = map[string]string{"team": "shop"}
		require.Empty(r, r.apply())
		require.Equal(r, "-web-1", r.applyImage("bad"))
	})
}
