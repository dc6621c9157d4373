package revision

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestOnlyAKindWithADeadlineIsAdvisedToRaiseIt(t *testing.T) {
	rs := ReleaseState{State: Restored, Failure: &Failure{Overdue: true}, Copy: ClaimCopy{Stage: DataRestored}}
	require.Contains(t, rs.Outlook(Manifest{Deadline: "progressDeadlineSeconds"}).String(), "Hold or a longer deadline, then restart")
	require.Contains(t, rs.Outlook(Manifest{}).String(), "Hold, then restart")
	require.NotContains(t, rs.Outlook(Manifest{}).String()+rs.SpecialAdvice(Manifest{}), "deadline")
}
