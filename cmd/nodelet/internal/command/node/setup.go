package node

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os/exec"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/spf13/cobra"

	"nodelet.dev/nodelet/cmd/nodelet/internal/cli"
	"nodelet.dev/nodelet/cmd/nodelet/internal/preflight"
	"nodelet.dev/nodelet/cmd/nodelet/internal/setup"
	"nodelet.dev/nodelet/cmd/nodelet/internal/stream"
	"nodelet.dev/nodelet/internal/apis/config"
	"nodelet.dev/nodelet/internal/host/printable"
	"nodelet.dev/nodelet/internal/images/local"
)

// setupOptions are the flags of nodelet setup.
type setupOptions struct {
	yes, dryRun, undo, tune bool
	root, ociRuntime        string
}

func setupCommand() *cobra.Command {
	var o setupOptions
	cmd := &cobra.Command{
		Use:   "setup",
		Short: "Prepare this machine to run pods",
		Long: `Fix what nodelet check reports about the pod network, forwarding, the firewall, containerd's
configuration and the sandbox image. Each change is shown first, and --undo reverts the changes.
A new standalone machine also gets imagePullFallback, and blockUplinkRouting if forwarding was off.
--tune also saves CPU, memory and disk writes; --tune --undo reverts only that, without a drain.
--oci-runtime changes only the runtime of new pods, after a trial; see nodelet help performance.`,
		Example: `  sudo nodelet setup
  sudo nodelet setup --tune --dry-run
  sudo nodelet setup --oci-runtime crun
  sudo nodelet setup --undo`,
		Args: cli.NoArgs,
	}
	cli.AddConfigFlags(cmd.Flags())
	cmd.Flags().BoolVarP(&o.yes, "yes", "y", false, "skip the confirmation prompt")
	cmd.Flags().BoolVar(&o.dryRun, "dry-run", false, "show the changes without applying them")
	cmd.Flags().BoolVar(&o.undo, "undo", false, "revert the changes of setup")
	cmd.Flags().BoolVar(&o.tune, "tune", false, "also tune containerd and the kernel for a small machine")
	cmd.Flags().StringVar(&o.ociRuntime, "oci-runtime", "", "OCI runtime for new pods: crun, runc or a path")
	cmd.Flags().StringVar(&o.root, "machine-root", "", "root of the machine's file system")
	if err := cmd.Flags().MarkHidden("machine-root"); err != nil {
		panic(err) // the flag is defined above
	}
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		switchesOCIRuntime := cmd.Flags().Changed("oci-runtime")
		if switchesOCIRuntime && o.undo {
			return cli.UsageError(cmd, "--undo reverts all changes; to revert only the OCI runtime, use --oci-runtime runc without --undo")
		}
		if switchesOCIRuntime && o.tune {
			return cli.UsageError(cmd, "--oci-runtime changes only the OCI runtime; run nodelet setup --tune separately")
		}
		l, err := cli.LoadConfig(cmd)
		if err != nil {
			return err
		}
		machine, err := preflight.LocalMachine(o.root)
		if err != nil {
			return err
		}
		s := setupRun{cmd: cmd, options: o, loaded: &l, host: machine, installer: setup.Machine{
			Root: o.root, JournalDir: l.Config.RootDirectory, Restart: restartRuntime,
			Reload: func() error { return reloadAgent(machine, l.Config.RootDirectory) },
			Images: sandboxImages{cmp.Or(l.Config.ImageServiceEndpoint, l.Config.ContainerRuntimeEndpoint)},
		}}
		switch {
		case o.root == "" && machine.UID != 0:
			return fmt.Errorf("cannot set up this machine as uid %d: run it with sudo", machine.UID)
		case o.root != "":
			s.installer.Restart = func(context.Context) error { return nil } // this host's services do not belong to --machine-root
		default:
			s.installer.ProbeCRI = func(ctx context.Context) error { return machine.ProbeCRI(ctx, l.Config.ContainerRuntimeEndpoint) }
		}
		if o.undo {
			return s.undo(cmd.Context())
		}
		if switchesOCIRuntime {
			return s.selectOCIRuntime(cmd.Context())
		}
		return s.run(cmd.Context())
	}
	return cmd
}

// setupRun is one run of the command.
type setupRun struct {
	cmd       *cobra.Command
	options   setupOptions
	loaded    *config.Loaded
	host      preflight.Machine
	installer setup.Machine
}

// setupRounds limits the check-and-fix iterations. Some problems only appear after containerd's CRI plugin is enabled, and
// each firewall only after a pod starts and passes the one before.
const setupRounds = 5

