package deploy

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"nodelet.dev/nodelet/cmd/nodelet/internal/applycheck"
	"nodelet.dev/nodelet/cmd/nodelet/internal/cli"
	"nodelet.dev/nodelet/cmd/nodelet/internal/client"
	"nodelet.dev/nodelet/cmd/nodelet/internal/rolloutwatch"
	"nodelet.dev/nodelet/internal/apis/objects"
	"nodelet.dev/nodelet/internal/host"
	"nodelet.dev/nodelet/internal/host/printable"
	"nodelet.dev/nodelet/internal/source"
	"nodelet.dev/nodelet/internal/source/manifests"
)

// applyFlags are the flags of apply, diff and rollout undo.
type applyFlags struct {
	manifestFlags

	prune, strict bool
	undo          bool // the input is an earlier manifest of the application
	toRevision    int  // the release that an undo restores, or 0 for the previous manifest
	isDiff        bool // diff is a dry run that shows only files
	changeSecrets []string
	keepSecrets   bool
}

func (f *applyFlags) addCheckFlags(cmd *cobra.Command) {
	cmd.Flags().BoolVar(&f.prune, "prune", f.prune, "delete the objects of a replaced file that the input lacks")
	cmd.Flags().BoolVar(&f.strict, "strict", false, "treat warnings as errors")
	cmd.Flags().StringSliceVar(&f.changeSecrets, "change-secret", nil, "permit a new value for the Secret's key `NAME/KEY`; may be repeated")
}

func (f *applyFlags) add(cmd *cobra.Command) {
	f.manifestFlags.add(cmd)
	f.addCheckFlags(cmd)
	cmd.Args = func(cmd *cobra.Command, args []string) error {
		if len(args) > 0 {
			return cli.UsageError(cmd, "unknown argument %q: each manifest needs its own -f", args[0])
		}
		return nil
	}
}

func (f *applyFlags) parseChangeSecrets(cmd *cobra.Command) (keys []source.SecretKey, _ error) {
	for _, text := range f.changeSecrets {
		key, ok := source.ParseSecretKey(text)
		if !ok { // the text is not repeated, because it may be NAME/KEY=VALUE
			return nil, cli.UsageError(cmd, "--change-secret takes NAME/KEY, such as db/password, without a namespace, a kind or a value")
		}
		keys = append(keys, key)
	}
	return keys, nil
}

// withPlan plans the apply, prints its notes and warnings, and calls fn.
func (f *applyFlags) withPlan(cmd *cobra.Command, fn func(*cobra.Command, *manifests.Plan) error) error {
	if err := f.validate(cmd); err != nil {
		return err
	}
	if len(f.files) == 0 && !f.undo {
		return cli.UsageError(cmd, "no manifest specified: use -f FILE, -f URL or -f -")
	}
	changeSecrets, err := f.parseChangeSecrets(cmd)
	if err != nil {
		return err
	}
	load := manifests.Load
	if f.app != "" {
		load = manifests.LoadApp
	}
	inputs, err := f.load(cmd, load)
	if err != nil {
		err = fmt.Errorf("nothing was changed: %w", err)
		if errors.Is(err, errBrokenUpload) { // standard error is closed
			cli.PrintError(cmd.OutOrStdout(), err)
		}
		return err
	}
	return f.withDir(cmd, func(dir *manifests.Dir) error {
		l, err := cli.LoadConfig(cmd)
		if err != nil {
			return err
		}
		checks := applycheck.New(cmd.Context(), cli.ClientFor(cmd), &l.Config)
		if f.undo { // the earlier manifest must be read while the directory is locked
			earlier, err := f.earlierManifest(cmd, dir, checks.Releases())
			if err != nil {
				return fmt.Errorf("nothing was changed: %w", err)
			}
			inputs = []*manifests.Manifest{earlier}
		}
		notes, warnings := applycheck.InputProblems(inputs)
		cli.PrintNotes(cmd, notes...)
		cli.PrintWarnings(cmd, warnings...)
		plan, err := checks.Plan(cmd.Context(), dir, inputs, applycheck.Options{
			App: f.app, Prune: f.prune, PruneApp: f.prune || !cmd.Flags().Changed("prune"), Undo: f.undo,
			IsPiped: slices.ContainsFunc(f.files, isPiped), KeepSecrets: f.keepSecrets,
			ChangeSecrets: changeSecrets, IsDiff: f.isDiff, NoteEarlierBuilds: !f.isDiff, NoteRestarts: f.dryRun && !f.isDiff,
		})
		if err != nil {
			return fmt.Errorf("nothing was changed: %w", err)
		}
		cli.PrintNotes(cmd, plan.Notes...)
		cli.PrintWarnings(cmd, plan.Warnings...)
		if n := len(warnings) + len(plan.Warnings); f.strict && n > 0 {
			return fmt.Errorf("nothing was changed: %s, and --strict is set", printable.Count(n, "warning"))
		}
		return fn(cmd, plan)
	})
}

