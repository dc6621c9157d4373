package agent

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/apis/apps"
	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/test/needs"
)

func TestGoodRevisionStartsWithoutItsTag(t *testing.T) {
	needs.Long(t)
	for _, policy := range []corev1.PullPolicy{corev1.PullNever, corev1.PullIfNotPresent} {
		t.Run(string(policy), func(t *testing.T) {
			withRollouts(t, 2, func(r *rolloutFixture) {
				r.startAndLoseTag(policy)
				require.NoError(r, r.cri.ExitNamed(containerKey(r.testAgent, "web-0", "main"), 1, "Error"))
				require.Equal(r, "-web-0 +web-0=2a", r.apply())
				require.Empty(r, r.applyFor(15*time.Minute))
				r.expect(apps.ReasonAvailable, "web-0=2a", "web-1=1a")
				r.reboot()
				r.advance(2 * time.Minute)
				r.expect(apps.ReasonAvailable, "web-0=2a", "web-1=2a")
			})
		})
	}
}

func TestLostTagRestoresNoRevokedSecret(t *testing.T) {
	withRollouts(t, 1, func(r *rolloutFixture) {
		r.startAndLoseTag(corev1.PullNever)
		r.set.Objects = r.set.Objects[:1]
		r.apply()
		require.NoError(r, r.cri.ExitNamed(containerKey(r.testAgent, "web-0", "main"), 1, "Error"))
		require.Equal(r, "-web-0", r.applyFor(5*time.Minute))
	})
}

func TestRefusedPullWithPolicyAlwaysStartsNoLocalImage(t *testing.T) {
	withRollouts(t, 1, func(r *rolloutFixture) {
		r.startAndLoseTag(corev1.PullAlways)
		require.NoError(r, r.cri.ExitNamed(containerKey(r.testAgent, "web-0", "main"), 1, "Error"))
		require.Equal(r, "-web-0", r.apply())
	})
}

func TestFollowerWithPolicyAlwaysRestartsWithoutItsRegistry(t *testing.T) {
	withRollouts(t, 1, func(r *rolloutFixture) {
		r.mainContainer().ImagePullPolicy = corev1.PullAlways
		r.apply()
		r.web.Annotations[pod.FollowTagsAnnotation] = "@yearly"
		require.Empty(r, r.apply())
		pulls := len(r.calls("PullImage", ""))
		require.NoError(r, r.cri.ExitNamed(containerKey(r.testAgent, "web-0", "main"), 1, "Error"))
		require.Equal(r, "-web-0 +web-0=1", r.apply())
		r.reboot()
		r.expect(apps.ReasonAvailable, "web-0=1")
		require.Len(r, r.calls("PullImage", ""), pulls)
	})
}
