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
	seen := map[string]bool{}
	var visit func(pkg string)
	visit = func(pkg string) {
		seen[pkg] = true
		for _, i := range all[pkg] {
			require.NotEqual(t, "github.com/spf13/cobra", i, "applycheck depends on %s", pkg)
			if own, isOwn := strings.CutPrefix(i, module); isOwn && !seen[own] {
				visit(own)
			}
		}
	}
	visit(commandLine + "applycheck")
}
