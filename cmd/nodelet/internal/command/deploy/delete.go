package deploy

import (
	"cmp"
	"errors"
	"fmt"
	"syscall"
	"time"

	"github.com/spf13/cobra"
	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/cmd/nodelet/internal/cli"
	"nodelet.dev/nodelet/cmd/nodelet/internal/target"
	"nodelet.dev/nodelet/internal/apis"
	"nodelet.dev/nodelet/internal/apis/apps"
	"nodelet.dev/nodelet/internal/host"
	diskreserve "nodelet.dev/nodelet/internal/host/reserve"
	"nodelet.dev/nodelet/internal/source/manifests"
)

// deleteFlags are the flags of delete.
type deleteFlags struct {
	manifestFlags
	selector       string
	ignoreNotFound bool
	grace          graceFlags
	wait           waitFlags
}

func deleteCommand() *cobra.Command {
	var f deleteFlags
	cmd := &cobra.Command{
		Use:   "delete -f FILE | KIND NAME... | KIND/NAME... | POD | --name APP",
		Short: "Remove objects from the manifest directory",
		Long: `Remove objects from their files in the manifest directory. Their pods stop
within their grace period. A pod of a workload is deleted and then recreated by the
workload. A Job of a CronJob is ended. If any object is not found, nothing changes.
If an application has a claim, --name leaves its Secrets with helm.sh/resource-policy: keep.
--grace-period and --force also shorten a termination that has begun. See nodelet help applying.`,
		Example: `  sudo nodelet delete -f shop.yaml --wait
  sudo nodelet delete deployment web -n shop
  sudo nodelet delete pod/web-0
  sudo nodelet delete pod/web-0 --force
  sudo nodelet delete pod -l app=web
  sudo nodelet delete deployment/web shop/configmap/settings`,
		Args: func(cmd *cobra.Command, args []string) error { return checkSelection(cmd, &f.manifestFlags, args) },
	}
	f.add(cmd)
	f.addDryRun(cmd)
	f.grace.add(cmd)
	f.wait.add(cmd, "wait until the pods are gone, so that nodelet claims delete can follow", 5*time.Minute)
	cmd.ValidArgsFunction = completeDeletable
	cmd.PostRun = f.warnIfAgentNotWatching
	cli.AddSelector(cmd, &f.selector)
	cmd.Flags().Lookup("name").Usage = "delete the application that was applied with --name `APP`"
	cmd.Flags().BoolVar(&f.ignoreNotFound, "ignore-not-found", false, "succeed if an object does not exist")
	cmd.RunE = f.run
	return cmd
}

func (f *deleteFlags) run(cmd *cobra.Command, args []string) (err error) {
	if err := cmp.Or(f.grace.validate(cmd), f.wait.validate(cmd)); err != nil {
		return err
	}
	before := f.podsBefore(cmd)
	if cmd.Flags().Changed("selector") {
		args, err = podsByLabel(cmd, args, cli.TargetFlags{Namespace: f.namespace, Selector: f.selector})
		if target.IsNotFound(err) {
			fmt.Fprintln(cmd.ErrOrStderr(), err) // not a failure, as with kubectl
			return nil
		} else if err != nil {
			return err
		}
	}
	selection := manifests.Selection{App: f.app, IgnoreNotFound: f.ignoreNotFound, Terminating: terminating(before)}
	selection.Kept = func(refs []manifests.Ref) []manifests.Ref { return keptObjects(cmd, refs) }
	if !f.dryRun {
		selection.ForgetWorkload = func(key apps.Key) (bool, error) { return forgetWorkload(cmd, key) }
	}
	if selection.Inputs, err = f.load(cmd, manifests.LoadForDelete); err != nil {
		return fmt.Errorf("nothing was deleted: %w", err)
	}
	var deleted deletion
	err = f.withDir(cmd, func(dir *manifests.Dir) (err error) {
		if deleted, err = f.delete(cmd, dir, selection, args); err != nil || f.dryRun {
			return err
		}
		return f.grace.shorten(cmd, &deleted, before)
	})
	if err != nil || !f.wait.enabled || f.dryRun || len(deleted.refs) == 0 {
		return err
	}
	// The directory is unlocked by now, so that another delete can shorten the grace period.
	w := deletionWaiter{client: cli.ClientFor(cmd), deletion: deleted, uids: deleted.podsAmong(before, false)}
	if deleted.changesManifests {
		l, err := cli.LoadConfig(cmd)
		if err != nil {
			return err
		}
		w.dir = l.Config.StaticPodPath
	}
	return w.wait(cmd, f.wait.timeout)
}

// podsBefore returns the pods before the deletion, if a flag needs them.
func (f *deleteFlags) podsBefore(cmd *cobra.Command) []corev1.Pod {
	if !f.grace.shortens() && !f.wait.enabled {
		return nil
	}
	pods, err := localPods(cmd.Context(), cli.ClientFor(cmd))
	if err != nil && f.grace.shortens() { // deleting manifests needs no agent
		cli.PrintWarnings(cmd, fmt.Sprintf("the pods keep their own grace period: %v", err))
	}
	return pods
}