func (s *setupRun) run(ctx context.Context) error {
	results := preflight.Run(ctx, s.host, &s.loaded.Config)
	previous := ""
	for round := range setupRounds {
		plan, err := s.plan(results)
		if err != nil {
			return err
		}
		if plan.Empty() {
			return s.printSummary(&plan, results, round > 0)
		}
		if s.skipsOptionalChanges(results) {
			s.println(plan.String() + "\nSkipped: this change is optional, and there is no terminal to confirm it; use --yes to make it.")
			return s.printSummary(&setup.Plan{}, results, false)
		}
		if plan.String() == previous {
			break // it did not help
		}
		previous = plan.String()
		if applied, err := s.apply(ctx, &plan); err != nil || !applied {
			return err
		}
		results = s.recheck(ctx, results)
	}
	return s.printSummary(&setup.Plan{}, results, true)
}

func (s *setupRun) plan(results []preflight.Result) (setup.Plan, error) {
	plan, err := s.installer.Plan(results)
	if err == nil {
		err = s.installer.AddDefaults(&plan, s.loaded, cli.ConfigSources(s.cmd).Dir)
	}
	if s.options.tune {
		s.installer.AddTuning(&plan, results)
	}
	return plan, err
}

// skipsOptionalChanges reports whether only optional changes remain, and they cannot be confirmed. Scripts rely on success
// for a machine that is ready.
func (s *setupRun) skipsOptionalChanges(results []preflight.Result) bool {
	if s.options.yes || s.options.dryRun || stream.TerminalOf(s.cmd.InOrStdin()) != nil {
		return false
	}
	required, err := s.plan(slices.DeleteFunc(slices.Clone(results), func(r preflight.Result) bool { return r.Optional }))
	return err == nil && required.Empty()
}

func (s *setupRun) selectOCIRuntime(ctx context.Context) (err error) {
	defer func() {
		if err != nil {
			err = fmt.Errorf("cannot select the OCI runtime %q: %w", s.options.ociRuntime, err)
		}
	}()
	change, err := preflight.NewRuntimeSwitch(ctx, s.host, &s.loaded.Config, s.options.ociRuntime)
	if err != nil {
		return err
	}
	if change.From == change.To {
		s.println("Nothing to do: containerd already uses " + change.To + ".")
		return nil
	}
	plan, err := s.installer.PlanSwitch(change)
	if err != nil {
		return err
	}
	if done, err := s.apply(ctx, &plan); err != nil || !done {
		return err
	}
	s.println("New pods use " + change.To + ". Keep " + change.From + " installed: existing pods use it until they are recreated.")
	return nil
}

func (s *setupRun) undo(ctx context.Context) error {
	planUndo := s.installer.Undo
	if s.options.tune {
		planUndo = s.installer.UndoTuning
	}
	plan, err := planUndo()
	if err != nil {
		return err
	}
	if plan.Empty() {
		s.println(plan.String() + "Nothing to undo.")
		return nil
	}
	if !s.options.dryRun && plan.NeedsDrain() {
		if err := s.awaitNoPods(ctx); err != nil {
			return err
		}
	}
	if done, err := s.apply(ctx, &plan); err != nil || !done {
		return err
	}
	s.println("Undone.")
	return nil
}

// awaitNoPods waits for terminating pods, because the runtime cannot remove them once the network is gone.
func (s *setupRun) awaitNoPods(ctx context.Context) error {
	var pods []string
	err := cli.WaitFor(ctx, settleTimeout, func(ctx context.Context) (bool, error) {
		pods = preflight.RunningPods(ctx, s.host, &s.loaded.Config)
		return len(pods) == 0, nil
	})
	if err != nil && len(pods) > 0 {
		return fmt.Errorf("cannot undo the setup while pods run: %s, such as %s; stop them first, with nodelet drain\n"+
			"to revert only the OCI runtime and keep the pods, run nodelet setup --oci-runtime runc",
			printable.Count(len(pods), "pod"), pods[0])
	}
	return err
}

func (s *setupRun) println(text string) { fmt.Fprintln(s.cmd.OutOrStdout(), text) }

// apply prints a plan and applies it after confirmation.
func (s *setupRun) apply(ctx context.Context, plan *setup.Plan) (done bool, err error) {
	s.println(plan.String())
	if s.options.dryRun {
		s.println("Nothing was changed: this is a dry run.")
		return false, nil
	}
	if !s.options.yes {
		agreed, err := confirm(ctx, s.cmd.InOrStdin(), s.cmd.OutOrStdout())
		if err != nil || !agreed {
			return false, err
		}
	}
	return true, s.installer.Apply(ctx, plan, s.println)
}

// settleTimeout is how long the runtime may take to restart and load its new network configuration.
const settleTimeout = 20 * time.Second

