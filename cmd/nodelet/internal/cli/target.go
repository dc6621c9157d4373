package cli

import (
	"cmp"

	"github.com/spf13/cobra"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"nodelet.dev/nodelet/cmd/nodelet/internal/target"
	"nodelet.dev/nodelet/internal/apis"
)

// targetHelp is appended to the help of every command that takes a TARGET.
const targetHelp = `

TARGET is [NAMESPACE/]POD, [NAMESPACE/]KIND/NAME or KIND NAME, such as deploy/web or svc db.
-l selects pods by label instead. See nodelet help pods.`

// TargetFlags are the flags that select pods, together with a command's first argument.
type TargetFlags struct {
	target.Options

	listsByDefault   bool // the argument is optional, and the command covers all namespaces without one
	NamesDeletedPods bool // a name that no pod has may still mean a deleted pod, as for events
}

// Add adds the flags of a command that needs pods to act on.
func (f *TargetFlags) Add(cmd *cobra.Command) {
	AddRunDir(cmd)
	scope := "default"
	if f.listsByDefault {
		scope = "all, or default for a name"
		cmd.Flags().BoolVarP(&f.AllNamespaces, "all-namespaces", "A", false, "list all namespaces, as without -n")
	}
	cmd.Flags().StringVarP(&f.Namespace, "namespace", "n", "", "namespace (default: "+scope+")")
	AddSelector(cmd, &f.Selector)
	cmd.Long += targetHelp
	if f.SidecarSets {
		cmd.Long += " TARGET may also be sidecarset/NAME."
	}
	if f.Applications {
		cmd.Long += "\nA name that no pod has may be that of an application: its file, without the extension."
	}
	if f.Workloads = !f.NamesDeletedPods; f.Workloads {
		cmd.Long += "\nThe kind of a workload can be left out if nothing else has its name."
	} else {
		cmd.Long += "\nThe kind of a workload can be left out if nothing else has its name, even in past events."
	}
	cmd.ValidArgsFunction = f.CompleteTarget
	CompleteFlags(cmd)
}

// AddForList adds the flags of a command that lists all pods by default.
func (f *TargetFlags) AddForList(cmd *cobra.Command) {
	f.listsByDefault = true
	f.Add(cmd)
}

// AddSelector adds the flag --selector.
func AddSelector(cmd *cobra.Command, selector *string) {
	cmd.Flags().StringVarP(selector, "selector", "l", "", "select pods by label, such as app=web,tier!=db")
}

// TargetArgs accepts a target and up to extra further arguments.
func TargetArgs(extra int) cobra.PositionalArgs {
	return func(cmd *cobra.Command, args []string) error { return MaxArgs(target.ArgCount(args)+extra)(cmd, args) }
}

// Split separates the target from the arguments after it. A pod that is named like a kind takes precedence, so that
// "logs job main" can mean the container main of the pod job.
func (f *TargetFlags) Split(cmd *cobra.Command, args []string) (names, rest []string) {
	n := target.ArgCount(args)
	if n == 2 && f.podExists(cmd, args[0]) {
		n = 1
	}
	return args[:n], args[n:]
}

func (f *TargetFlags) podExists(cmd *cobra.Command, name string) bool {
	_, err := ClientFor(cmd).Pod(cmd.Context(), target.Query{Namespace: f.Namespace, Name: name}.Key())
	return err == nil
}

// Query parses the flags and the arguments that name the target.
func (f *TargetFlags) Query(cmd *cobra.Command, args []string) (target.Query, error) {
	if cmd.Flags().Changed("selector") && f.Selector == "" { // an unset shell variable must not select everything
		return target.Query{}, UsageError(cmd, "--selector is empty")
	}
	if len(args) == 1 && f.KindFor(args[0]) == apis.KindPod && !f.podExists(cmd, args[0]) { // as in "status pods -A"
		args = nil
	}
	q, err := target.Parse(args, f.Options)
	switch {
	case err != nil:
		return q, UsageError(cmd, "%v", err)
	case f.listsByDefault || len(args) > 0:
	case q.Selector == nil:
		return q, UsageError(cmd, "no pod specified")
	default:
		q.Namespace = cmp.Or(q.Namespace, metav1.NamespaceDefault)
	}
	return q, nil
}

// NamespaceFilter is -n and -A for commands that list objects other than pods.
type NamespaceFilter struct{ target.Options }

// AddNamespaceFilter adds -n and -A, and their validation to the command's Args.
func AddNamespaceFilter(cmd *cobra.Command) *NamespaceFilter {
	f := &NamespaceFilter{}
	cmd.Flags().StringVarP(&f.Namespace, "namespace", "n", "", "show only this namespace")
	cmd.Flags().BoolVarP(&f.AllNamespaces, "all-namespaces", "A", false, "list all namespaces, as without -n")
	CompleteFlags(cmd)
	cmd.Args = cobra.MatchAll(cmd.Args, func(cmd *cobra.Command, _ []string) error {
		if _, err := target.Parse(nil, f.Options); err != nil {
			return UsageError(cmd, "%v", err)
		}
		return nil
	})
	return f
}

// Excludes reports whether the flags hide the objects of a namespace.
func (f *NamespaceFilter) Excludes(namespace string) bool {
	return f.Namespace != "" && f.Namespace != namespace
}