// podsByLabel returns the arguments that name the pods of a selector.
func podsByLabel(cmd *cobra.Command, args []string, f cli.TargetFlags) (names []string, err error) {
	if len(args) != 1 || f.KindFor(args[0]) != apis.KindPod {
		return nil, cli.UsageError(cmd, "--selector selects only pods: use nodelet delete pod -l SELECTOR")
	}
	q, err := f.Query(cmd, nil)
	if err != nil {
		return nil, err
	}
	_, pods, err := cli.ClientFor(cmd).ResolvePods(cmd.Context(), q)
	for _, p := range pods {
		names = append(names, p.Namespace+"/pod/"+p.Name)
	}
	return names, err
}

func (f *manifestFlags) delete(
	cmd *cobra.Command, dir *manifests.Dir, selection manifests.Selection, args []string,
) (none deletion, _ error) {
	objects, err := target.ParseObjects(args, target.Options{Namespace: f.namespace, Dir: dir})
	if err != nil {
		return none, cmp.Or(applicationError(dir, args[0]), cli.UsageError(cmd, "nothing was deleted: %v", err))
	}
	var ownedObjects []apps.Key
	for i, o := range objects {
		ref := manifests.NewRef(o.Kind, o.Namespace, o.Name)
		if (o.IsPod() || o.Kind == "Job") && !dir.Has(ref) {
			key := apps.Key{Kind: o.Kind, NamespacedName: o.Key()}
			_, isTerminating := selection.Terminating[ref]
			switch owned, err := isOwned(cmd, key); {
			case err != nil:
				return none, fmt.Errorf("nothing was deleted: %w", err)
			case owned:
				ownedObjects = append(ownedObjects, key)
				continue
			case o.KindOmitted && !isTerminating: // more likely a missing or misspelled kind
				return none, cmp.Or(applicationError(dir, args[i]),
					cli.UsageError(cmd, "nothing was deleted: %q is neither a pod nor KIND/NAME, such as deployment/web", args[i]))
			}
		}
		selection.Refs = append(selection.Refs, ref)
	}
	plan, err := dir.Delete(selection)
	if err != nil {
		return none, fmt.Errorf("nothing was deleted: %w", err)
	}
	cli.PrintWarnings(cmd, plan.Warnings...)
	if err := f.commitDeletion(cmd, plan); err != nil {
		return none, err
	}
	printSurvivors(cmd, plan, f.dryRun)
	return newDeletion(plan, ownedObjects), deleteOwned(cmd, ownedObjects, f.dryRun)
}

// applicationError says how to delete the application that an argument names. It returns nil if there is no such application.
func applicationError(dir *manifests.Dir, arg string) error {
	if err := dir.CheckNotApplication(arg); err != nil {
		return cli.WithExitCode(cli.ExitUsage, fmt.Errorf("nothing was deleted: %w", err))
	}
	return nil
}

// checkSelection requires exactly one way of selecting the objects to delete.
func checkSelection(cmd *cobra.Command, f *manifestFlags, args []string) error {
	byFile, byName, byApp := len(f.files) > 0 || f.kustomize != "", len(args) > 0, cmd.Flags().Changed("name")
	switch {
	case byFile && byName:
		return cli.UsageError(cmd, "-f and the argument %q cannot be combined: specify either manifests or objects", args[0])
	case byApp && (byFile || byName || f.namespace != ""):
		return cli.UsageError(cmd, "--name deletes a whole application, and cannot be combined with -f, -n or objects")
	case !byFile && !byName && !byApp && !cmd.Flags().Changed("selector"):
		return cli.UsageError(cmd, "no objects specified: use -f FILE, KIND NAME or --name APP")
	}
	return f.validate(cmd)
}

// commitDeletion commits a deletion. If the disk is full, it frees the agent's reserved disk space and retries, because
// deleting only some objects of a file rewrites that file.
func (f *manifestFlags) commitDeletion(cmd *cobra.Command, plan *manifests.Plan) error {
	err := f.commit(cmd, plan)
	if !errors.Is(err, syscall.ENOSPC) || !errors.Is(err, manifests.ErrUnchanged) {
		return err
	}
	if l, configErr := cli.LoadConfig(cmd); configErr == nil {
		root := l.Config.RootDirectory
		if same, _ := host.SameFileSystem(root, l.Config.StaticPodPath); same && diskreserve.Release(root) {
			err = f.commit(cmd, plan)
		}
	}
	if errors.Is(err, syscall.ENOSPC) {
		return errors.Join(err, errors.New("stop the pod that fills the disk with nodelet stop, or delete all objects of that file"))
	}
	return err
}
