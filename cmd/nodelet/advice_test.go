package main

import (
	"slices"
	"strings"
	"testing"

	"github.com/spf13/cobra"
	"github.com/stretchr/testify/require"

	"nodelet.dev/nodelet/cmd/nodelet/internal/cli"
)

// Advice for a command or flag that exists would hide it, or never be shown.
func TestAdviceIsOnlyForMissingCommandsAndFlags(t *testing.T) {
	for _, a := range adviceTable {
		parent, rest, err := root().Find(strings.Fields(a.parent))
		require.NoError(t, err)
		require.Empty(t, rest)
		for word := range strings.FieldsSeq(a.words) {
			if flag, is := strings.CutPrefix(word, "--"); is {
				require.Nil(t, parent.Flags().Lookup(flag), word)
				require.True(t, len(flag) > 1 || parent.Flags().ShorthandLookup(flag) == nil, word)
			} else if word != cli.AnyArgument {
				others := slices.DeleteFunc(slices.Clone(parent.Commands()), func(c *cobra.Command) bool { return c.Name() != word && !c.HasAlias(word) })
				require.Len(t, others, 1, word)
			}
		}
	}
}
