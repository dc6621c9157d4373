package inspect

import (
	"github.com/spf13/cobra"

	"nodelet.dev/nodelet/cmd/nodelet/internal/cli"
)

// completeNameOfKind completes the only argument of a command that lists one kind.
func completeNameOfKind(kind string) cobra.CompletionFunc {
	return func(cmd *cobra.Command, args []string, prefix string) (names []string, _ cobra.ShellCompDirective) {
		if len(args) == 0 {
			names = cli.NamespaceOption(cmd).Complete(cli.KnownObjects(cmd), []string{kind}, prefix)
		}
		return names, cobra.ShellCompDirectiveNoFileComp
	}
}
