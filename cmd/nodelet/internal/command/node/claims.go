package node

import (
	"cmp"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"nodelet.dev/nodelet/cmd/nodelet/internal/cli"
	"nodelet.dev/nodelet/cmd/nodelet/internal/target"
	"nodelet.dev/nodelet/internal/apis"
	"nodelet.dev/nodelet/internal/apis/agentapi"
	"nodelet.dev/nodelet/internal/apis/apps"
	"nodelet.dev/nodelet/internal/host/printable"
	"nodelet.dev/nodelet/internal/source/manifests"
)

func claimsCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:     "claims",
		Aliases: []string{"claim", "pvc"},
		Short:   "List PersistentVolumeClaims, or export, restore or erase their data",
		Long: `Show the PersistentVolumeClaims with their state, size, pods and path. A Released claim
has no manifest; its data stays until you run nodelet claims delete. A Copy has a claim's
data from before a release, and Displaced has the data that a rollback or a restore has
replaced; see nodelet help rollback-data.`,
		Example: `  nodelet claims
  nodelet claims -n shop -o yaml`,
		Args: cli.NoArgs,
	}
	cli.AddRunDir(cmd)
	filter := cli.AddNamespaceFilter(cmd)
	out := cli.AddOutput(cmd)
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		list, err := cli.ClientFor(cmd).Claims(cmd.Context(), true)
		if err != nil {
			return err
		}
		list.Items = slices.DeleteFunc(list.Items, func(c agentapi.ClaimState) bool { return filter.Excludes(c.Namespace) })
		list.SurvivingSecrets = slices.DeleteFunc(list.SurvivingSecrets, func(s apps.Key) bool { return filter.Excludes(s.Namespace) })
		if out.Structured() {
			return out.Print(cmd.OutOrStdout(), list)
		}
		return printClaims(cmd.OutOrStdout(), list)
	}
	cmd.AddCommand(claimsDeleteCommand(), claimsExportCommand(), claimsRestoreCommand())
	return cmd
}

func printClaims(w io.Writer, list agentapi.ClaimList) error {
	rows := []string{"NAMESPACE\tNAME\tSTATE\tSIZE\tUSERS\tVOLUME\tPATH"}
	if len(list.Items) == 0 {
		rows = []string{"there are no claims"}
	}
	warnings := []string{list.Warning}
	for i := range list.Items {
		c := &list.Items[i]
		rows = append(rows, fmt.Sprintf("%s\t%s\t%s\t%s\t%s\t%s\t%s", c.Namespace, c.Name, c.State, claimSize(c),
			orNone(strings.Join(c.Users, ",")), orNone(c.Volume), orNone(printable.Line(c.Path))))
		warnings = append(warnings, c.Message)
	}
	err := cli.PrintTable(w, rows)
	for _, text := range warnings {
		if text != "" {
			cli.PrintLabeled(w, "Warning:", printable.Line(text))
		}
	}
	return err
}

func claimSize(c *agentapi.ClaimState) string {
	if c.SizeBytes == nil {
		return "<unknown>"
	}
	return printable.Bytes(*c.SizeBytes)
}

func claimsDeleteCommand() *cobra.Command {
	var namespace string
	var yes bool
	cmd := &cobra.Command{
		Use:   "delete [NAMESPACE/]NAME ...",
		Short: "Erase the data of claims that no pod uses",
		Long: `Erase the data of claims that no pod uses. This cannot be undone. A claim on a
PersistentVolume is only unbound: the files of the volume are never erased.`,
		Example: `  sudo nodelet claims delete data-db-2
  sudo nodelet claims delete shop/uploads --yes`,
		Args:              cobra.ArbitraryArgs,
		ValidArgsFunction: completeClaims,
	}
	cli.AddRunDir(cmd)
	cmd.Flags().StringVarP(&namespace, "namespace", "n", "", "namespace of the claims")
	cmd.Flags().BoolVarP(&yes, "yes", "y", false, "skip the confirmation prompt")
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if len(args) == 0 {
			return cli.UsageError(cmd, "no claim specified")
		}
		list, err := cli.ClientFor(cmd).Claims(cmd.Context(), !yes)
		if err != nil {
			return err
		}
		selected, err := selectUnusedClaims(list.Items, args, namespace)
		if err != nil {
			return fmt.Errorf("nothing was deleted: %w", err)
		}
		noteKeptCopies(cmd, list.Items, selected)
		cli.PrintNotes(cmd, survivingSecretNotes(list.SurvivingSecrets, selected)...)
		return deleteClaims(cmd, selected, yes)
	}
	return cmd
}

// noteKeptCopies names the copies and the displaced data of the selected claims. They are erased only by name, because they may be
// the only good data.
func noteKeptCopies(cmd *cobra.Command, all []agentapi.ClaimState, selected []*agentapi.ClaimState) {
	for i := range all {
		c := &all[i]
		isOriginal := func(s *agentapi.ClaimState) bool { return s.Namespace == c.Namespace && s.Name == c.Of }
		if slices.ContainsFunc(selected, isOriginal) && !slices.Contains(selected, c) {
			cli.PrintNotes(cmd,
				fmt.Sprintf("data of claim %s stays in %s; nodelet claims delete %s/%s erases it", c.Of, c.Path, c.Namespace, c.Name))
		}
	}
}

