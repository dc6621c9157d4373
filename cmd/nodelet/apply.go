package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"nodelet.dev/nodelet/cmd/nodelet/internal/client"
	"nodelet.dev/nodelet/internal/agent"
	"nodelet.dev/nodelet/internal/agent/restarts"
	"nodelet.dev/nodelet/internal/apis/apps"
	"nodelet.dev/nodelet/internal/apis/objects"
	"nodelet.dev/nodelet/internal/controller/references"
	"nodelet.dev/nodelet/internal/host/printable"
	"nodelet.dev/nodelet/internal/source/manifests"
)

// applyFlags are the flags of apply, diff and rollout undo.
type applyFlags struct {
	manifestFlags

	prune, strict bool
	undo          bool // the input is an earlier manifest of the application
	toRevision    int  // the release that an undo restores, or 0 for the previous manifest
	notesRestarts bool // set for --dry-run; diff is a dry run too, but shows only files
}

func (f *applyFlags) addPruneAndStrict(cmd *cobra.Command) {
	cmd.Flags().BoolVar(&f.prune, "prune", f.prune, "delete the objects of a replaced file that the input lacks")
	cmd.Flags().BoolVar(&f.strict, "strict", false, "treat warnings as errors")
}

func (f *applyFlags) add(cmd *cobra.Command) {
	f.manifestFlags.add(cmd)
	f.addPruneAndStrict(cmd)
	cmd.Args = func(cmd *cobra.Command, args []string) error {
		if len(args) > 0 {
			return usageError(cmd, "unknown argument %q: each manifest needs its own -f", args[0])
		}
		return nil
	}
}

// withPlan plans the apply, prints its notes and warnings, and calls fn.
func (f *applyFlags) withPlan(cmd *cobra.Command, fn func(*cobra.Command, *manifests.Plan) error) error {
	if err := f.validate(cmd); err != nil {
		return err
	}
	if len(f.files) == 0 && !f.undo {
		return usageError(cmd, "no manifest specified: use -f FILE, -f URL or -f -")
	}
	load := manifests.Load
	if f.app != "" {
		load = manifests.LoadApp
	}
	inputs, err := f.load(cmd, load)
	if err != nil {
		return fmt.Errorf("nothing was changed: %w", err)
	}
	return f.withDir(cmd, func(dir *manifests.Dir) error {
		l, err := loadConfig(cmd)
		if err != nil {
			return err
		}
		histories := newInstalledHistories(cmd.Context(), clientFor(cmd))
		if f.undo { // the earlier manifest must be read while the directory is locked
			earlier, err := f.earlierManifest(cmd, dir, histories.releases())
			if err != nil {
				return fmt.Errorf("nothing was changed: %w", err)
			}
			inputs = []*manifests.Manifest{earlier}
		}
		dropRollbackVolumeWarnings(inputs)
		warnings := printProblems(cmd, inputs)
		rollouts := newInstalledRollouts(cmd.Context(), clientFor(cmd), l.Config.StaticPodPath)
		plan, err := dir.Apply(inputs, manifests.ApplyOptions{
			App: f.app, Prune: f.prune, PruneApp: f.prune || !cmd.Flags().Changed("prune"), PodAPIAccess: l.Config.PodAPIAccess,
			Undo: f.undo, IsReleaseFailing: rollouts.isReleaseFailing, Releases: histories.releases(),
			CheckReferences: references.Broken, InstallOf: histories.installOf,
		})
		if err == nil {
			err = errors.Join(admitSidecarSets(cmd, plan), admitObjects(&l.Config, inputs, plan))
		}
		if err != nil {
			return fmt.Errorf("nothing was changed: %w", err)
		}
		warnUnservedHostPorts(cmd.Context(), &l.Config, plan)
		warnTakenPorts(cmd.Context(), clientFor(cmd), &l.Config, plan)
		plan.WarnReplacedSurvivors(agent.UninstalledSecrets(l.Config.RootDirectory), f.app)
		printNotes(cmd, plan.Notes...)
		noteEarlierBuilds(cmd, plan, l.Config.NamespaceLabels, rollouts)
		if f.notesRestarts {
			noteRestarts(cmd, plan, l.Config.NamespaceLabels, rollouts)
		}
		printWarnings(cmd, plan.Warnings)
		if n := len(warnings) + len(plan.Warnings); f.strict && n > 0 {
			return fmt.Errorf("nothing was changed: %s, and --strict is set", printable.Count(n, "warning"))
		}
		return fn(cmd, plan)
	})
}

// noteRestarts names the workloads that an apply would restart. The prediction assumes that the pods run the installed manifests, so
// it also names the applied workloads that are known to run something else.
func noteRestarts(cmd *cobra.Command, plan *manifests.Plan, namespaceLabels map[string]map[string]string, rollouts installedRollouts) {
	notes := restarts.Notes(plan.Installed, slices.Concat(plan.Inputs, plan.Kept), namespaceLabels)
	if len(notes) == 0 {
		return
	}
	for _, o := range plan.Inputs {
		if ref := manifests.Ref(objects.RefOf(o)); rollouts()[ref].Reason == apps.ReasonRolledBack {
			notes = append(notes, ref.String()+" is rolled back, but the prediction starts from its installed manifest; "+
				"a revert restarts no pod that runs the previous version")
		}
	}
	printNotes(cmd, notes...)
}

