package revision

import (
	"testing"

	"github.com/stretchr/testify/require"

	"nodelet.dev/nodelet/internal/apis/claims"
)

func TestOnlyAnAbandonedCopyIsErasable(t *testing.T) {
	withKeptCopy := func(stage CopyStage) ReleaseState {
		rs := historyWithCopy(t, string(stage))
		rs.keep(keptCopy{copyRef: rs.Copy.copyRef, OnTrial: true})
		return rs
	}
	for _, stage := range []CopyStage{Copying, Restorable, Restoring} {
		require.Empty(t, new(withKeptCopy(stage)).ErasableCopies(), stage)
	}
	for _, result := range []claims.Result{{}, {Failure: "I/O error"}, {Failure: "I/O error", MayBeRestored: true}} {
		rs := withKeptCopy(Restoring)
		require.Empty(t, new(rs.FinishTask(rs.ClaimTask("shop"), result)).ErasableCopies(), "after a restore with %+v", result)
	}
	require.Equal(t, []ErasableCopy{{storedCopyName, recentCopy}}, new(withKeptCopy(Abandoned)).ErasableCopies())
}

func TestValuesOfCopies(t *testing.T) {
	rs := ReleaseState{CopiedFor: ClaimWriters{Images: []string{"db:1"}}}
	var values []CopyValue
	for _, kept := range []keptCopy{
		{Unfinished: true}, {Obsolete: true}, {Spare: true}, {ForCorrection: true}, {}, {Images: []string{"db:1"}},
	} {
		values = append(values, rs.valueOf(kept))
	}
	require.Equal(t, []CopyValue{leftoverCopy, leftoverCopy, spareCopy, correctionCopy, recentCopy, wantedCopy}, values)
	require.IsNonDecreasing(t, values)
}
