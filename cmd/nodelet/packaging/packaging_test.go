// Package packaging tests the installed units, manual pages and configuration with systemd, groff and nodelet itself.
package packaging_test

import (
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"nodelet.dev/nodelet/internal/apis/config"
	"nodelet.dev/nodelet/internal/test/needs"
)

// command runs a program that must succeed and returns its output.
func command(t *testing.T, name string, args ...string) string {
	t.Helper()
	cmd := exec.CommandContext(t.Context(), name, args...)
	cmd.Dir = "../../.."
	out, err := cmd.CombinedOutput()
	require.NoError(t, err, "%s %v\n%s", name, args, out)
	return string(out)
}

// runMake runs make install or uninstall on dest. It keeps the flags of this run, with which go test has compiled the packages.
func runMake(t *testing.T, target, bin, dest string) string {
	t.Helper()
	goEnv := func(name string) string { return name + "=" + strings.TrimSpace(command(t, "go", "env", name)) }
	return command(t, "make", target, "DESTDIR="+dest, "BIN="+bin, goEnv("GOFLAGS"), goEnv("CGO_ENABLED"))
}

// listing returns all files and nodelet's own directories, with their modes.
func listing(t *testing.T, root string) []string {
	t.Helper()
	var list []string
	require.NoError(t, filepath.WalkDir(root, func(path string, d fs.DirEntry, err error) error {
		require.NoError(t, err)
		name := strings.TrimPrefix(path, root)
		ours := strings.HasPrefix(name, "/etc/") || strings.HasPrefix(name, "/var/lib/")
		if d.IsDir() && !ours {
			return nil
		}
		info, err := d.Info()
		require.NoError(t, err)
		list = append(list, info.Mode().String()+" "+name)
		return nil
	}))
	slices.Sort(list)
	return list
}

var keptAfterUninstall = []string{
	"-rw-r----- /etc/nodelet/config.yaml",
	"drwx------ /etc/nodelet/manifests",
	"drwx------ /var/lib/nodelet",
	"drwx------ /var/lib/nodelet/claims",
	"drwxr-xr-x /etc/nodelet",
	"drwxr-xr-x /etc/nodelet/config.d",
}

// TestInstall checks the installed files, that reinstalling preserves user edits, and that uninstalling leaves only
// configuration and state.
func TestInstall(t *testing.T) {
	needs.Build(t)
	needs.Program(t, "make", "make")
	needs.Program(t, "groff", "groff-base")
	bin, dest := t.TempDir(), t.TempDir()
	out := runMake(t, "install", bin, dest)
	require.Contains(t, out, "Next: nodelet setup, and systemctl enable --now nodelet")
	list := listing(t, dest)
	var generated []string
	rest := slices.DeleteFunc(slices.Clone(list), func(name string) bool {
		if strings.Contains(name, "/share/man/man7/") || strings.Contains(name, "/share/man/man8/") || strings.Contains(name, "/nodelet/examples/") {
			generated = append(generated, name)
			return true
		}
		return false
	})
	require.Equal(t, []string{
		"-rw-r----- /etc/nodelet/config.yaml",
		"-rw-r--r-- /usr/local/lib/systemd/system/nodelet.service",
		"-rw-r--r-- /usr/local/lib/sysusers.d/nodelet.conf",
		"-rw-r--r-- /usr/local/share/bash-completion/completions/nodelet",
		"-rw-r--r-- /usr/local/share/doc/nodelet/CHANGELOG.md",
		"-rw-r--r-- /usr/local/share/doc/nodelet/copyright",
		"-rw-r--r-- /usr/local/share/fish/vendor_completions.d/nodelet.fish",
		"-rw-r--r-- /usr/local/share/man/man5/nodelet.yaml.5",
		"-rw-r--r-- /usr/local/share/zsh/site-functions/_nodelet",
		"-rwxr-xr-x /usr/local/bin/nodelet",
		"drwx------ /etc/nodelet/manifests",
		"drwx------ /var/lib/nodelet",
		"drwxr-xr-x /etc/nodelet",
		"drwxr-xr-x /etc/nodelet/config.d",
	}, rest)
	for _, name := range []string{
		"man/man7/nodelet-updates.7", "man/man8/nodelet.8", "man/man8/nodelet-run.8", "man/man8/nodelet-config-view.8", "man/man8/nodelet-version.8",
		"doc/nodelet/examples/web.yaml", "doc/nodelet/examples/proxies/haproxy.yaml",
	} {
		require.Contains(t, generated, "-rw-r--r-- /usr/local/share/"+name)
	}
	checkExample(t, filepath.Join(dest, "etc/nodelet/config.yaml"))
	checkReferences(t, filepath.Join(bin, "docs"))
	checkPages(t, filepath.Join(dest, "usr/local/share/man"))
	command(t, "bash", "-n", filepath.Join(dest, "usr/local/share/bash-completion/completions/nodelet"))

	edited := filepath.Join(dest, "etc/nodelet/config.yaml")
	require.NoError(t, os.WriteFile(edited, []byte("mine"), 0o600))
	require.NoError(t, os.Chmod(edited, 0o640))
	runMake(t, "install", bin, dest)
	text, err := os.ReadFile(edited)
	require.NoError(t, err)
	require.Equal(t, "mine", string(text), "user edits are preserved")
	require.Equal(t, list, listing(t, dest))

	claims := filepath.Join(dest, "var/lib/nodelet/claims")
	require.NoError(t, os.Mkdir(claims, 0o700))
	out = runMake(t, "uninstall", bin, dest)
	require.Contains(t, out, "is kept in "+claims)
	require.Contains(t, out, "Left in place: "+dest+"/etc/nodelet and "+dest+"/var/lib/nodelet")
	require.Equal(t, keptAfterUninstall, listing(t, dest))
}