// recheck repeats the checks until the transient failures caused by a restart are gone.
func (s *setupRun) recheck(ctx context.Context, before []preflight.Result) (results []preflight.Result) {
	// printSummary reports the checks that still fail after the timeout.
	_ = cli.WaitFor(ctx, settleTimeout, func(context.Context) (bool, error) { // the timeout must not cut a check short
		results = preflight.Run(ctx, s.host, &s.loaded.Config)
		return !slices.ContainsFunc(results, func(r preflight.Result) bool {
			return r.Status == preflight.Fail && r.Changes == nil &&
				!slices.ContainsFunc(before, func(b preflight.Result) bool { return b.Name == r.Name && b.Message == r.Message })
		}), nil
	})
	return results
}

// printSummary prints the problems that the user must fix. Warnings do not prevent pods from running.
func (s *setupRun) printSummary(plan *setup.Plan, results []preflight.Result, changed bool) error {
	fmt.Fprint(s.cmd.OutOrStdout(), plan.String())
	var failed []preflight.Result
	for _, r := range results {
		if r.Status == preflight.Fail {
			r.Changes = nil // do not suggest setup again
			failed = append(failed, r)
		}
	}
	if len(failed) > 0 {
		s.println("Setup cannot fix this:\n")
		return errors.Join(printCheck(s.cmd.OutOrStdout(), failed, false), fmt.Errorf("%s failed", printable.Count(len(failed), "check")))
	}
	for _, r := range results {
		if r.Status == preflight.Warn {
			cli.PrintLabeled(s.cmd.OutOrStdout(), "warning:", r.Name+": "+r.Message)
			cli.PrintLabeled(s.cmd.OutOrStdout(), "    fix:", cmp.Or(r.Fix, "see nodelet check"))
		}
		if r.CanTune() {
			cli.PrintSentence(s.cmd.OutOrStdout(), s.tuningNote(r))
		}
	}
	if !changed {
		s.println("Nothing to do: this machine is ready.")
		return nil
	}
	s.println("This machine is ready. Next: put a manifest into " + s.loaded.Config.StaticPodPath + " and run nodelet status")
	return nil
}

// tuningNote suggests --tune. After --tune, a remaining tuning means that its file was not changed or is not read yet.
func (s *setupRun) tuningNote(r preflight.Result) string {
	if s.options.tune {
		return "warning: not all of the tuning is in effect\n" +
			"    fix: follow the notes above, if any, and restart containerd"
	}
	return "note: " + r.Message
}

// restartRuntime restarts containerd and then the agent, which reads the runtime's cgroup driver only at startup.
func restartRuntime(ctx context.Context) error {
	for _, args := range [][]string{{"restart", "containerd.service"}, {"try-restart", "nodelet.service"}} {
		if out, err := exec.CommandContext(ctx, "systemctl", args...).CombinedOutput(); err != nil {
			return fmt.Errorf("cannot restart containerd and nodelet: systemctl %s: %w: %s; restart them by hand",
				strings.Join(args, " "), err, strings.TrimSpace(string(out)))
		}
	}
	return nil
}

// reloadAgent signals the agent that uses a root directory, if there is one.
func reloadAgent(machine preflight.Machine, rootDir string) error {
	if pid := preflight.AgentPID(machine, rootDir); pid > 0 && machine.Root == "" {
		if err := syscall.Kill(pid, syscall.SIGHUP); err != nil {
			return fmt.Errorf("cannot reload nodelet: %w; run systemctl reload nodelet", err)
		}
	}
	return nil
}

// sandboxImages implements setup.Images for a containerd endpoint.
type sandboxImages struct{ endpoint string }

// withClient calls f with a client. It retries the connection, because containerd may have just restarted.
func (i sandboxImages) withClient(ctx context.Context, f func(*local.Client) error) error {
	var c *local.Client
	var failure error
	err := cli.WaitFor(ctx, settleTimeout, func(ctx context.Context) (bool, error) {
		c, failure = local.Connect(ctx, i.endpoint)
		return failure == nil, nil
	})
	if err != nil {
		return fmt.Errorf("%w: %w", err, failure)
	}
	return errors.Join(f(c), c.Close())
}

// Add implements setup.Images.
func (i sandboxImages) Add(ctx context.Context, name string) (source string, err error) {
	err = i.withClient(ctx, func(c *local.Client) error {
		built, err := c.AddSandboxImage(ctx, name)
		source = "pulled"
		if built {
			source = "built locally, because its registry is unreachable"
		}
		return err
	})
	return source, err
}

// Remove implements setup.Images.
func (i sandboxImages) Remove(ctx context.Context, name string) error {
	return i.withClient(ctx, func(c *local.Client) error { return c.RemoveSandboxImage(ctx, name) })
}
