package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"strings"

	"nodelet.dev/nodelet/internal/test/controlplane"
)

const clusterPods = 50

// testCluster is a control plane with the namespace "bench".
type testCluster struct {
	*controlplane.ControlPlane
	node string // kubeconfig of the agent
}

func startCluster(ctx context.Context, dir string) (c testCluster, err error) {
	tools, err := controlplane.Find(".")
	if err != nil {
		return c, err
	}
	if c.ControlPlane, err = controlplane.Start(ctx, controlplane.Options{Tools: tools, Dir: dir, Address: "127.0.0.1"}); err != nil {
		return c, err
	}
	c.node, err = c.Kubeconfig("system:node:bench", "system:nodes")
	err = errors.Join(err, c.kubectl(ctx, "", "create", "namespace", "bench"),
		c.kubectl(ctx, "", "wait", "-n", "bench", "--for=create", "serviceaccount/default"))
	if err != nil {
		c.Stop()
	}
	return c, err
}

func (c testCluster) kubectl(ctx context.Context, stdin string, args ...string) error {
	cmd := c.Kubectl(ctx, args...)
	cmd.Stdin = strings.NewReader(stdin)
	if out, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("kubectl %s: %w: %s", strings.Join(args, " "), err, out)
	}
	return nil
}

// cluster measures the idle agent as the only node of a cluster.
func (b *bench) cluster(ctx context.Context) error {
	return b.inCluster(ctx, func(plane testCluster) error {
		if err := plane.kubectl(ctx, workloads(1, clusterPods, 0), "apply", "-f", "-"); err != nil {
			return err
		}
		return b.measureIdle(ctx, clusterPods, "Cluster", fmt.Sprintf("%d pods of a cluster", clusterPods))
	})
}

// inCluster restarts the agent as the only node of a new cluster, measures it, and deletes the cluster's pods.
func (b *bench) inCluster(ctx context.Context, measure func(testCluster) error) error {
	plane, err := startCluster(ctx, b.agent.path("controlplane"))
	if err != nil {
		return err
	}
	defer plane.Stop()
	if err := b.agent.stop(); err != nil {
		return err
	}
	// Otherwise it would first send the events of all earlier pods.
	if err := os.RemoveAll(b.agent.path("root", "state.db")); err != nil {
		return err
	}
	b.agent.args = append(b.agent.args, "--kubeconfig", plane.node)
	if err := b.agent.start(ctx); err != nil {
		return err
	}
	if err := measure(plane); err != nil {
		return err
	}
	if err := plane.kubectl(ctx, "", "delete", "namespace", "bench", "--timeout", readyWait.String()); err != nil {
		return err
	}
	return b.clear(ctx)
}
