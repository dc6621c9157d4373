package convert

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestDeprecatedAliasOfReversible(t *testing.T) {
	require.True(t, CPUPolicy{}.Tells())
	require.False(t, CPUPolicy{Unlimited: true}.Tells())
}

func TestDeprecatedFeatureChecks(t *testing.T) {
	p := parsePod(t, "spec: {hostUsers: false}")
	require.True(t, NeedsAbilities(p))
	require.ErrorContains(t, Unmet(p, Abilities{}), "spec.hostUsers")
	images, subPaths := MountsImages("containerd", "2.4.2")
	require.True(t, images && subPaths)
}
