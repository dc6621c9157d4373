package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"strings"

	"nodelet.dev/nodelet/internal/test/controlplane"
)

// clusterPods is how many pods the cluster has.
const clusterPods = 50

// cluster has the agent be the only node of a cluster, and measures what it takes to look after the pods of that.
func (b *bench) cluster(ctx context.Context) (err error) {
	tools, err := controlplane.Find(".")
	if err != nil {
		return err
	}
	plane, err := controlplane.Start(ctx, controlplane.Options{Tools: tools, Dir: b.agent.path("controlplane"), Address: "127.0.0.1"})
	if err != nil {
		return err
	}
	defer plane.Stop()
	kubeconfig, err := plane.Kubeconfig("system:node:bench", "system:nodes")
	if err != nil {
		return err
	}
	if err := b.agent.stop(); err != nil {
		return err
	}
	// Else it first tells the cluster of the events of all pods that were measured before.
	if err := os.RemoveAll(b.agent.path("root")); err != nil {
		return err
	}
	b.agent.args = append(b.agent.args, "--kubeconfig", kubeconfig)
	if err := b.agent.start(ctx); err != nil {
		return err
	}
	kubectl := func(stdin string, args ...string) error {
		cmd := plane.Kubectl(ctx, args...)
		cmd.Stdin = strings.NewReader(stdin)
		if out, err := cmd.CombinedOutput(); err != nil {
			return fmt.Errorf("kubectl %s: %w: %s", strings.Join(args, " "), err, out)
		}
		return nil
	}
	if err := errors.Join(kubectl("", "create", "namespace", "bench"), kubectl(workloads(1, clusterPods, 0), "apply", "-f", "-")); err != nil {
		return err
	}
	if err := b.watch(ctx, clusterPods, "Cluster", fmt.Sprintf("%d pods of a cluster", clusterPods)); err != nil {
		return err
	}
	if err := kubectl("", "delete", "namespace", "bench", "--timeout", readyWait.String()); err != nil {
		return err
	}
	_, err = b.cleared(ctx, pollCoarse)
	return err
}
