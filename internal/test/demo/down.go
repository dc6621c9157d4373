package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"strconv"
	"strings"

	"nodelet.dev/nodelet/internal/apis/config"
	"nodelet.dev/nodelet/internal/network/proxy"
	"nodelet.dev/nodelet/internal/node/cgroups"
	"nodelet.dev/nodelet/internal/test/testenv"
)

// marker is the file by which demo.sh recognizes a demo's directory.
const marker = ".nodelet-demo"

// down removes the node and the demo's directory.
func (d demo) down(ctx context.Context) error {
	if err := d.reset(ctx); err != nil {
		return err
	}
	if err := os.RemoveAll(d.dir); err != nil {
		return fmt.Errorf("cannot remove %s: %w", d.dir, err)
	}
	logStep("removed %s; if you entered the demo's export line, open a new shell", d.dir)
	return nil
}

// reset stops whatever an earlier run has started, however far it got, and removes all files except the programs.
func (d demo) reset(ctx context.Context) error {
	if err := errors.Join(d.agent().stop(ctx), d.fakeRuntime().stop(ctx)); err != nil {
		return err
	}
	if !d.simulated {
		if err := d.removeContainers(ctx); err != nil {
			return err
		}
	}
	entries, err := os.ReadDir(d.dir)
	for _, entry := range entries {
		if entry.Name() != "bin" && entry.Name() != marker {
			err = errors.Join(err, os.RemoveAll(d.path(entry.Name())))
		}
	}
	if err != nil {
		return fmt.Errorf("cannot empty %s: %w", d.dir, err)
	}
	return nil
}

// removeContainers removes containerd with its containers, and the cgroups, rules, routes and mounts that outlive an agent.
func (d demo) removeContainers(ctx context.Context) error {
	if c, err := testenv.Open(d.path("containerd")); err == nil {
		logStep("stopping containerd and its containers")
		if err := c.Stop(ctx); err != nil {
			return err
		}
	}
	testenv.RemoveControlGroups(d.cgroupRoot())
	// The table and the routes exist only if the agent has served Services or DNS.
	table := strings.TrimPrefix(cgroups.DefaultRoot(d.path("root"), config.Default().RootDirectory), "/")
	protocol, metric := strconv.Itoa(proxy.RouteProtocol), strconv.Itoa(proxy.RouteMetric(table))
	_ = exec.CommandContext(ctx, "nft", "delete", "table", "ip", table).Run()
	_ = exec.CommandContext(ctx, "ip", "route", "flush", "table", "default", "proto", protocol, "metric", metric).Run()
	return testenv.UnmountBelow(d.path("root"))
}
