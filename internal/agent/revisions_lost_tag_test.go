package agent

import (
	"errors"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/apis/apps"
	"nodelet.dev/nodelet/runtime/fakecri"
)

// startAndLoseTag starts the workload, and then leaves its image on the node only as app:2. The fake runtime
// chooses programs by name, so later starts report version 2.
func (r *rolloutFixture) startAndLoseTag(policy corev1.PullPolicy) {
	const id = "sha256:0123456789abcdef0123456789abcdef0123456789abcdef0123456789abcdef"
	r.cri.SetImage(fakecri.Image{Ref: "app:1", ID: id, Present: true})
	r.mainContainer().ImagePullPolicy = policy
	r.setConfig("env", "a")
	r.set.Objects[1] = &corev1.Secret{ObjectMeta: metaOf("env"), Data: map[string][]byte{"TOKEN": []byte("x")}}
	r.setEnvFrom("env")
	r.apply()
	r.cri.SetImage(fakecri.Image{Ref: "app:2", ID: id, Present: true})
	r.cri.SetImage(fakecri.Image{Ref: "app:1", PullError: errors.New("not found")})
}

func TestGoodRevisionStartsWithoutItsTag(t *testing.T) {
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
		r.web.Annotations[apps.FollowTagsAnnotation] = "@yearly"
		require.Empty(r, r.apply())
		pulls := len(r.calls("PullImage", ""))
		require.NoError(r, r.cri.ExitNamed(containerKey(r.testAgent, "web-0", "main"), 1, "Error"))
		require.Equal(r, "-web-0 +web-0=1", r.apply())
		r.reboot()
		r.expect(apps.ReasonAvailable, "web-0=1")
		require.Len(r, r.calls("PullImage", ""), pulls)
	})
}
