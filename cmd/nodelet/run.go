package main

import (
	"context"
	"errors"
	"os"
	"os/signal"
	goruntime "runtime"
	"sync"
	"syscall"

	"github.com/spf13/cobra"
	"k8s.io/klog/v2"

	"nodelet.dev/nodelet/cmd/nodelet/internal/cli"
	"nodelet.dev/nodelet/cmd/nodelet/internal/heap"
	"nodelet.dev/nodelet/internal/agent"
	"nodelet.dev/nodelet/internal/apis/config"
	"nodelet.dev/nodelet/internal/host/systemd"
	"nodelet.dev/nodelet/internal/store"
	"nodelet.dev/nodelet/internal/telemetry/logging"
)

func runCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "run",
		Short: "Run the agent in the foreground",
		Long: `Run the agent, which starts the pods of its sources and keeps them running.
SIGTERM or SIGINT stops the agent. Pods keep running, and the next agent adopts them.
SIGHUP reloads the configuration and the manifests.
SIGUSR1 writes the agent's state to a file in the run directory, if enableStateDump is true.

Each flag has an environment variable, such as NODELET_ROOT_DIR for --root-dir.`,
		Example: `  nodelet run
  nodelet run --static-pod-path ./pods --root-dir /tmp/nodelet --run-dir /tmp/nodelet/run`,
		Args: cli.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			return run(cmd, func() (config.Loaded, error) { return cli.LoadConfig(cmd) }, nil)
		},
	}
	cli.AddConfigFlags(cmd.Flags())
	return cmd
}

// run runs the agent. It calls load at startup and for each reload, and prepare, if set, before the agent starts.
func run(cmd *cobra.Command, load func() (config.Loaded, error), prepare func(rootDir string) error) error {
	go heap.Run(cmd.Context())
	reloads, stop := notifySignal(syscall.SIGHUP)
	defer stop()
	dumps, stopDumps := notifySignal(syscall.SIGUSR1)
	defer stopDumps()
	l, err := load()
	if err != nil {
		return err
	}
	c := l.Config
	if !c.EnableProfilingHandler {
		goruntime.MemProfileRate = 0 // the samples would grow to about 2 MB
	}
	flush, err := logging.Setup(cmd.Context(), logging.Options{
		Format: c.Logging.Format, Verbosity: int(c.Logging.Verbosity),
		Destination: logging.Stderr(),
	})
	if err != nil {
		return err
	}
	defer flush()
	for _, notice := range cli.ConfigWarnings(&l) {
		klog.InfoS("The configuration has a warning", "reason", notice)
	}
	if os.Geteuid() != 0 {
		return errors.New("cannot run pods: nodelet run needs root; run with sudo")
	}
	if prepare != nil {
		if err := prepare(c.RootDirectory); err != nil {
			return err
		}
	}
	return runAgent(cmd, c, load, reloads, dumps)
}

func runAgent(cmd *cobra.Command, c config.Configuration, load func() (config.Loaded, error), reloads, dumps <-chan os.Signal) error {
	notifier, err := systemd.New()
	if err != nil {
		return err
	}
	a, err := agent.New(c, shortVersion())
	if err != nil {
		if _, held := errors.AsType[*store.LockedError](err); held {
			return cli.WithExitCode(cli.ExitTemporary, err)
		}
		if _, newer := errors.AsType[*store.NewerFormatError](err); newer {
			return runStubAgent(cmd.Context(), notifier, c, err)
		}
		return err
	}
	reload := func(context.Context) {
		notifier.Reloading()
		a.Reload(reloadConfig(load))
		notifier.Ready()
	}
	dump := func(ctx context.Context) {
		if path, err := a.WriteState(ctx); err != nil {
			klog.ErrorS(err, "Cannot write the state dump requested by SIGUSR1")
		} else {
			klog.InfoS("Wrote the state dump requested by SIGUSR1", "path", path)
		}
	}
	return supervise(cmd.Context(), notifier, systemdStatus{a.Stalled, a.NewStatusLine().Text}, func(ready func()) error {
		ctx, cancel := context.WithCancel(cmd.Context())
		var serving sync.WaitGroup
		defer serving.Wait()
		defer cancel()
		return a.Run(cmd.Context(), func() {
			ready()
			serving.Go(func() { handleSignals(ctx, reloads, reload) })
			serving.Go(func() { handleSignals(ctx, dumps, dump) })
			klog.InfoS("nodelet is running", "version", shortVersion(),
				"root", c.RootDirectory, "manifests", c.StaticPodPath, "runtime", c.ContainerRuntimeEndpoint)
		})
	})
}

// reloadConfig reloads the configuration and applies its log verbosity.
func reloadConfig(load func() (config.Loaded, error)) (config.Loaded, error) {
	l, err := load()
	if err == nil {
		err = logging.SetVerbosity(int(l.Config.Logging.Verbosity))
	}
	return l, err
}

// notifySignal relays a signal to a channel, instead of terminating the process, until stop is called.
func notifySignal(sig os.Signal) (signals chan os.Signal, stop func()) {
	signals = make(chan os.Signal, 1) // pending signals are coalesced
	signal.Notify(signals, sig)
	return signals, func() { signal.Stop(signals) }
}

// handleSignals calls do for each signal until ctx is canceled.
func handleSignals(ctx context.Context, signals <-chan os.Signal, do func(context.Context)) {
	for {
		select {
		case <-ctx.Done():
			return
		case <-signals:
			do(ctx)
		}
	}
}
