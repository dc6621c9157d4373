package revision

import (
	"testing"

	"github.com/stretchr/testify/require"
)

// A later nodelet version may have stored a reason that this version does not know.
func TestOtherReasonsAgainstARollbackClaimNoMigration(t *testing.T) {
	for reason, want := range map[noRollbackReason]string{
		isFirstInstall: "not rolled back, because no version has worked yet; the pods keep trying",
		"Unknown":      "not rolled back; the pods keep trying",
	} {
		rs := ReleaseState{NoRollbackReason: reason}
		require.Equal(t, []string{want}, rs.whyNoRollback(Manifest{}).Notes, reason)
	}
}
