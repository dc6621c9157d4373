package inspect

import (
	"cmp"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"k8s.io/apimachinery/pkg/types"

	"nodelet.dev/nodelet/cmd/nodelet/internal/cli"
	"nodelet.dev/nodelet/cmd/nodelet/internal/target"
	"nodelet.dev/nodelet/internal/apis"
	"nodelet.dev/nodelet/internal/apis/agentapi"
)

func servicesCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:     "services [NAME]",
		Aliases: []string{"service", "svc"},
		Short:   "List Services with their addresses and endpoints",
		Long:    "List Services with their addresses and endpoints, or the reason why they have no endpoints.",
		Example: `  nodelet services
  nodelet services redis
  nodelet services -o yaml`,
		Args:              cli.MaxArgs(1),
		ValidArgsFunction: completeNameOfKind(apis.KindService),
	}
	cli.AddRunDir(cmd)
	filter := cli.AddNamespaceFilter(cmd)
	out := cli.AddOutput(cmd)
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		list, err := cli.ClientFor(cmd).Services(cmd.Context())
		if err != nil {
			return err
		}
		list.Items = slices.DeleteFunc(list.Items, func(s agentapi.ServiceState) bool { return filter.Excludes(s.Namespace) })
		if len(args) > 0 {
			q, _ := target.Parse(args, target.Options{Namespace: filter.Namespace}) // for svc/NAME; anything invalid matches no Service
			list.Items = slices.DeleteFunc(list.Items, func(s agentapi.ServiceState) bool {
				return !slices.Contains([]string{s.Name, s.Namespace + "/" + s.Name}, args[0]) &&
					(q.Kind != apis.KindService || q.Key() != types.NamespacedName{Namespace: s.Namespace, Name: s.Name})
			})
			if len(list.Items) == 0 && list.Problem == "" {
				return fmt.Errorf("there is no Service %q; nodelet services shows all", args[0])
			}
		}
		if out.Structured() {
			return out.Print(cmd.OutOrStdout(), list)
		}
		return printServices(cmd.OutOrStdout(), list)
	}
	return cmd
}

// printServices prints a table with kubectl's columns, followed by any problems.
func printServices(w io.Writer, list agentapi.ServiceList) error {
	if len(list.Items) == 0 {
		cli.PrintSentence(w, cmp.Or(list.Problem, "there are no Services"))
		return nil
	}
	rows := []string{"NAMESPACE\tNAME\tTYPE\tCLUSTER-IP\tEXTERNAL-IP\tPORT(S)\tENDPOINTS"}
	problems := []string{list.Problem}
	for i := range list.Items {
		s := &list.Items[i]
		rows = append(rows, fmt.Sprintf("%s\t%s\t%s\t%s\t%s\t%s\t%s", s.Namespace, s.Name, s.Type,
			cmp.Or(s.ClusterIP, "<none>"), cmp.Or(s.External, "<none>"), cmp.Or(strings.Join(s.Ports, ","), "<none>"), endpoints(s)))
		for _, p := range s.Problems {
			problems = append(problems, s.Namespace+"/"+s.Name+": "+p)
		}
	}
	if err := cli.PrintTable(w, rows); err != nil {
		return err
	}
	for _, p := range problems {
		if p != "" {
			cli.PrintSentence(w, p)
		}
	}
	return nil
}

// endpointsShown is how many endpoints fit on a line.
const endpointsShown = 3

func endpoints(s *agentapi.ServiceState) string {
	if len(s.Endpoints) == 0 {
		return cmp.Or(s.Message, "<none>")
	}
	text := strings.Join(s.Endpoints[:min(len(s.Endpoints), endpointsShown)], ",")
	if more := len(s.Endpoints) - endpointsShown; more > 0 {
		text += fmt.Sprintf(" + %d more", more)
	}
	return text
}
