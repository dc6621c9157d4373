package packaging_test

import (
	"debug/elf"
	"flag"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// packages is the output directory of `make packages`. Building takes minutes, so only `make test-packages` sets it.
var packages = flag.String("packages", "", "directory of the packages to inspect")

// TestPackages checks each package's files, architecture and dependencies.
func TestPackages(t *testing.T) {
	if *packages == "" {
		t.Skip("run it with make test-packages")
	}
	t.Run("kubelet", checkKubeletPackages)
	t.Run("order", checkOrderForRPM)
	for arch, machine := range map[string]elf.Machine{"amd64": elf.EM_X86_64, "arm64": elf.EM_AARCH64} {
		t.Run(arch, func(t *testing.T) {
			one := func(pattern string) string {
				found, err := filepath.Glob(filepath.Join(*packages, pattern))
				require.NoError(t, err)
				require.Len(t, found, 1, pattern)
				return found[0]
			}
			deb, archive := one("nodelet_*_"+arch+".deb"), one("nodelet-*-linux-"+arch+".tar.gz")
			rpm := one(map[string]string{"amd64": "nodelet-*.x86_64.rpm", "arm64": "nodelet-*.aarch64.rpm"}[arch])

			checkControl(t, deb, arch)
			files := debFiles(t, deb)
			require.Contains(t, files, "-rwxr-xr-x root/root /usr/bin/nodelet")
			require.Contains(t, files, "-rw-r----- root/root /etc/nodelet/config.yaml")
			require.Contains(t, files, "drwx------ root/root /etc/nodelet/manifests")
			require.Contains(t, files, "drwx------ root/root /var/lib/nodelet")
			require.Contains(t, files, "-rw-r--r-- root/root /usr/lib/systemd/system/nodelet.service")
			require.Contains(t, files, "-rw-r--r-- root/root /usr/share/doc/nodelet/examples/web.yaml")

			require.Equal(t, packagedPaths(files), sorted(command(t, "rpm", "-qp", "--nosignature", "--queryformat", "[%{FILEMODES:perms} %{FILENAMES}\n]", rpm)))
			require.Equal(t, "/etc/nodelet/config.yaml\n", command(t, "rpm", "-qp", "--nosignature", "--configfiles", rpm))

			dir := t.TempDir()
			command(t, "dpkg-deb", "-x", deb, dir)
			program, err := elf.Open(filepath.Join(dir, "usr/bin/nodelet"))
			require.NoError(t, err)
			require.Equal(t, machine, program.Machine)
			require.NoError(t, program.Close())
			require.Contains(t, command(t, "cat", filepath.Join(dir, "usr/lib/systemd/system/nodelet.service")), "ExecStart=/usr/bin/nodelet run\n")

			unpacked := t.TempDir()
			command(t, "tar", "-C", unpacked, "--strip-components=1", "-xf", archive)
			require.Contains(t, command(t, "cat", filepath.Join(unpacked, "usr/local/lib/systemd/system/nodelet.service")), "ExecStart=/usr/local/bin/nodelet run\n")
			command(t, "cmp", filepath.Join(unpacked, "usr/local/bin/nodelet"), filepath.Join(dir, "usr/bin/nodelet"))
		})
	}
}

func checkKubeletPackages(t *testing.T) {
	t.Helper()
	found, err := filepath.Glob(filepath.Join(*packages, "nodelet-kubelet*"))
	require.NoError(t, err)
	require.Len(t, found, 2)
	rpm, deb := found[0], found[1]
	require.Regexp(t, `(?m)^Depends: nodelet \(= [0-9]`, command(t, "dpkg-deb", "-f", deb))
	require.Equal(t, "Conflicts: kubelet\nProvides: kubelet\n", command(t, "dpkg-deb", "-f", deb, "Conflicts", "Provides"))
	require.Equal(t, "iptables, kubernetes-cni\n", command(t, "dpkg-deb", "-f", deb, "Recommends"))
	require.Contains(t, command(t, "dpkg-deb", "-c", deb), "./usr/bin/kubelet -> nodelet\n")
	require.Equal(t, "kubelet\n", command(t, "rpm", "-qp", "--nosignature", "--conflicts", rpm))
	require.Contains(t, command(t, "rpm", "-qpl", "--nosignature", rpm), "/usr/lib/systemd/system/kubelet.service\n")
}

func checkControl(t *testing.T, deb, arch string) {
	t.Helper()
	control := command(t, "dpkg-deb", "-f", deb)
	for _, line := range []string{
		"Package: nodelet", "Architecture: " + arch, "Depends: containerd | containerd.io, containernetworking-plugins, systemd", "Recommends: nftables",
	} {
		require.Contains(t, control, line+"\n")
	}
	require.Regexp(t, `(?m)^Version: [0-9]`, control)
	require.Equal(t, "/etc/nodelet/config.yaml\n", command(t, "dpkg-deb", "-I", deb, "conffiles"))
	for _, script := range []string{"postinst", "prerm", "postrm"} {
		cmd := exec.CommandContext(t.Context(), "sh", "-n")
		cmd.Stdin = strings.NewReader(command(t, "dpkg-deb", "-I", deb, script))
		require.NoError(t, cmd.Run(), script)
	}
}

// debFiles returns the mode, owner and name of each entry, except for standard system directories.
func debFiles(t *testing.T, deb string) []string {
	t.Helper()
	var files []string
	for line := range strings.Lines(command(t, "dpkg-deb", "-c", deb)) {
		// drwxr-xr-x root/root 0 2026-01-01 00:00 ./etc/nodelet/
		f := regexp.MustCompile(`^(\S+) (\S+) .* \.(/\S*?)/?\n$`).FindStringSubmatch(line)
		require.NotNil(t, f, line)
		files = append(files, f[1]+" "+f[2]+" "+f[3])
	}
	return files
}

// packagedPaths returns files and nodelet's own directories, without owners.
func packagedPaths(files []string) []string {
	var list []string
	for _, f := range files {
		if f[0] == '-' || strings.Contains(f, "/nodelet") {
			list = append(list, strings.Replace(f, " root/root", "", 1))
		}
	}
	slices.Sort(list)
	return list
}

func sorted(lines string) []string {
	return slices.Sorted(strings.SplitSeq(strings.TrimSpace(lines), "\n"))
}
