package main

import (
	"bufio"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/spf13/cobra"

	"nodelet.dev/nodelet/cmd/nodelet/internal/preflight"
	"nodelet.dev/nodelet/cmd/nodelet/internal/setup"
	"nodelet.dev/nodelet/internal/apis/config"
	"nodelet.dev/nodelet/internal/images/local"
	"nodelet.dev/nodelet/internal/telemetry/logging"
)

// setupOptions are the flags of nodelet setup.
type setupOptions struct {
	yes, dryRun, undo bool
	root, ociRuntime  string
}

func setupCommand() *cobra.Command {
	var o setupOptions
	cmd := &cobra.Command{
		Use:   "setup",
		Short: "Prepare this machine to run pods",
		Long: `Fix these problems if nodelet check reports them: the pod network, IPv4 forwarding, the iptables
FORWARD policy, containerd's cgroup driver and CNI plugin directory, and the sandbox image.
On a new standalone machine, also set imagePullFallback: Local and routedAccess: None.
Each change is shown first. --undo restores the files that setup changed.
--oci-runtime changes only the runtime of new pods, after a trial; see nodelet help installation.`,
		Example: `  sudo nodelet setup
  sudo nodelet setup --dry-run
  sudo nodelet setup --oci-runtime crun
  sudo nodelet setup --undo`,
		Args: noArgs,
	}
	addConfigFlags(cmd.Flags())
	cmd.Flags().BoolVarP(&o.yes, "yes", "y", false, "skip the confirmation prompt")
	cmd.Flags().BoolVar(&o.dryRun, "dry-run", false, "show the changes without applying them")
	cmd.Flags().BoolVar(&o.undo, "undo", false, "revert the changes of setup")
	cmd.Flags().StringVar(&o.ociRuntime, "oci-runtime", "", "OCI runtime for new pods: crun, runc or a path")
	cmd.Flags().StringVar(&o.root, "machine-root", "", "root of the machine's file system")
	if err := cmd.Flags().MarkHidden("machine-root"); err != nil {
		panic(err) // the flag is there
	}
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		selects := cmd.Flags().Changed("oci-runtime")
		if selects && o.undo {
			return usageError(cmd, "--undo reverts all changes; to revert only the OCI runtime, use --oci-runtime runc without --undo")
		}
		l, err := loadConfig(cmd)
		if err != nil {
			return err
		}
		machine, err := preflight.This(o.root)
		if err != nil {
			return err
		}
		s := setupRun{cmd: cmd, options: o, loaded: &l, looks: machine, changes: setup.Machine{
			Root: o.root, Dir: l.Config.RootDirectory, Restart: restartRuntime,
			Reload: func() error { return reloadAgent(machine, l.Config.RootDirectory) },
			Images: sandboxImages{cmp.Or(l.Config.ImageServiceEndpoint, l.Config.ContainerRuntimeEndpoint)},
		}}
		switch {
		case o.root == "" && machine.UID != 0:
			return fmt.Errorf("cannot set up this machine as uid %d: run it with sudo", machine.UID)
		case o.root != "":
			s.changes.Restart = func(context.Context) error { return nil } // what runs here belongs to another machine
		}
		if o.undo {
			return s.undo(cmd.Context())
		}
		if selects {
			return s.selectOCIRuntime(cmd.Context())
		}
		return s.run(cmd.Context())
	}
	return cmd
}

// setupRun is one run of the command.
type setupRun struct {
	cmd     *cobra.Command
	options setupOptions
	loaded  *config.Loaded
	looks   preflight.Machine
	changes setup.Machine
}

// setupRounds bounds how often setup looks again. A runtime without CRI tells the rest only when
// it has been given that.
const setupRounds = 3

func (s *setupRun) run(ctx context.Context) error {
	results := preflight.Run(ctx, s.looks, &s.loaded.Config)
	for round := range setupRounds {
		plan, err := s.changes.Plan(results)
		if err == nil {
			err = s.changes.AddDefaults(&plan, s.loaded, configSources(s.cmd).Dir)
		}
		if err != nil {
			return err
		}
		if plan.Empty() {
			return s.conclude(&plan, results, round > 0)
		}
		if goOn, err := s.apply(ctx, &plan); err != nil || !goOn {
			return err
		}
		results = s.settled(ctx, results)
	}
	return s.conclude(&setup.Plan{}, results, true)
}

func (s *setupRun) selectOCIRuntime(ctx context.Context) (err error) {
	defer func() {
		if err != nil {
			err = fmt.Errorf("cannot select the OCI runtime %q: %w", s.options.ociRuntime, err)
		}
	}()
	change, err := preflight.NewRuntimeSwitch(ctx, s.looks, &s.loaded.Config, s.options.ociRuntime)
	if err != nil {
		return err
	}
	if change.From == change.To {
		s.say("Nothing to do: containerd already uses " + change.To + ".")
		return nil
	}
	plan, err := s.changes.PlanSwitch(change)
	if err != nil {
		return err
	}
	if done, err := s.apply(ctx, &plan); err != nil || !done {
		return err
	}
	s.say("New pods use " + change.To + ". Keep " + change.From + " installed: existing pods use it until they are recreated.")
	return nil
}

