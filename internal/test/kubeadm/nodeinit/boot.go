package main

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	goruntime "runtime"
	"strings"

	"golang.org/x/sys/unix"
)

const binDir = "/usr/local/bin"

// spec describes a node. All paths are the host's.
type spec struct {
	Name string
	// Dir holds the root file system in Dir/root, and the node's changes to /etc and /usr.
	Dir string
	// Cgroups maps the mount point of each hierarchy to the node's root cgroup, which has a child "system".
	Cgroups map[string]string
	// Programs maps names in binDir to files.
	Programs map[string]string
}

// boot isolates the node from the host and then executes the supervisor.
func boot(description string) error {
	var s spec
	if err := json.Unmarshal([]byte(description), &s); err != nil {
		return fmt.Errorf("cannot decode the node's description: %w", err)
	}
	// The cgroup namespace belongs to this thread until exec.
	goruntime.LockOSThread()
	if err := unix.Mount("", "/", "", unix.MS_REC|unix.MS_PRIVATE, ""); err != nil {
		return fmt.Errorf("cannot detach from the host's mounts: %w", err)
	}
	for _, step := range []func() error{s.enterCgroups, s.mountRoot, s.pivot} {
		if err := step(); err != nil {
			return err
		}
	}
	return unix.Exec(binDir+"/nodeinit", []string{"nodeinit"}, os.Environ())
}

// enterCgroups roots a cgroup namespace at the node's cgroup, so that each node has its own /kubepods.
func (s spec) enterCgroups() error {
	join := func(child string) (err error) {
		for _, dir := range s.Cgroups {
			err = errors.Join(err, os.WriteFile(filepath.Join(dir, child, "cgroup.procs"), []byte("0"), 0))
		}
		return err
	}
	if err := errors.Join(join("."), unix.Unshare(unix.CLONE_NEWCGROUP), join("system")); err != nil {
		return fmt.Errorf("cannot enter the node's cgroups: %w", err)
	}
	return nil
}

// mountRoot builds a root file system in which no write reaches the host's files or global kernel settings.
func (s spec) mountRoot() error {
	m := mounter{root: filepath.Join(s.Dir, "root")}
	m.bind(m.root, "/")
	for _, dir := range []string{"/etc", "/usr"} {
		upper, work := filepath.Join(s.Dir, "upper", dir), filepath.Join(s.Dir, "work", dir)
		m.err = errors.Join(m.err, os.MkdirAll(upper, 0o755), os.MkdirAll(work, 0o755))
		m.mount("overlay", dir, 0, fmt.Sprintf("lowerdir=%s,upperdir=%s,workdir=%s", dir, upper, work))
	}
	m.bind("/dev", "/dev")
	for _, dir := range []string{"/dev/shm", "/run", binDir} {
		m.mount("tmpfs", dir, 0, "mode=755")
	}
	for name, path := range s.Programs {
		m.create(filepath.Join(binDir, name), nil)
		m.bind(path, filepath.Join(binDir, name))
		m.readOnly(filepath.Join(binDir, name))
	}
	m.mount("sysfs", "/sys", unix.MS_RDONLY, "")
	m.mount("tmpfs", "/sys/fs/cgroup", 0, "mode=755")
	for mountPoint, dir := range s.Cgroups {
		m.bind(dir, mountPoint)
	}
	m.mount("proc", "/proc", 0, "")
	// Only the network settings belong to the node.
	m.bind(m.root+"/proc/sys/net", "/proc/sys/net")
	m.bind(m.root+"/proc/sys", "/proc/sys")
	m.readOnly("/proc/sys")
	// The kubelet exits unless it can write these, so it gets copies.
	for _, name := range []string{
		"vm/overcommit_memory", "vm/panic_on_oom", "kernel/panic", "kernel/panic_on_oops",
		"kernel/keys/root_maxkeys", "kernel/keys/root_maxbytes",
	} {
		value, err := os.ReadFile("/proc/sys/" + name)
		m.err = errors.Join(m.err, err)
		mask := "/run/sysctl-" + strings.ReplaceAll(name, "/", ".")
		m.create(mask, value)
		m.bind(m.root+mask, "/proc/sys/"+name)
	}
	return m.err
}

func (s spec) pivot() error {
	err := os.Chdir(filepath.Join(s.Dir, "root"))
	if err == nil {
		err = unix.PivotRoot(".", ".")
	}
	if err == nil {
		err = errors.Join(unix.Unmount(".", unix.MNT_DETACH), os.Chdir("/"))
	}
	if err != nil {
		return fmt.Errorf("cannot change the root file system: %w", err)
	}
	// Mount propagation into pods needs shared mounts, as under systemd.
	err = errors.Join(unix.Mount("", "/", "", unix.MS_REC|unix.MS_SHARED, ""), unix.Sethostname([]byte(s.Name)),
		os.Mkdir("/tmp", 0o755), os.Chmod("/tmp", os.ModeSticky|0o777), os.Symlink("nodeinit", binDir+"/systemctl"))
	for _, dir := range []string{"/root", "/var/lib", "/var/log"} {
		err = errors.Join(err, os.MkdirAll(dir, 0o755))
	}
	for _, dir := range []string{"/bin", "/sbin", "/lib", "/lib64"} {
		err = errors.Join(err, os.Symlink("usr"+dir, dir))
	}
	// The host's own node configuration must not show through the overlay.
	for _, name := range []string{"kubernetes", "cni", "containerd", "nodelet", "default/kubelet", "hosts", "resolv.conf", "machine-id"} {
		err = errors.Join(err, os.RemoveAll("/etc/"+name))
	}
	return errors.Join(err, os.Symlink("../run", "/var/run"))
}

// mounter mounts below root and does nothing after its first error.
type mounter struct {
	root string
	err  error
}

func (m *mounter) mount(fsType, target string, flags uintptr, data string) {
	m.call(fsType, target, fsType, flags, data)
}

func (m *mounter) bind(source, target string) {
	m.call(source, target, "", unix.MS_BIND|unix.MS_REC, "")
}

func (m *mounter) readOnly(target string) {
	m.call("", target, "", unix.MS_BIND|unix.MS_REMOUNT|unix.MS_RDONLY, "")
}

func (m *mounter) create(path string, content []byte) {
	if m.err == nil {
		m.err = os.WriteFile(filepath.Join(m.root, path), content, 0o644)
	}
}

func (m *mounter) call(source, target, fsType string, flags uintptr, data string) {
	if m.err != nil {
		return
	}
	path := filepath.Join(m.root, target)
	_, err := os.Stat(path)
	if err != nil {
		err = os.MkdirAll(path, 0o755)
	}
	if err == nil {
		err = unix.Mount(source, path, fsType, flags, data)
	}
	if err != nil {
		m.err = fmt.Errorf("cannot mount %q on the node's %s: %w", source, target, err)
	}
}
