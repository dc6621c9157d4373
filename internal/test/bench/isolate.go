package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"syscall"

	"nodelet.dev/nodelet/internal/test/unshare"
)

// isolate restarts the program in its own network and mount namespaces. The agents change the firewall, and a kubelet
// also writes kernel settings and fixed paths.
func isolate(ctx context.Context) error {
	const variable = "NODELET_BENCH_ISOLATED"
	if os.Getenv(variable) == "" {
		return unshare.Exec(unshare.Mounts|unshare.Network, variable+"=1")
	}
	errs := []error{
		unshare.SetUpNetwork(), unshare.ConfineKubelet(),
		syscall.Mount("tmpfs", "/dev/shm", "tmpfs", 0, "size=64m"), // podman keeps its locks there
	}
	// Only crun needs this, but all subjects must run with the same cgroups.
	if out, err := exec.CommandContext(ctx, "internal/test/testenv/legacy-cgroups.sh").CombinedOutput(); err != nil {
		errs = append(errs, fmt.Errorf("cannot hide hybrid cgroups: %w: %s", err, out))
	}
	return errors.Join(errs...)
}