// checkExample checks that the example configuration equals the defaults, both as shipped and uncommented.
func checkExample(t *testing.T, path string) {
	t.Helper()
	load := func(path string) config.Configuration {
		l, err := config.Load(config.Sources{File: path, FileRequired: true})
		require.NoError(t, err)
		return l.Config
	}
	require.Equal(t, config.Default(), load(path))
	text, err := os.ReadFile(path)
	require.NoError(t, err)
	var all strings.Builder
	shown := 0
	for line := range strings.Lines(string(text)) {
		indent, body, commented := strings.Cut(line, "#")
		if commented && strings.TrimSpace(indent) == "" && body[0] != ' ' && body[0] != '\n' {
			line = indent + body
			shown++
		}
		all.WriteString(line)
	}
	require.Greater(t, shown, 10)
	full := filepath.Join(t.TempDir(), "config.yaml")
	require.NoError(t, os.WriteFile(full, []byte(all.String()), 0o600))
	require.Equal(t, config.Default(), load(full), all.String())
}

// checkReferences checks that the references in docs/ equal freshly generated ones.
func checkReferences(t *testing.T, generated string) {
	t.Helper()
	for _, name := range []string{"commands.md", "settings.md"} {
		want, err := os.ReadFile(filepath.Join(generated, name))
		require.NoError(t, err)
		got, err := os.ReadFile("../../../docs/" + name)
		require.NoError(t, err)
		if !slices.Equal(want, got) {
			t.Errorf("docs/%s is stale: run make reference", name)
		}
	}
}

// checkPages checks that groff renders every page without warnings.
func checkPages(t *testing.T, dir string) {
	t.Helper()
	pages, err := filepath.Glob(filepath.Join(dir, "man?", "*"))
	require.NoError(t, err)
	require.Greater(t, len(pages), 5)
	for _, page := range pages {
		cmd := exec.CommandContext(t.Context(), "groff", "-man", "-ww", "-Tutf8", "-P-cbou", page)
		var warnings strings.Builder
		cmd.Stderr = &warnings
		out, err := cmd.Output()
		require.NoError(t, err, page)
		require.Empty(t, warnings.String(), page)
		require.NotContains(t, string(out), "\x1b")
		for _, section := range []string{"NAME", "DESCRIPTION", "SEE ALSO"} {
			require.Contains(t, string(out), section, page)
		}
	}
}