// printProblems prints the notes and warnings of the inputs, and returns the warnings.
func printProblems(cmd *cobra.Command, inputs []*manifests.Manifest) (warnings []string) {
	for _, in := range inputs {
		for _, p := range in.Problems {
			if !p.Warning() {
				printNotes(cmd, p.Message)
			}
		}
		warnings = append(warnings, objects.WarningMessages(in.Problems)...)
	}
	printWarnings(cmd, warnings)
	return warnings
}

func printNotes(cmd *cobra.Command, notes ...string) {
	for _, note := range notes {
		printLabeled(cmd.ErrOrStderr(), "Note:", printable.Line(note))
	}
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
	wait := cmd.Flags().Bool("wait", false, "wait until rollouts and Jobs finish and Pods are ready")
	timeout := cmd.Flags().Duration("timeout", applyTimeout, "how long --wait waits; 0 means no limit")
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		f.notesRestarts = f.dryRun
		switch {
		case *timeout < 0:
			return usageError(cmd, "--timeout %s is negative", *timeout)
		case cmd.Flags().Changed("timeout") && !cmd.Flags().Changed("wait"):
			return usageError(cmd, "--timeout requires --wait")
		case *wait && !f.dryRun:
			return f.applyAndWait(cmd, *timeout)
		}
		if err := f.withPlan(cmd, f.commit); err != nil {
			return err
		}
		f.warnIfAgentNotWatching(cmd, nil)
		return nil
	}
}

// agentCheckTimeout keeps a stuck agent from delaying apply.
const agentCheckTimeout = time.Second

// warnIfAgentNotWatching warns if a change has no effect yet, because the agent is not running or reads another manifest
// directory, as it does when it runs as the kubelet.
func (f *manifestFlags) warnIfAgentNotWatching(cmd *cobra.Command, _ []string) {
	l, err := loadConfig(cmd)
	if err != nil {
		return
	}
	ctx, cancel := context.WithTimeout(cmd.Context(), agentCheckTimeout)
	defer cancel()
	list, err := clientFor(cmd).Rollouts(ctx, false)
	if errors.Is(err, client.ErrNotRunning) && !f.dryRun {
		printWarnings(cmd, []string{"the agent is not running, so changes take effect when it starts; run systemctl start nodelet"})
	}
	if err == nil && list.Pending == "" && !sameFile(l.Config.StaticPodPath, list.ManifestDir) {
		printWarnings(cmd, []string{fmt.Sprintf("the running agent reads manifests from %q, not from %s; see --static-pod-path",
			list.ManifestDir, l.Config.StaticPodPath)})
	}
}

// applyAndWait releases the lock of the directory before it waits, so that a bad rollout can be reverted meanwhile.
func (f *applyFlags) applyAndWait(cmd *cobra.Command, timeout time.Duration) error {
	var applied, created []manifests.Ref
	var unsupported error
	err := f.withPlan(cmd, func(cmd *cobra.Command, plan *manifests.Plan) error {
		applied, created, unsupported = plan.Applied(), createdBy(plan), plan.Unsupported
		return f.commit(cmd, plan)
	})
	if err != nil || len(applied) == 0 && unsupported != nil {
		return cmp.Or(err, unsupported)
	}
	l, err := loadConfig(cmd)
	if err != nil {
		return err
	}
	w := newRolloutWaiter(cmd)
	w.appliedDir = l.Config.StaticPodPath
	if err = w.wait(cmd.Context(), applied, timeout); err == nil {
		printPublished(cmd, created)
	}
	printWarnings(cmd, w.hiddenVolumes(cmd.Context()))
	return errors.Join(err, unsupported)
}

// exitDiffFailed distinguishes an error from a difference, as diff(1) and kubectl diff do.
const exitDiffFailed = 2

func diffCommand() *cobra.Command {
	f := applyFlags{manifestFlags: manifestFlags{dryRun: true}, prune: true}
	cmd := &cobra.Command{
		Use:   "diff -f FILE | DIR | URL | -",
		Short: "Show what apply would change",
		Long: `Show what apply --prune would change in the manifest directory, as diff -u does.
The exit code is 0 for no difference, 1 for a difference, and greater for an error.`,
		Example: "  sudo nodelet diff -f shop.yaml",
		RunE: func(cmd *cobra.Command, _ []string) error {
			err := f.withPlan(cmd, printDiff)
			if _, hasCode := errors.AsType[*exitError](err); err != nil && !hasCode {
				return &exitError{exitDiffFailed, err}
			}
			return err
		},
	}
	f.add(cmd)
	return cmd
}

func printDiff(cmd *cobra.Command, plan *manifests.Plan) error {
	diff := plan.Diff()
	if diff == "" {
		return nil
	}
	if _, err := fmt.Fprint(cmd.OutOrStdout(), diff); err != nil {
		return err
	}
	return &exitError{exitFailure, errors.New("there is a difference")}
}
