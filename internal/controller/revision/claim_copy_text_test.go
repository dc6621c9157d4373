package revision

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestOnlyAKindWithADeadlineIsAdvisedToRaiseIt(t *testing.T) {
	h := History{State: Restored, Failure: &Failure{Overdue: true}, Copy: ClaimCopy{Stage: DataRestored}}
	require.Contains(t, h.Outlook(Manifest{Deadline: "progressDeadlineSeconds"}).String(), "Hold or a longer deadline, then restart")
	require.Contains(t, h.Outlook(Manifest{}).String(), "Hold, then restart")
	require.NotContains(t, h.Outlook(Manifest{}).String()+h.SpecialAdvice(Manifest{}), "deadline")
}