// parseUnit parses a systemd unit. Its directives are keyed by "Section.Name".
func parseUnit(t *testing.T, path string) (directives map[string][]string, text string) {
	t.Helper()
	raw, err := os.ReadFile(path)
	require.NoError(t, err)
	directives = map[string][]string{}
	section := ""
	for line := range strings.Lines(string(raw)) {
		line = strings.TrimSpace(line)
		name, value, ok := strings.Cut(line, "=")
		switch {
		case strings.HasPrefix(line, "["):
			section = strings.Trim(line, "[]")
		case ok && !strings.HasPrefix(line, "#"):
			directives[section+"."+name] = append(directives[section+"."+name], value)
		}
	}
	return directives, string(raw)
}

// TestUnitDirectives checks the unit's required and forbidden directives.
func TestUnitDirectives(t *testing.T) {
	got, _ := parseUnit(t, "systemd/nodelet.service")
	for name, want := range map[string]string{
		"Service.Type": "notify", "Service.WatchdogSec": "30s", "Service.KillMode": "process",
		"Service.Restart": "always", "Service.RestartSec": "2s", "Unit.StartLimitIntervalSec": "0",
		"Service.RestartPreventExitStatus": "78", "Service.TimeoutStopSec": "30s", "Service.ExecReload": "/bin/kill -HUP $MAINPID",
		"Unit.Wants": "containerd.service", "Unit.After": "containerd.service local-fs.target",
		"Service.StateDirectory": "nodelet", "Service.StateDirectoryMode": "0700",
		"Service.RuntimeDirectory": "nodelet", "Service.RuntimeDirectoryPreserve": "yes",
		"Service.OOMScoreAdjust": "-999", "Service.MemoryMax": "1G", "Service.OOMPolicy": "continue", "Service.LimitNOFILE": "1048576", "Service.TasksMax": "infinity",
		"Install.WantedBy": "multi-user.target",
	} {
		require.Equal(t, []string{want}, got[name], name)
	}
	for _, name := range []string{"Unit.Requires", "Unit.BindsTo", "Service.Delegate", "Service.PrivateTmp", "Service.ProtectSystem"} {
		require.NotContains(t, got, name)
	}
	require.NotContains(t, strings.Join(got["Unit.After"], " ")+strings.Join(got["Unit.Wants"], " "), "network-online")
}

// kubelet.service has the same [Service] settings as nodelet.service, but must keep restarting until kubeadm has
// configured it.
func TestKubeletUnitMatchesNodeletUnit(t *testing.T) {
	ours, _ := parseUnit(t, "systemd/nodelet.service")
	kubelet, _ := parseUnit(t, "kubelet/kubelet.service")
	for name, want := range ours {
		switch strings.TrimPrefix(name, "Service.") {
		case name, "ExecStart":
		case "Type", "RestartPreventExitStatus", "ConfigurationDirectory", "StateDirectory", "StateDirectoryMode":
			require.NotContains(t, kubelet, name)
		default:
			require.Equal(t, want, kubelet[name], name)
		}
	}
}

// TestUnitVerifies runs systemd-analyze verify. The binary and manual pages are not installed, so it substitutes
// another program.
func TestUnitVerifies(t *testing.T) {
	needs.Program(t, "systemd-analyze", "systemd")
	_, text := parseUnit(t, "systemd/nodelet.service")
	require.Contains(t, text, "ExecStart=/usr/local/bin/nodelet run\n")
	path := filepath.Join(t.TempDir(), "nodelet.service")
	verify := func(text string) string {
		require.NoError(t, os.WriteFile(path, []byte(strings.Replace(text, "/usr/local/bin/nodelet", "/bin/true", 1)), 0o600))
		require.NoError(t, os.Chmod(path, 0o644))
		out, err := exec.CommandContext(t.Context(), "systemd-analyze", "verify", "--man=no", "--recursive-errors=no", path).CombinedOutput()
		if err != nil {
			return string(out) + err.Error()
		}
		return string(out)
	}
	require.Empty(t, verify(text))
	_, kubelet := parseUnit(t, "kubelet/kubelet.service")
	require.Empty(t, verify(strings.NewReplacer("/usr/bin/kubelet", "/bin/true", " nodelet.service\n", "\n").Replace(kubelet)))
	require.Contains(t, verify(strings.Replace(text, "WatchdogSec=", "WatchDogSec=", 1)), "WatchDogSec", "a misspelled directive is detected")
}
