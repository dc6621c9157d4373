package claims

import (
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"k8s.io/apimachinery/pkg/util/validation"
)

// The names must be valid claims, or the commands would not list the directories.
func FuzzNamesBesideClaim(f *testing.F) {
	for _, claim := range []string{"data", "a.copy-20270103-120000", strings.Repeat("a", 253), strings.Repeat("a-", 126) + "a"} {
		f.Add(claim)
	}
	f.Fuzz(func(t *testing.T, claim string) {
		if len(validation.IsDNS1123Subdomain(claim)) > 0 {
			return
		}
		copyName := CopyName(claim, time.Unix(1_800_000_000, 0))
		for _, name := range []string{copyName, DisplacedBy(copyName)} {
			require.Empty(t, validation.IsDNS1123Subdomain(name))
			original, isCopy := ParseBeside(name)
			require.Equal(t, name == copyName, isCopy)
			require.True(t, original == claim || len(original) > 100 && strings.HasPrefix(claim, original), original)
		}
		require.NotEqual(t, copyName, DisplacedBy(copyName))
	})
}