func (s *setupRun) undo(ctx context.Context) error {
	plan, err := s.changes.Undo()
	if err != nil {
		return err
	}
	if plan.Empty() {
		s.say(plan.String() + "Nothing to undo.")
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
	s.say("Undone.")
	return nil
}

// awaitNoPods waits until the pods that are ending have ended. Without their network the runtime
// could not remove them.
func (s *setupRun) awaitNoPods(ctx context.Context) error {
	var pods []string
	err := waitFor(ctx, settleTimeout, func(ctx context.Context) (bool, error) {
		pods = preflight.Running(ctx, s.looks, &s.loaded.Config)
		return len(pods) == 0, nil
	})
	if err != nil && len(pods) > 0 {
		return fmt.Errorf("cannot undo the setup while pods run: %s, such as %s; stop them first, with nodelet drain\n"+
			"to revert only the OCI runtime and keep the pods, run nodelet setup --oci-runtime runc",
			count(len(pods), "pod"), pods[0])
	}
	return err
}

func (s *setupRun) say(text string) { fmt.Fprintln(s.cmd.OutOrStdout(), text) }

// apply shows a plan, and carries it out if the user wants that.
func (s *setupRun) apply(ctx context.Context, plan *setup.Plan) (done bool, err error) {
	s.say(plan.String())
	if s.options.dryRun {
		s.say("Nothing was changed: this is a dry run.")
		return false, nil
	}
	if !s.options.yes {
		agreed, err := confirm(ctx, s.cmd.InOrStdin(), s.cmd.OutOrStdout())
		if err != nil || !agreed {
			return false, err
		}
	}
	return true, s.changes.Apply(ctx, plan, s.say)
}

// confirm asks at a terminal.
func confirm(ctx context.Context, in io.Reader, out io.Writer) (bool, error) {
	file, is := in.(*os.File)
	if !is || !logging.IsTerminal(file) {
		return false, errors.New("nothing was changed: there is no terminal to ask at; run it with --yes")
	}
	fmt.Fprint(out, "Make these changes? [y/N] ")
	answers := make(chan string, 1)
	go func() { // ends with the program: a terminal cannot be told to stop waiting
		line, _ := bufio.NewReader(io.LimitReader(in, 100)).ReadString('\n')
		answers <- line
	}()
	select {
	case <-ctx.Done():
		fmt.Fprintln(out)
		return false, errors.New("nothing was changed")
	case answer := <-answers:
		if !slices.Contains([]string{"y", "yes"}, strings.ToLower(strings.TrimSpace(answer))) {
			return false, errors.New("nothing was changed")
		}
		return true, nil
	}
}

// settleTimeout is how long a runtime has to come up again, and to see its new network.
const settleTimeout = 20 * time.Second

// settled looks at the machine until nothing fails that did not fail before.
func (s *setupRun) settled(ctx context.Context, before []preflight.Result) (results []preflight.Result) {
	// What still fails after that time is for conclude to tell.
	_ = waitFor(ctx, settleTimeout, func(ctx context.Context) (bool, error) {
		results = preflight.Run(ctx, s.looks, &s.loaded.Config)
		return !slices.ContainsFunc(results, func(r preflight.Result) bool {
			return r.Status == preflight.Fail && r.Changes == nil &&
				!slices.ContainsFunc(before, func(b preflight.Result) bool { return b.Name == r.Name && b.Message == r.Message })
		}), nil
	})
	return results
}

// conclude says what is left to the user. Warnings keep no pod from running.
func (s *setupRun) conclude(plan *setup.Plan, results []preflight.Result, changed bool) error {
	fmt.Fprint(s.cmd.OutOrStdout(), plan.String())
	var failed []preflight.Result
	for _, r := range results {
		if r.Status == preflight.Fail {
			r.Changes = nil // they did not help
			failed = append(failed, r)
		}
	}
	if len(failed) > 0 {
		s.say("Setup cannot fix this:\n")
		return errors.Join(printCheck(s.cmd.OutOrStdout(), failed, false), fmt.Errorf("%s failed", count(len(failed), "check")))
	}
	if warnings := tally(results, preflight.Warn); warnings > 0 {
		s.say(count(warnings, "warning") + ": see nodelet check")
	}
	if !changed {
		s.say("Nothing to do: this machine is ready.")
		return nil
	}
	s.say("This machine is ready. Next: put a manifest into " + s.loaded.Config.StaticPodPath + " and run nodelet status")
	return nil
}

// restartRuntime restarts containerd, and then the agent, which learns the cgroup driver of the
// runtime when it starts.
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

// sandboxImages are those of the containerd behind an endpoint.
type sandboxImages struct{ endpoint string }

// with gives a containerd that was restarted the time to bring up its CRI service.
func (i sandboxImages) with(ctx context.Context, f func(*local.Client) error) error {
	var c *local.Client
	var failure error
	err := waitFor(ctx, settleTimeout, func(ctx context.Context) (bool, error) {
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
	err = i.with(ctx, func(c *local.Client) error {
		built, err := c.AddSandboxImage(ctx, name)
		source = "pulled"
		if built {
			source = "built here, since its registry does not answer"
		}
		return err
	})
	return source, err
}

// Remove implements setup.Images.
func (i sandboxImages) Remove(ctx context.Context, name string) error {
	return i.with(ctx, func(c *local.Client) error { return c.RemoveSandboxImage(ctx, name) })
}
