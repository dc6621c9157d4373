package testenv

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/moby/sys/mountinfo"
	"golang.org/x/sys/unix"
	"google.golang.org/grpc"
	runtimeapi "k8s.io/cri-api/pkg/apis/runtime/v1"
)

const (
	criCleanupTimeout = 20 * time.Second
	// parallelStops limits concurrent sandbox teardowns.
	parallelStops = 4
)

// Stop stops the instance and removes its containers, shims, cgroups, network, mounts and directory. It uses CRI if the
// daemon is running, and then finds any leftovers through their files.
func (c *Containerd) Stop(ctx context.Context) error {
	if c.daemon.running() {
		// After a failure, the steps below remove the leftovers.
		_ = c.removeSandboxes(ctx)
	}
	var failures []error
	failures = append(failures, c.daemon.terminate(ctx))
	failures = append(failures, c.killShims(ctx))
	failures = append(failures, c.deleteRuncContainers(ctx))
	failures = append(failures, UnmountBelow(string(c.layout)))
	failures = append(failures, c.saved.Network.remove(ctx), removeCNICache(string(c.layout)), c.removeSandboxFiles())
	if !c.saved.HadCgroups && !anyContainerd() {
		removeDefaultCgroups()
	}
	// Keep the directory and its saved state after a failure, so that Stop can be retried.
	if err := errors.Join(failures...); err != nil {
		return fmt.Errorf("cannot stop the containerd instance in %s: %w", c.layout, err)
	}
	if err := os.RemoveAll(string(c.layout)); err != nil {
		return fmt.Errorf("cannot remove the containerd instance in %s: %w", c.layout, err)
	}
	return nil
}

func (c *Containerd) removeSandboxes(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, criCleanupTimeout)
	defer cancel()
	return c.withRuntime(ctx, func(ctx context.Context, conn *grpc.ClientConn) error {
		client := runtimeapi.NewRuntimeServiceClient(conn)
		list, err := client.ListPodSandbox(ctx, &runtimeapi.ListPodSandboxRequest{})
		if err != nil {
			return err
		}
		work := make(chan string)
		var workers sync.WaitGroup
		for range parallelStops {
			workers.Go(func() {
				for id := range work {
					if _, err := client.StopPodSandbox(ctx, &runtimeapi.StopPodSandboxRequest{PodSandboxId: id}); err == nil {
						// Stop removes any leftovers.
						_, _ = client.RemovePodSandbox(ctx, &runtimeapi.RemovePodSandboxRequest{PodSandboxId: id})
					}
				}
			})
		}
		for _, sandbox := range list.GetItems() {
			work <- sandbox.GetId()
		}
		close(work)
		workers.Wait()
		return nil
	})
}

// killShims kills the instance's shims by pid. A shim names its containerd's socket on its command line.
func (c *Containerd) killShims(ctx context.Context) error {
	for _, path := range c.shimSockets() {
		defer func() { _ = os.Remove(path) }()
	}
	return poll(ctx, func() error {
		pids := c.shimPids()
		for _, pid := range pids {
			if err := syscall.Kill(pid, syscall.SIGKILL); err != nil && !errors.Is(err, syscall.ESRCH) {
				return fmt.Errorf("cannot kill the shim with pid %d: %w", pid, err)
			}
		}
		if len(pids) > 0 {
			return fmt.Errorf("cannot kill the shims with pids %v", pids)
		}
		return nil
	})
}

func (c *Containerd) shimPids() []int {
	var pids []int
	entries, err := os.ReadDir("/proc")
	if err != nil {
		return nil
	}
	for _, entry := range entries {
		pid, err := strconv.Atoi(entry.Name())
		if err != nil {
			continue
		}
		cmdline, err := os.ReadFile(filepath.Join("/proc", entry.Name(), "cmdline"))
		if err != nil {
			continue
		}
		args := strings.Split(string(cmdline), "\x00")
		if strings.HasPrefix(filepath.Base(args[0]), "containerd-shim") && slices.Contains(args, c.Address()) && startTicks(pid) != 0 {
			pids = append(pids, pid)
		}
	}
	return pids
}

// shimSockets returns the shims' sockets. containerd always creates them in /run/containerd/s, and a killed shim does
// not remove its own.
func (c *Containerd) shimSockets() []string {
	var sockets []string
	for _, name := range []string{"address", "bootstrap.json"} {
		paths, err := filepath.Glob(filepath.Join(c.layout.state(), "io.containerd.runtime.v2.task", "*", "*", name))
		if err != nil {
			continue
		}
		for _, path := range paths {
			data, err := os.ReadFile(path)
			if err != nil {
				continue
			}
			address := string(data)
			var bootstrap struct {
				Address string `json:"address"`
			}
			if json.Unmarshal(data, &bootstrap) == nil {
				address = bootstrap.Address
			}
			if socket, found := strings.CutPrefix(strings.TrimSpace(address), "unix://"); found {
				sockets = append(sockets, socket)
			}
		}
	}
	return sockets
}

// deleteRuncContainers kills the remaining containers and removes their cgroups.
func (c *Containerd) deleteRuncContainers(ctx context.Context) error {
	namespaces, err := os.ReadDir(c.layout.runcRoot())
	if errors.Is(err, os.ErrNotExist) {
		return nil
	}
	if err != nil {
		return fmt.Errorf("cannot list runc's containers: %w", err)
	}
	var failures []error
	for _, namespace := range namespaces {
		root := filepath.Join(c.layout.runcRoot(), namespace.Name())
		containers, err := os.ReadDir(root)
		if err != nil {
			failures = append(failures, fmt.Errorf("cannot list runc's containers: %w", err))
		}
		for _, container := range containers {
			out, err := exec.CommandContext(ctx, c.saved.Binaries.Runc, "--root", root, "delete", "--force", container.Name()).CombinedOutput()
			if err != nil {
				failures = append(failures, fmt.Errorf("cannot delete runc's container %s: %w: %s", container.Name(), err, out))
			}
		}
	}
	return errors.Join(failures...)
}

// UnmountBelow detaches all mounts under a directory, such as an agent's leftover volumes.
func UnmountBelow(dir string) error {
	mounts, err := mountinfo.GetMounts(mountinfo.PrefixFilter(dir))
	if err != nil {
		return fmt.Errorf("cannot list mounts under %s: %w", dir, err)
	}
	var failures []error
	// Later mounts may be stacked on earlier ones.
	for _, mount := range slices.Backward(mounts) {
		if err := unix.Unmount(mount.Mountpoint, unix.MNT_DETACH); err != nil && !errors.Is(err, unix.EINVAL) {
			failures = append(failures, fmt.Errorf("cannot unmount %s: %w", mount.Mountpoint, err))
		}
	}
	return errors.Join(failures...)
}
