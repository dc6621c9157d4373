package deploy

import (
	"slices"

	"github.com/spf13/cobra"

	"nodelet.dev/nodelet/cmd/nodelet/internal/cli"
	"nodelet.dev/nodelet/cmd/nodelet/internal/rolloutwatch"
	"nodelet.dev/nodelet/cmd/nodelet/internal/target"
	"nodelet.dev/nodelet/internal/apis"
	"nodelet.dev/nodelet/internal/apis/apps"
	"nodelet.dev/nodelet/internal/source/manifests"
)

func rolloutCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "rollout",
		Short: "Follow a rollout, or list or undo the releases of an application",
		Long: `Follow the rollout of a workload or SidecarSet, or list or undo the releases of an application.
To pause or resume a rollout, apply a changed manifest. To restart the pods, use nodelet restart.`,
		Example: "  nodelet rollout status deployment/web",
		Args:    cobra.ArbitraryArgs,
		RunE:    cli.RunGroup,
	}
	cmd.AddCommand(rolloutStatusCommand(), rolloutHistoryCommand(), rolloutUndoCommand())
	return cmd
}

func rolloutStatusCommand() *cobra.Command {
	var f manifestFlags
	var selector string
	cmd := &cobra.Command{
		Use:   "status KIND/NAME... | KIND NAME... | NAME | -l SELECTOR | -f FILE",
		Short: "Show the progress of rollouts and wait until they finish",
		Long: `Show the progress of rollouts and wait until they finish. If one fails or the timeout
expires, print the reason and the last log lines of the failing container, and exit with 1.
NAME is a pod, or else an application. -l selects pods, and waits for their workloads.
See nodelet help applying.`,
		Example: `  nodelet rollout status deployment/web
  nodelet rollout status statefulset db -n shop --timeout 5m
  nodelet rollout status sidecarset/mesh --watch=false`,
		ValidArgsFunction: completeRollouts,
	}
	cli.AddRunDir(cmd)
	flags := cmd.Flags()
	flags.StringArrayVarP(&f.files, "filename", "f", nil, "`FILE`, directory, URL, or - for standard input; may be repeated")
	flags.BoolVarP(&f.recursive, "recursive", "R", false, "also read the subdirectories of -f")
	flags.StringVarP(&f.namespace, "namespace", "n", "", "namespace of the objects (default: default)")
	cmd.PreRun = cli.WarnIfDiskFull
	timeout := flags.Duration("timeout", 0, "how long to wait; 0 means no limit")
	watch := flags.BoolP("watch", "w", true, "wait until the rollouts finish")
	cli.AddSelector(cmd, &selector)
	cli.CompleteFlags(cmd)
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if *timeout < 0 {
			return cli.UsageError(cmd, "--timeout %s is negative", *timeout)
		}
		wait := func(refs []manifests.Ref) error {
			w := rolloutwatch.NewWaiter(cmd)
			w.Once = !*watch
			return w.Wait(cmd.Context(), refs, *timeout)
		}
		refs, err := rolloutArgs(cmd, &f, args, selector, func() error { return wait(nil) })
		if err != nil {
			return err
		}
		return wait(refs)
	}
	return cmd
}

// rolloutArgs returns the objects that the arguments, -l or -f select. awaitAgent returns when the agent knows its rollouts.
func rolloutArgs(
	cmd *cobra.Command, f *manifestFlags, args []string, selector string, awaitAgent func() error,
) (refs []manifests.Ref, err error) {
	o := target.Options{Namespace: f.namespace, Selector: selector}
	switch byName, byFile := len(args) > 0, len(f.files) > 0; {
	case selector != "" && !byName && !byFile:
		return rolloutsByLabel(cmd, cli.TargetFlags{Options: o})
	case selector != "" || byName == byFile:
		return nil, cli.UsageError(cmd, "specify exactly one of KIND/NAME, -l SELECTOR and -f FILE")
	}
	objects, err := rolloutQueries(cmd, args, o)
	if err != nil {
		return nil, cli.UsageError(cmd, "%v", err)
	}
	for _, q := range objects {
		if !target.HasRollout(q.Kind) {
			return nil, cli.UsageError(cmd, "%s has no rollout: specify a workload, a SidecarSet or a Pod", q)
		}
		named, err := rolloutsByName(cmd, q, awaitAgent)
		if err != nil {
			return nil, err
		}
		refs = append(refs, named...)
	}
	inputs, err := f.load(cmd, manifests.Load)
	if err == nil {
		err = manifests.Unsupported(inputs)
	}
	if err != nil {
		return nil, err
	}
	for _, in := range inputs {
		for _, o := range in.Objects {
			if kind := apis.KindOf(o); target.HasRollout(kind) {
				refs = append(refs, manifests.NewRef(kind, o.GetNamespace(), o.GetName()))
			}
		}
	}
	if len(refs) == 0 {
		return nil, cli.UsageError(cmd, "the manifests have no workload, SidecarSet or Pod")
	}
	return refs, nil
}

// rolloutQueries parses the arguments of rollout status. A kind alone is an error, unless an application has that name.
func rolloutQueries(cmd *cobra.Command, args []string, o target.Options) ([]target.Query, error) {
	if len(args) == 1 && o.KindFor(args[0]) != "" {
		q, err := target.Parse(args, o)
		list, _ := cli.ClientFor(cmd).Rollouts(cmd.Context(), true) // without an agent, the argument counts as a kind
		for _, r := range list.Items {
			if q.IsInApplication(r.Origin, r.Namespace) {
				return []target.Query{q}, err
			}
		}
	}
	return target.ParseObjects(args, o)
}

// rolloutsByName returns the object that a query names or, for a name that no pod has, those of that application.
func rolloutsByName(cmd *cobra.Command, q target.Query, awaitAgent func() error) (refs []manifests.Ref, err error) {
	named := manifests.NewRef(q.Kind, q.Namespace, q.Name)
	if !q.KindOmitted {
		return []manifests.Ref{named}, nil
	}
	list, _ := cli.ClientFor(cmd).Rollouts(cmd.Context(), true) // the wait reports an error
	if list.Pending != "" {
		// An agent that is starting lists nothing, which would make every name mean a pod.
		if err := awaitAgent(); err != nil {
			return nil, err
		}
		list, _ = cli.ClientFor(cmd).Rollouts(cmd.Context(), true)
	}
	for _, r := range list.Items {
		ref := manifests.NewRef(r.Kind, r.Namespace, r.Name)
		if ref == named {
			return []manifests.Ref{named}, nil
		}
		if q.IsInApplication(r.Origin, r.Namespace) {
			refs = append(refs, ref)
		}
	}
	if len(refs) == 0 {
		return []manifests.Ref{named}, nil
	}
	return refs, nil
}

// rolloutsByLabel returns the workloads of the selected pods, and the pods that have none.
func rolloutsByLabel(cmd *cobra.Command, f cli.TargetFlags) (refs []manifests.Ref, err error) {
	q, err := f.Query(cmd, nil)
	if err != nil {
		return nil, err
	}
	_, pods, err := cli.ClientFor(cmd).ResolvePods(cmd.Context(), q)
	for _, p := range pods {
		ref := manifests.NewRef(apis.KindPod, p.Namespace, p.Name)
		if owner, owned := apps.OwnerOf(p); owned {
			ref = manifests.NewRef(owner.Kind, owner.Namespace, owner.Name)
		}
		if !slices.Contains(refs, ref) {
			refs = append(refs, ref)
		}
	}
	return refs, err
}
