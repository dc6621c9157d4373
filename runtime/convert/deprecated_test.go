package convert

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestDeprecatedTells(t *testing.T) {
	require.True(t, CPUPolicy{}.Tells())
	require.False(t, CPUPolicy{Unlimited: true}.Tells())
}
