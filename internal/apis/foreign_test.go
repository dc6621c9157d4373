package apis

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// FuzzQuadletInConfigMap checks that no content of a manifest makes it count as a Quadlet file.
func FuzzQuadletInConfigMap(f *testing.F) {
	f.Add("[Unit]\n[Container]\nImage=web")
	f.Add("; comment\r\n\r\n[Kube]\r\n")
	f.Fuzz(func(t *testing.T, unit string) {
		if adviceForQuadlet([]byte(unit)) != "" {
			require.Contains(t, unit, "]")
		}
		require.Empty(t, adviceForQuadlet([]byte("data:\n  unit: |\n    "+strings.ReplaceAll(unit, "\n", "\n    "))))
	})
}
