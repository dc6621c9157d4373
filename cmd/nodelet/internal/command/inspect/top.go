package inspect

import (
	"fmt"
	"io"
	"runtime"
	"strings"

	"github.com/spf13/cobra"

	"nodelet.dev/nodelet/cmd/nodelet/internal/cli"
	"nodelet.dev/nodelet/cmd/nodelet/internal/client"
	"nodelet.dev/nodelet/cmd/nodelet/internal/target"
	"nodelet.dev/nodelet/cmd/nodelet/internal/top"
	"nodelet.dev/nodelet/internal/agent"
	"nodelet.dev/nodelet/internal/apis"
	"nodelet.dev/nodelet/internal/apis/agentapi"
)

type topFlags struct {
	cli.TargetFlags

	containers, sum, noHeaders bool
	sortBy                     string
	out                        *cli.Output
}

func topCommand() *cobra.Command {
	var f topFlags
	cmd := &cobra.Command{
		Use:   "top [pod] [TARGET] | node",
		Short: "Show the resource usage of pods or of the node",
		Long: `Show the CPU and memory usage of pods or of the node. CPU usage is measured for one second.
Memory is the working set. The node's percentages refer to its capacity.
DISK is a pod's ephemeral storage: the files that its containers have written, their logs, and its
emptyDirs on disk. nodelet claims shows the size of claims.`,
		Example: `  nodelet top
  nodelet top pod -n shop --sort-by memory
  nodelet top deploy/web --containers
  nodelet top node`,
		Args: cli.MaxArgs(2),
	}
	flags := cmd.Flags()
	flags.BoolVar(&f.containers, "containers", false, "show a row for each container")
	flags.BoolVar(&f.sum, "sum", false, "add a row with the total")
	flags.BoolVar(&f.noHeaders, "no-headers", false, "omit the header")
	flags.StringVar(&f.sortBy, "sort-by", "", "sort by cpu or memory, largest first")
	cli.MustRegisterCompletion(cmd, "sort-by", cobra.FixedCompletions([]string{top.ByCPU, top.ByMemory}, cobra.ShellCompDirectiveNoFileComp))
	f.out = cli.AddOutput(cmd)
	f.SidecarSets, f.Applications = true, true
	f.AddForList(cmd)
	cmd.ValidArgsFunction = f.completeWithKinds
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if f.sortBy != "" && f.sortBy != top.ByCPU && f.sortBy != top.ByMemory {
			return cli.UsageError(cmd, "--sort-by %q is neither cpu nor memory", f.sortBy)
		}
		q, err := f.parse(cmd, args)
		if err != nil {
			return err
		}
		if q.IsNode() {
			return f.showNode(cmd, q.Name)
		}
		return f.showPods(cmd, q)
	}
	return cmd
}

// parse also accepts kubectl's "pod [NAME]" and "node [NAME]".
func (f *topFlags) parse(cmd *cobra.Command, args []string) (q target.Query, err error) {
	if len(args) > 0 {
		q.Kind = f.KindFor(args[0])
	}
	switch {
	case q.IsNode():
		q.Name = strings.Join(args[1:], "")
	case q.Kind == apis.KindPod:
		q, err = f.Query(cmd, args[1:])
	case len(args) > target.ArgCount(args):
		err = cli.UnknownError(cmd, "argument", args[1])
	default:
		q, err = f.Query(cmd, args)
	}
	if err == nil && q.IsNode() && (f.Selector != "" || f.containers) {
		err = cli.UsageError(cmd, "--selector and --containers are for pods, not for the node")
	}
	return q, err
}

func (f *topFlags) showNode(cmd *cobra.Command, name string) error {
	usage, err := cli.ClientFor(cmd).Usage(cmd.Context(), agentapi.UsageOptions{Rates: true})
	switch {
	case err != nil:
		return usageFailure(cmd, err)
	case name != "" && name != usage.Node.NodeName:
		return fmt.Errorf("node %q not found; this is node %s", name, usage.Node.NodeName)
	case f.out.Structured():
		return f.out.Print(cmd.OutOrStdout(), top.Node(&usage))
	}
	return f.print(cmd.OutOrStdout(), top.NodeRows(&usage, runtime.NumCPU()))
}

func (f *topFlags) showPods(cmd *cobra.Command, q target.Query) error {
	c := cli.ClientFor(cmd)
	t, err := c.Resolve(cmd.Context(), q)
	if err != nil {
		return err
	}
	usage, err := c.Usage(cmd.Context(), agentapi.UsageOptions{Rates: true, Disk: true})
	pods := top.Pods(&usage, t.Pods, f.sortBy)
	if len(pods) == 0 { // without the runtime, the request fails or the summary omits the pods
		err = usageFailure(cmd, err)
	}
	switch {
	case err != nil:
		return err
	case len(pods) == 0 && t.IsPod():
		return fmt.Errorf("pod %s has no running container", t.Key())
	case f.out.Structured():
		return f.out.Print(cmd.OutOrStdout(), pods)
	case len(pods) == 0:
		fmt.Fprintln(cmd.ErrOrStderr(), "no running pods")
		return nil
	default:
		return f.print(cmd.OutOrStdout(), top.PodRows(pods, f.containers, f.sum))
	}
}

// usageFailure returns an error with advice if the container runtime is unreachable, and otherwise err, which may be nil.
func usageFailure(cmd *cobra.Command, err error) error {
	if client.IsUnavailable(err) {
		return err
	}
	// A runtime that is reachable but not ready reports its name.
	if st, statusErr := cli.ClientFor(cmd).Status(cmd.Context()); statusErr == nil && st.Runtime.Problem != "" && st.Runtime.Name == "" {
		return fmt.Errorf("cannot measure usage: %w", agent.RuntimeUnreachable(st.Runtime.Endpoint))
	}
	return err
}

func (f *topFlags) print(w io.Writer, rows []string) error {
	table := cli.TableLayout{Header: rows[0], Width: cli.WidthOf(w)}
	if f.noHeaders {
		rows = rows[1:]
	}
	return table.Print(w, rows)
}

// completeWithKinds also completes the kinds that top takes without a name.
func (f *topFlags) completeWithKinds(cmd *cobra.Command, args []string, prefix string) ([]string, cobra.ShellCompDirective) {
	names, directive := f.CompleteTarget(cmd, args, prefix)
	if len(args) == 0 {
		names = append(names, "pod", "node")
	}
	return names, directive
}
