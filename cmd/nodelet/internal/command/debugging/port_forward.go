package debugging

import (
	"context"
	"errors"
	"fmt"

	"github.com/spf13/cobra"
	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/cmd/nodelet/internal/cli"
	"nodelet.dev/nodelet/cmd/nodelet/internal/client"
	"nodelet.dev/nodelet/cmd/nodelet/internal/stream"
	"nodelet.dev/nodelet/cmd/nodelet/internal/target"
	"nodelet.dev/nodelet/internal/pod"
)

func portForwardCommand() *cobra.Command {
	var f connectFlags
	var forwarder stream.Forwarder
	cmd := &cobra.Command{
		Use:   "port-forward TARGET [LOCAL:]REMOTE...",
		Short: "Forward local ports to a pod",
		Long: `Forward local TCP ports to a pod until interrupted. REMOTE is a number or a name; for a Service,
it is a port of that Service. Of several pods, a ready one is chosen. A failed connection does not
affect the others. The command fails at the first connection after the pod is stopped or replaced.`,
		Example: `  nodelet port-forward web 8080:80
  nodelet port-forward svc/db 5432
  nodelet port-forward deploy/web :http    # any free local port`,
		Args: cobra.ArbitraryArgs,
	}
	cmd.Flags().StringSliceVar(&forwarder.Addresses, "address", []string{"localhost"}, "IP addresses to listen on, or localhost")
	f.add(cmd)
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		names, ports := f.Split(cmd, args)
		if f.Selector != "" {
			names, ports = nil, args
		}
		if len(ports) == 0 {
			return cli.UsageError(cmd, "a pod and a port are required, as in nodelet port-forward POD 8080:80")
		}
		for _, text := range ports {
			port, err := stream.ParsePort(text)
			if err != nil {
				return cli.UsageError(cmd, "%v", err)
			}
			forwarder.Ports = append(forwarder.Ports, port)
		}
		t, p, err := f.pickPod(cmd, names)
		if err != nil {
			return sessionError(cmd.Context(), err)
		}
		forwarder.Agent, forwarder.Stdout, forwarder.Stderr = cli.ClientFor(cmd).Transport, cmd.OutOrStdout(), cmd.ErrOrStderr()
		forwarder.StderrWidth = cli.WidthOf(forwarder.Stderr)
		err = forwarder.Run(cmd.Context(), p, t.Service)
		if errors.Is(err, stream.ErrSandboxGone) {
			return explainLostPod(cmd.Context(), cli.ClientFor(cmd), p)
		}
		return err
	}
	return cmd
}

// explainLostPod returns an error that says why the sandbox of a pod is gone.
func explainLostPod(ctx context.Context, c *client.Client, old *corev1.Pod) error {
	switch current, err := c.Pod(ctx, pod.KeyOf(old)); {
	case target.IsNotFound(err), err == nil && current.DeletionTimestamp != nil:
		return fmt.Errorf("pod %s was deleted", old.Name)
	case err != nil:
		return err
	case current.UID != old.UID:
		return fmt.Errorf("pod %s was replaced; run the command again", old.Name)
	case target.IsStopped(current):
		return fmt.Errorf("pod %s is no longer running; see nodelet status %s", old.Name, pod.KeyOf(old))
	}
	return fmt.Errorf("pod %s was restarted; run the command again", old.Name)
}
