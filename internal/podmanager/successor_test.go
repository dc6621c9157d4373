package podmanager

import (
	"testing"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/pod"
)

// claimInUse is a node on which a Job mounts every claim that is to be copied.
type claimInUse struct{ noControllers }

func (claimInUse) WaitBeforeCopy(*corev1.Pod) *pod.Wait {
	return &pod.Wait{Reason: pod.ReasonClaimInUse}
}

func TestUpdateWaitsForItsCopyUnlessThePodIsKnownToBeUnready(t *testing.T) {
	planner, e := &updatePlanner{controllers: claimInUse{}}, tableOf(testPod("db")).Entries[podKey("db")]
	require.NotNil(t, planner.checkClaimCopy(e), "a restarted agent has no report yet")

	e.Active.Report.Observed.TakenAt = t0.Wall
	require.Nil(t, planner.checkClaimCopy(e))

	e.Active.readySince.at = t0
	require.NotNil(t, planner.checkClaimCopy(e))
}