// survivingSecretsMax is how many surviving Secrets claims delete names.
const survivingSecretsMax = 20

// survivingSecretNotes names the surviving Secrets in the namespaces of the selected claims. They stay although the data is erased,
// because it may yet be restored. No record says which claim needs which Secret.
func survivingSecretNotes(secrets []apps.Key, selected []*agentapi.ClaimState) (notes []string) {
	for _, secret := range secrets {
		if slices.ContainsFunc(selected, func(c *agentapi.ClaimState) bool { return c.Namespace == secret.Namespace }) {
			notes = append(notes, fmt.Sprintf("%[1]s stays from a deleted application, and a reinstall finds it; "+
				"if no data or backup needs its value, run nodelet delete %[1]s", manifests.Ref(secret)))
		}
	}
	if more := len(notes) - survivingSecretsMax; more > 0 {
		notes = append(notes[:survivingSecretsMax], fmt.Sprintf("and %d more; nodelet claims -o yaml lists all surviving Secrets", more))
	}
	return notes
}

// parseClaim parses [NAMESPACE/]NAME. namespace is the value of the flag.
func parseClaim(arg, namespace string) (types.NamespacedName, error) {
	claimNamespace, name, qualified := strings.Cut(arg, "/")
	switch {
	case !qualified:
		return types.NamespacedName{Namespace: cmp.Or(namespace, metav1.NamespaceDefault), Name: arg}, nil
	case namespace != "" && namespace != claimNamespace:
		conflict := fmt.Errorf("the namespace of %s conflicts with --namespace %s", arg, namespace)
		return types.NamespacedName{}, cli.WithExitCode(cli.ExitUsage, conflict)
	}
	return types.NamespacedName{Namespace: claimNamespace, Name: name}, nil
}

// selectUnusedClaims returns the named claims, or an error if any of them cannot be deleted.
func selectUnusedClaims(all []agentapi.ClaimState, args []string, namespace string) (selected []*agentapi.ClaimState, err error) {
	for _, arg := range args {
		key, err := parseClaim(arg, namespace)
		if err != nil {
			return nil, err
		}
		claimNamespace, name := key.Namespace, key.Name
		i := slices.IndexFunc(all, func(c agentapi.ClaimState) bool { return c.Namespace == claimNamespace && c.Name == name })
		switch {
		case i < 0:
			return nil, fmt.Errorf("claim %q does not exist in namespace %q; nodelet claims lists all", name, claimNamespace)
		case len(all[i].Users) > 0:
			return nil, fmt.Errorf("claim %s/%s is in use by pod %s; delete the pod or its workload with nodelet delete --wait",
				claimNamespace, name, strings.Join(all[i].Users, ", "))
		case all[i].State == agentapi.ClaimPending:
			return nil, fmt.Errorf("claim %s/%s is pending and has no data; nodelet delete removes its manifest", claimNamespace, name)
		case !slices.Contains(selected, &all[i]):
			selected = append(selected, &all[i])
		}
	}
	return selected, nil
}

func deleteClaims(cmd *cobra.Command, selected []*agentapi.ClaimState, yes bool) error {
	out, c := cmd.OutOrStdout(), cli.ClientFor(cmd)
	if !yes {
		for _, s := range selected {
			if s.Volume != "" {
				fmt.Fprintf(out, "Unbind claim %s/%s from PersistentVolume %s, keeping its files\n", s.Namespace, s.Name, s.Volume)
			} else {
				fmt.Fprintf(out, "Permanently erase claim %s/%s: %s in %s\n", s.Namespace, s.Name, claimSize(s), printable.Line(s.Path))
			}
			if s.State == agentapi.ClaimBound { // such as the claim of a CronJob between two runs
				fmt.Fprintln(out, "  A manifest still declares this claim")
			}
		}
		if agreed, err := confirm(cmd.Context(), cmd.InOrStdin(), out); err != nil || !agreed {
			return err
		}
	}
	for _, s := range selected {
		key := types.NamespacedName{Namespace: s.Namespace, Name: s.Name}
		if err := c.DeleteClaim(cmd.Context(), key); err != nil {
			return err
		}
		line := "claim " + key.String() + " deleted"
		if s.Volume != "" {
			line += "; kept the files in " + printable.Line(s.Path)
		}
		if s.State == agentapi.ClaimBound {
			line += "; a manifest still declares it, so it is bound again as a new claim"
		}
		fmt.Fprintln(out, line)
	}
	return nil
}

func completeClaims(cmd *cobra.Command, _ []string, _ string) ([]string, cobra.ShellCompDirective) {
	const kind = apis.KindPersistentVolumeClaim
	ctx, cancel := cli.CompletionContext()
	defer cancel()
	list, _ := cli.ClientFor(cmd).Claims(ctx, false)
	var objects []target.Query
	for _, c := range list.Items {
		objects = append(objects, target.Query{Kind: kind, Namespace: c.Namespace, Name: c.Name})
	}
	return cli.NamespaceOption(cmd).Complete(objects, []string{kind}, ""), cobra.ShellCompDirectiveNoFileComp
}