// applyTimeout is longer than the default progress deadline, so that apply --wait reports a missed deadline.
const applyTimeout = 15 * time.Minute

func applyCommand() *cobra.Command {
	var f applyFlags
	cmd := &cobra.Command{
		Use:   "apply -f FILE | DIR | URL | -",
		Short: "Validate manifests and install them in the manifest directory",
		Long: `Validate manifests and install them in the manifest directory. Each input replaces
the file that already holds its objects. With --name, the input replaces that application,
and objects that it no longer has are deleted. If any input is invalid, nothing changes.
--dry-run also names the workloads that would restart. See nodelet help applying.`,
		Example: `  sudo nodelet apply -f shop.yaml -f https://example.com/blog.yaml
  sudo nodelet apply -R -f manifests/ -n shop --dry-run
  sudo nodelet apply -f shop.yaml --wait --timeout 5m
  helm template shop ./chart --dry-run=server --take-ownership |
    sudo nodelet apply --name shop -f -`,
	}
	f.add(cmd)
	f.setRunE(cmd)
	return cmd
}

// setRunE sets up a command to commit the plan and optionally wait for its rollouts.
func (f *applyFlags) setRunE(cmd *cobra.Command) {
	f.addDryRun(cmd)
	var wait waitFlags
	wait.add(cmd, "wait until rollouts and Jobs finish and Pods are ready", applyTimeout)
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		if err := wait.validate(cmd); err != nil {
			return err
		}
		if wait.enabled && !f.dryRun {
			return f.applyAndWait(cmd, wait.timeout)
		}
		if err := f.withPlan(cmd, f.commit); err != nil {
			return err
		}
		f.warnIfAgentNotWatching(cmd, nil)
		return nil
	}
}

// warnIfAgentNotWatching warns if a change has no effect yet, because the agent is not running or reads another manifest
// directory, as it does when it runs as the kubelet.
func (f *manifestFlags) warnIfAgentNotWatching(cmd *cobra.Command, _ []string) {
	l, err := cli.LoadConfig(cmd)
	if err != nil {
		return
	}
	ctx, cancel := context.WithTimeout(cmd.Context(), client.GlanceTimeout)
	defer cancel()
	list, err := cli.ClientFor(cmd).Rollouts(ctx, false)
	if errors.Is(err, client.ErrNotRunning) && !f.dryRun {
		cli.PrintWarnings(cmd, "the agent is not running, so changes take effect when it starts; run systemctl start nodelet")
	}
	if err == nil && list.Pending == "" && !host.SameFile(l.Config.StaticPodPath, list.ManifestDir) {
		cli.PrintWarnings(cmd, fmt.Sprintf("the running agent reads manifests from %q, not from %s; see --static-pod-path",
			list.ManifestDir, l.Config.StaticPodPath))
	}
}

// applyAndWait releases the lock of the directory before it waits, so that a bad rollout can be reverted meanwhile.
func (f *applyFlags) applyAndWait(cmd *cobra.Command, timeout time.Duration) error {
	var applied, created, readers []manifests.Ref
	var unsupported error
	w := rolloutwatch.NewWaiter(cmd)
	err := f.withPlan(cmd, func(cmd *cobra.Command, plan *manifests.Plan) error {
		applied, created, readers, unsupported = plan.Applied(), createdBy(plan), readersOfEdits(plan), plan.Unsupported
		w.AppliedAt, w.NewTemplates, w.RestartedByValues = time.Now(), plan.NewTemplates, plan.RestartedByValues
		return f.commit(cmd, plan)
	})
	if err != nil || len(applied) == 0 && unsupported != nil {
		return cmp.Or(err, unsupported)
	}
	l, err := cli.LoadConfig(cmd)
	if err != nil {
		return err
	}
	w.AppliedDir = l.Config.StaticPodPath
	if err = w.Wait(cmd.Context(), applied, timeout); err == nil {
		cli.PrintNotes(cmd, w.NotRestartedNotes(readers)...)
		printPublished(cmd, created)
	}
	cli.PrintWarnings(cmd, w.HiddenVolumes(cmd.Context())...)
	return errors.Join(err, unsupported)
}

// readersOfEdits returns the workloads and Pods, in any file, that read a ConfigMap or a Secret which the plan changes.
func readersOfEdits(plan *manifests.Plan) (readers []manifests.Ref) {
	isEdited := map[objects.Ref]bool{}
	for _, c := range plan.Changes {
		if (c.Object.Kind == objects.ConfigMap || c.Object.Kind == objects.Secret) && c.Result != manifests.Unchanged {
			isEdited[objects.Ref(c.Object)] = true
		}
	}
	if len(isEdited) == 0 {
		return nil
	}
	for _, o := range slices.Concat(plan.Inputs, plan.Kept) {
		if slices.ContainsFunc(objects.ReferencesOfObject(o), func(ref objects.Ref) bool { return isEdited[ref] }) {
			readers = append(readers, manifests.Ref(objects.RefOf(o)))
		}
	}
	return readers
}
