package convert

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestLimitCannotBeRecoveredWithoutAQuota(t *testing.T) {
	require.True(t, CPUPolicy{}.Reversible())
	require.False(t, CPUPolicy{Unlimited: true}.Reversible())
}
