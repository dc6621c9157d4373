package main

import (
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"

	"nodelet.dev/nodelet/internal/test/needs"
)

// recordingGo records every call that could download a toolchain or a module.
const recordingGo = `[ "$GOTOOLCHAIN $1" = "local env" ] || echo "$*" >> "$0.calls"; [ "$2" != GOVERSION ] || echo go1.100.0`

// replacePrograms gives the account a PATH in which each named program is a script, or is absent if its script is empty. It returns
// the directory of the programs.
func (a *account) replacePrograms(scripts map[string]string) string {
	a.t.Helper()
	dir := scratchDir(a.t)
	require.NoError(a.t, os.Chown(dir, int(a.id), int(a.id)))
	programs, err := filepath.Glob("/usr/bin/*")
	require.NoError(a.t, err)
	for _, program := range programs {
		if _, replaced := scripts[filepath.Base(program)]; !replaced {
			require.NoError(a.t, os.Symlink(program, filepath.Join(dir, filepath.Base(program))))
		}
	}
	for name, script := range scripts {
		if script != "" {
			require.NoError(a.t, os.WriteFile(filepath.Join(dir, name), []byte("#!/bin/sh\n"+script), 0o755))
		}
	}
	a.env = slices.Concat(a.env, []string{"PATH=" + dir})
	return dir
}

// requireRefusal checks that a command fails with a reason, without having used the Go in the directory of programs.
func requireRefusal(t *testing.T, cmd *exec.Cmd, programs, reason string) {
	t.Helper()
	out, err := cmd.CombinedOutput()
	require.Error(t, err, "%s", out)
	require.Regexp(t, reason, string(out))
	require.NoFileExists(t, filepath.Join(programs, "go.calls"))
}

func TestRealDemoRefusesOverlayFS(t *testing.T) {
	needs.Isolation(t)
	a := rootAccount(t)
	overlay := mountOverlay(t, scratchDir(t))
	a.dir = overlay + "/d"
	programs := a.replacePrograms(map[string]string{"go": recordingGo})
	requireRefusal(t, a.command(a.makeLine("demo")), programs, `its file system \(overlayfs\) cannot hold .* make demo DEMO_DIR=`)
	require.Empty(t, a.run("ls -A "+overlay))
}

func TestRealDemoNamesMissingProgramsWithoutApt(t *testing.T) {
	needs.Isolation(t)
	a := rootAccount(t)
	programs := a.replacePrograms(map[string]string{"go": recordingGo, "apt-get": "", "containerd": "", "ctr": ""})
	requireRefusal(t, a.command(a.makeLine("demo")), programs, `install these programs.*\n  containerd\n  ctr\nmake`)
	require.NoDirExists(t, a.dir)
}

func TestRealDemoInstallsOnlyWhatIsMissing(t *testing.T) {
	needs.Isolation(t)
	a := rootAccount(t)
	programs := a.replacePrograms(map[string]string{"go": recordingGo, "apt-get": `echo "apt-get $*"`, "ctr": ""})
	requireRefusal(t, a.command(a.makeLine("demo")), programs, `apt-get install -q -y --no-install-recommends containerd\n`)
}

func TestRealDemoNamesSudoIfUserNamespacesAreForbidden(t *testing.T) {
	needs.Isolation(t)
	a := ordinaryAccount(t)
	programs := a.replacePrograms(map[string]string{"go": recordingGo})
	// The limit belongs to the new user namespace, so the host keeps its own.
	cmd := a.command(`echo 0 > /proc/sys/user/max_user_namespaces
		exec setpriv --reuid 65534 --regid 65534 --keep-groups sh -c '` + a.makeLine("demo") + `'`)
	ids := []syscall.SysProcIDMap{{Size: nobody + 1}}
	cmd.SysProcAttr = &syscall.SysProcAttr{Cloneflags: syscall.CLONE_NEWUSER, UidMappings: ids, GidMappings: ids}
	requireRefusal(t, cmd, programs, `this system forbids user namespaces.* sudo make demo\n`)
	require.NoDirExists(t, a.dir)
}

func TestRealDemoNamesASudoCommandThatFindsGo(t *testing.T) {
	needs.Isolation(t)
	a := rootAccount(t)
	programs := a.replacePrograms(map[string]string{"go": ""})
	cmd := a.command("[ ! -d /usr/local/go ] || mount -n -t tmpfs none /usr/local/go; export SUDO_USER=ann; " + a.makeLine("demo"))
	cmd.SysProcAttr.Unshareflags = syscall.CLONE_NEWNS
	requireRefusal(t, cmd, programs, `run: sudo env "PATH=\$PATH" make demo\n`)
}

func TestRealDemoLeavesOtherDirectoriesAlone(t *testing.T) {
	needs.Isolation(t)
	root, user := rootAccount(t), ordinaryAccount(t)
	require.Contains(t, root.run("make -n demo"), "'/var/tmp/nodelet-demo'")
	require.Contains(t, user.run("make -n demo"), "'/var/tmp/nodelet-demo-65534'")

	root.run("mkdir " + root.dir + "; touch " + root.dir + "/thesis")
	user.dir = root.dir
	for a, reason := range map[*account]string{root: "it has files that are not the demo's", user: "it belongs to root"} {
		programs := a.replacePrograms(map[string]string{"go": recordingGo})
		for _, target := range []string{"demo", "demo-down"} {
			requireRefusal(t, a.command(a.makeLine(target)), programs, reason)
		}
	}
	require.FileExists(t, root.dir+"/thesis")
}

func TestRealDemoDownAfterAFailedBuild(t *testing.T) {
	needs.Isolation(t)
	a := rootAccount(t)
	a.replacePrograms(map[string]string{"go": `[ "$1" = env ] && { [ "$2" != GOVERSION ] || echo go1.100.0; }`})
	require.Error(t, a.command(a.makeLine("demo")).Run())
	require.DirExists(t, a.dir)
	a.run(a.makeLine("demo-down"))
	require.NoDirExists(t, a.dir)
}
