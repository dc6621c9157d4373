package testenv

import (
	"debug/elf"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"

	"golang.org/x/sys/unix"

	"nodelet.dev/nodelet/internal/test/needs"
)

// binaries are the absolute paths that an instance runs.
type binaries struct {
	Containerd string `json:"containerd"`
	Ctr        string `json:"ctr"`
	Runc       string `json:"runc"`
}

// Check reports each missing dependency of the flavor, with the Debian package that provides it.
func Check(o Options) error {
	o, err := o.withDefaults()
	if err != nil {
		return err
	}
	_, err = findBinaries(o)
	return err
}

func findBinaries(o Options) (binaries, error) {
	var missing []error
	if os.Geteuid() != 0 {
		missing = append(missing, errors.New("cannot start containerd: it needs root"))
	}
	find := func(name, pkg string) string {
		path, err := lookPath(name)
		if err != nil {
			missing = append(missing, fmt.Errorf("cannot find %s: install the Debian package %s", name, pkg))
		}
		return path
	}
	var b binaries
	if o.Flavor == V2 {
		for _, name := range []string{"containerd", "containerd-shim-runc-v2", "ctr"} {
			if _, err := os.Stat(filepath.Join(o.BinDir, name)); err != nil {
				missing = append(missing, fmt.Errorf("cannot find %s: build it with `make containerd` (go install "+
					"github.com/containerd/containerd/v2/cmd/%s@v2.4.4)", filepath.Join(o.BinDir, name), name))
			}
		}
		b.Containerd, b.Ctr = filepath.Join(o.BinDir, "containerd"), filepath.Join(o.BinDir, "ctr")
	} else {
		b.Containerd, b.Ctr = find("containerd", "containerd"), find("ctr", "containerd")
		find("containerd-shim-runc-v2", "containerd")
	}
	b.Runc = find(o.OCIRuntime, filepath.Base(o.OCIRuntime))
	find("iptables", "iptables")
	find("ip", "iproute2")
	for _, plugin := range []string{"bridge", "host-local", "loopback", "portmap"} {
		if _, err := os.Stat(filepath.Join(cniPluginDir(), plugin)); err != nil {
			missing = append(missing, fmt.Errorf("cannot find the CNI plugin %s in %s: install the Debian package "+
				"containernetworking-plugins", plugin, cniPluginDir()))
		}
	}
	if err := checkBusybox(); err != nil {
		missing = append(missing, err)
	}
	return b, errors.Join(missing...)
}

// lookPath also searches the sbin directories, which a login shell's PATH may lack.
func lookPath(name string) (string, error) {
	path, err := exec.LookPath(name)
	if err == nil {
		return filepath.Abs(path)
	}
	for _, dir := range []string{"/usr/local/sbin", "/usr/sbin", "/sbin"} {
		if _, statErr := os.Stat(filepath.Join(dir, name)); statErr == nil {
			return filepath.Join(dir, name), nil
		}
	}
	return "", err
}

// cniPluginDir returns the directory of the CNI plugins: Debian's, Fedora's or that of the plugins' own release.
// internal/test/demo/checks.sh searches the same places for the plugins and for busybox.
func cniPluginDir() string {
	return filepath.Dir(firstExisting("/usr/lib/cni/bridge", "/usr/libexec/cni/bridge", "/opt/cni/bin/bridge"))
}

// busyboxPath returns the program from which images are built.
func busyboxPath() string { return firstExisting("/bin/busybox", "/usr/sbin/busybox") }

// firstExisting returns the first path that exists, or else the first path, for an error to name.
func firstExisting(paths ...string) string {
	for _, path := range paths {
		if _, err := os.Stat(path); err == nil {
			return path
		}
	}
	return paths[0]
}

func checkBusybox() error {
	file, err := elf.Open(busyboxPath())
	if err != nil {
		return fmt.Errorf("cannot read %s: install the Debian package busybox-static: %w", busyboxPath(), err)
	}
	defer func() { _ = file.Close() }()
	for _, prog := range file.Progs {
		if prog.Type == elf.PT_INTERP {
			return fmt.Errorf("cannot use %s: it is linked dynamically; install the Debian package busybox-static", busyboxPath())
		}
	}
	return nil
}

// mayLowerOOMScore reports whether this process has CAP_SYS_RESOURCE, without which runc cannot set a sandbox's
// oom_score_adj below its own and no sandbox starts.
func mayLowerOOMScore() bool { return needs.HasCapability(unix.CAP_SYS_RESOURCE) }
