package testenv

import (
	"bytes"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
)

// No setting of containerd moves these directories.
const (
	shimSocketDir = "/run/containerd/s"
	cniResults    = "/var/lib/cni/results"
)

// Sweep stops the containerd instances under dir whose owning test process has died without cleaning up, for example
// after a timeout.
func Sweep(ctx context.Context, dir string) error {
	paths, err := filepath.Glob(filepath.Join(dir, "*", stateFileName))
	if err != nil {
		return err
	}
	var failures []error
	for _, path := range paths {
		c, err := Open(filepath.Dir(path))
		if err != nil || c.saved.OwnerTicks == 0 || startTicks(c.saved.OwnerPid) == c.saved.OwnerTicks {
			continue // unreadable, unowned or still in use
		}
		failures = append(failures, c.Stop(ctx))
	}
	return errors.Join(failures...)
}

// removeSandboxFiles removes the shim sockets and cached CNI results of every sandbox that the instance has had. A shim that is
// killed, even while it exits, leaves its socket. All containerd instances share these directories, and once a sandbox's bundle
// is gone, only the log names its owner.
func (c *Containerd) removeSandboxFiles() error {
	ids := regexp.MustCompile(`\b[0-9a-f]{64}\b`).FindAllString(c.Log(), -1)
	slices.Sort(ids)
	results, err := filepath.Glob(cniResults + "/*")
	failures := []error{err}
	for _, id := range slices.Compact(ids) {
		// A socket is named by the hash of containerd's address, the namespace and the sandbox ID.
		paths := []string{fmt.Sprintf("%s/%x", shimSocketDir, sha256.Sum256([]byte(filepath.Join(c.Address(), "k8s.io", id))))}
		for _, path := range results {
			if strings.Contains(path, "-"+id+"-") { // NETWORK-SANDBOX-INTERFACE
				paths = append(paths, path)
			}
		}
		for _, path := range paths {
			if err := os.Remove(path); !errors.Is(err, fs.ErrNotExist) {
				failures = append(failures, err)
			}
		}
	}
	return errors.Join(failures...)
}

// removeCNICache removes libcni's cached results for network namespaces under dir. The cache path is fixed, and libcni
// removes an entry only after a successful DEL. The JSON key of the path differs between releases.
func removeCNICache(dir string) error {
	paths, err := filepath.Glob(cniResults + "/*")
	if err != nil {
		return err
	}
	var failures []error
	for _, path := range paths {
		data, err := os.ReadFile(path)
		if err == nil && bytes.Contains(data, []byte(`":"`+dir+"/state/")) {
			failures = append(failures, os.Remove(path))
		}
	}
	return errors.Join(failures...)
}

// defaultCgroups lists the cgroups that runc creates for pods without a cgroup parent, one per hierarchy.
func defaultCgroups() []string {
	var found []string
	for _, pattern := range []string{"/sys/fs/cgroup/k8s.io", "/sys/fs/cgroup/*/k8s.io"} {
		paths, err := filepath.Glob(pattern)
		if err == nil {
			found = append(found, paths...)
		}
	}
	return found
}

// removeDefaultCgroups removes the empty default cgroups. The kernel refuses to remove those in use.
func removeDefaultCgroups() {
	for _, path := range defaultCgroups() {
		_ = os.Remove(path)
	}
}

// controlGroups returns the directories of the cgroups under a root such as /nodelet, in all hierarchies. A parent precedes its children.
func controlGroups(root string) (dirs []string) {
	for _, pattern := range []string{"/sys/fs/cgroup", "/sys/fs/cgroup/*"} {
		tops, _ := filepath.Glob(filepath.Join(pattern, root)) // the pattern is valid
		for _, top := range tops {
			_ = filepath.WalkDir(top, func(path string, d fs.DirEntry, err error) error {
				if err == nil && d.IsDir() {
					dirs = append(dirs, path)
				}
				return nil // ignore concurrently removed cgroups
			})
		}
	}
	return dirs
}

// RemoveControlGroups removes leftover pod cgroups under a root such as /nodelet. Cgroups with processes, and their
// ancestors, remain.
func RemoveControlGroups(root string) {
	for _, dir := range slices.Backward(controlGroups(root)) {
		_ = os.Remove(dir)
	}
}

// ProcessesIn returns the IDs of the processes in the cgroups under a root such as /nodelet.
func ProcessesIn(root string) (pids []int) {
	for _, dir := range controlGroups(root) {
		text, _ := os.ReadFile(filepath.Join(dir, "cgroup.procs")) // a removed cgroup has no processes
		for field := range strings.FieldsSeq(string(text)) {
			if pid, err := strconv.Atoi(field); err == nil && pid > 0 {
				pids = append(pids, pid)
			}
		}
	}
	slices.Sort(pids)
	return slices.Compact(pids)
}

// anyContainerd reports whether any containerd runs on the host. The default cgroups must then stay, because runc fails
// if the parent disappears while it creates a cgroup.
func anyContainerd() bool {
	paths, err := filepath.Glob("/proc/[0-9]*/comm")
	return err != nil || slices.ContainsFunc(paths, func(path string) bool {
		comm, err := os.ReadFile(path)
		return err == nil && strings.TrimSpace(string(comm)) == "containerd"
	})
}
