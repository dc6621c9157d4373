package kubeadm

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/moby/sys/mountinfo"
)

const cgroupMount = "/sys/fs/cgroup"

// cgroup maps the mount point of each hierarchy to a directory in it.
type cgroup map[string]string

// parentCgroup returns this process's cgroup, so that its limits also apply to the nodes. On cgroup v2 a cgroup with
// processes cannot delegate controllers, so it returns the root.
func parentCgroup() (cgroup, error) {
	mounts, err := mountinfo.GetMounts(mountinfo.FSTypeFilter("cgroup", "cgroup2"))
	if err != nil {
		return nil, fmt.Errorf("cannot list the cgroup hierarchies: %w", err)
	}
	own, err := os.ReadFile("/proc/self/cgroup")
	if err != nil {
		return nil, err
	}
	parent := cgroup{}
	for _, m := range mounts {
		if !strings.HasPrefix(m.Mountpoint, cgroupMount) {
			continue
		}
		parent[m.Mountpoint] = m.Mountpoint
		for line := range strings.Lines(string(own)) {
			fields := strings.SplitN(strings.TrimSpace(line), ":", 3)
			if controller, _, _ := strings.Cut(fields[1], ","); slices.Contains(strings.Split(m.VFSOptions, ","), controller) {
				parent[m.Mountpoint] = filepath.Join(m.Mountpoint, strings.TrimPrefix(fields[2], m.Root))
			}
		}
	}
	return parent, nil
}

func (c cgroup) child(name string) cgroup {
	child := cgroup{}
	for mountPoint, dir := range c {
		child[mountPoint] = filepath.Join(dir, name)
	}
	return child
}

func (c cgroup) create() error {
	for _, dir := range c {
		if err := os.Mkdir(dir, 0o755); err != nil {
			return fmt.Errorf("cannot create a cgroup: %w", err)
		}
		// A new cpuset of cgroup v1 accepts no process until it has CPUs and memory nodes.
		for _, name := range []string{"cpuset.cpus", "cpuset.mems"} {
			if value, err := os.ReadFile(filepath.Join(dir, "..", name)); err == nil && c[cgroupMount] == "" {
				if err := os.WriteFile(filepath.Join(dir, name), value, 0); err != nil {
					return fmt.Errorf("cannot create a cgroup: %w", err)
				}
			}
		}
	}
	return nil
}

// limitMemory sets the limit and, on cgroup v2, enables the controllers for the children.
func (c cgroup) limitMemory(bytes int64) error {
	limit := []byte(strconv.FormatInt(bytes, 10))
	if dir, unified := c[cgroupMount]; unified {
		return errors.Join(os.WriteFile(dir+"/memory.max", limit, 0),
			os.WriteFile(dir+"/cgroup.subtree_control", []byte("+cpu +cpuset +io +memory +pids"), 0))
	}
	dir, found := c[cgroupMount+"/memory"]
	if !found {
		return errors.New("cannot limit the memory of the nodes: the memory controller is not mounted")
	}
	return os.WriteFile(dir+"/memory.limit_in_bytes", limit, 0)
}

// remove deletes the cgroup and its descendants, which must have no processes.
func (c cgroup) remove() (err error) {
	for _, root := range c {
		var dirs []string
		walkErr := filepath.WalkDir(root, func(path string, d fs.DirEntry, err error) error {
			if err == nil && d.IsDir() {
				dirs = append(dirs, path)
			}
			return err
		})
		if !errors.Is(walkErr, fs.ErrNotExist) {
			err = errors.Join(err, walkErr)
		}
		for _, dir := range slices.Backward(dirs) {
			err = errors.Join(err, os.Remove(dir))
		}
	}
	return err
}
