package unshare

import (
	"errors"
	"os"
	"strings"
	"syscall"
)

// ConfineKubelet covers the fixed paths and the kernel settings that a real kubelet writes. Call it in a new mount namespace.
func ConfineKubelet() error {
	var errs []error
	for _, dir := range []string{"/var/lib", "/var/log"} {
		errs = append(errs, syscall.Mount("tmpfs", dir, "tmpfs", 0, "size=64m"))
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
