package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"strings"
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
	errs := []error{unshare.SetUpNetwork()}
	for _, dir := range []string{"/var/lib", "/var/log", "/dev/shm"} { // podman keeps its locks in /dev/shm
		errs = append(errs, syscall.Mount("tmpfs", dir, "tmpfs", 0, "size=64m"))
	}
	// Only crun needs this, but all subjects must run with the same cgroups.
	if out, err := exec.CommandContext(ctx, "internal/test/testenv/legacy-cgroups.sh").CombinedOutput(); err != nil {
		errs = append(errs, fmt.Errorf("cannot hide hybrid cgroups: %w: %s", err, out))
	}
	for _, name := range []string{
		"vm/overcommit_memory", "vm/panic_on_oom", "kernel/panic", "kernel/panic_on_oops",
		"kernel/keys/root_maxkeys", "kernel/keys/root_maxbytes",
	} {
		value, err := os.ReadFile("/proc/sys/" + name)
		mask := "/var/lib/" + strings.ReplaceAll(name, "/", ".")
		errs = append(errs, err, os.WriteFile(mask, value, 0o600), syscall.Mount(mask, "/proc/sys/"+name, "", syscall.MS_BIND, ""))
	}
	return errors.Join(errs...)
}
