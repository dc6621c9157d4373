package agent

import (
	"testing"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
)

func TestEditOfHealthyNeighbourRetriesNothing(t *testing.T) {
	withRecreatedPod(t, nil, func(r *rolloutFixture) {
		r.setNeighbour("log:1", nil)
		r.setSidecarSet("logs", coldUpgradeSpec("log:1"))
		r.apply()
		r.setNeighbour("log:2", nil)
		r.applyImage("bad")
		r.setNeighbour("log:3", nil)
		r.setSidecarSet("logs", coldUpgradeSpec("log:3"))
		require.Empty(r, r.apply())
	})
}

func TestUpdateWaitsForPortWhoseHolderCannotMove(t *testing.T) {
	withRecreatedPod(t, nil, func(r *rolloutFixture) {
		hostPort(18003)(r.addBarePod("fixed", "1m"))
		r.setNeighbour("log:1", hostPort(18002))
		hostPort(18001)(r.mainContainer())
		r.apply()
		r.setNeighbour("log:1", hostPort(18003))
		hostPort(18002)(r.mainContainer())
		require.Empty(r, r.apply(), "the pod keeps running")
	})
}

func hostPort(n int32) func(*corev1.Container) {
	return func(c *corev1.Container) { c.Ports = []corev1.ContainerPort{{ContainerPort: 80, HostPort: n}} }
}
