package arch

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

const commandLine = "cmd/nodelet/internal/"

// Code that two groups of commands need belongs in a package beside them.
func TestOnlyMainImportsAGroupOfCommands(t *testing.T) {
	groups := 0
	for pkg, list := range imports(t) {
		for _, i := range list {
			if strings.HasPrefix(i, module+commandLine+"command/") {
				require.Equal(t, "cmd/nodelet", pkg, "it imports %s", i)
				groups++
			}
		}
	}
	require.Positive(t, groups)
}

func TestChecksOfApplyDoNotDependOnCobra(t *testing.T) {
	all := imports(t)
	require.NotEmpty(t, all[commandLine+"applycheck"])
	for _, pkg := range dependencies(all, commandLine+"applycheck") {
		require.NotContains(t, all[pkg], "github.com/spf13/cobra", "applycheck depends on %s", pkg)
	}
}
