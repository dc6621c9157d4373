package main

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"
)

const nobody = 65534

// account is a user who runs make in a checkout.
type account struct {
	t        *testing.T
	id       uint32
	checkout string
	dir      string // DEMO_DIR, which does not exist at first
	env      []string
}

func goEnv(t *testing.T, name string) string {
	t.Helper()
	out, err := exec.Command("go", "env", name).Output()
	require.NoError(t, err)
	return strings.TrimSpace(string(out))
}

// scratchDir returns a directory that every user can reach, with a path that is short enough for sockets.
func scratchDir(t *testing.T) string {
	t.Helper()
	dir, err := os.MkdirTemp("", "demo") //nolint:usetesting // see above
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, os.RemoveAll(dir)) })
	require.NoError(t, os.Chmod(dir, 0o755))
	return dir
}

// mountOverlay shows a directory at a new path, and keeps changes out of the original.
func mountOverlay(t *testing.T, original string) string {
	t.Helper()
	dir := scratchDir(t)
	for _, name := range []string{"upper", "work", "merged"} {
		require.NoError(t, os.Mkdir(filepath.Join(dir, name), 0o755))
	}
	merged := filepath.Join(dir, "merged")
	require.NoError(t, syscall.Mount("overlay", merged, "overlay", 0, "lowerdir="+original+",upperdir="+dir+"/upper,workdir="+dir+"/work"))
	t.Cleanup(func() { require.NoError(t, syscall.Unmount(merged, syscall.MNT_DETACH)) })
	return merged
}

// reuseBuildCache makes the demo compile with the flags of the real tests, whose packages are in the cache.
const reuseBuildCache = "FULL=1"

func rootAccount(t *testing.T) *account {
	t.Helper()
	a := &account{t: t, checkout: filepath.Dir(goEnv(t, "GOMOD")), dir: filepath.Join(scratchDir(t), "d")}
	a.env = []string{"PATH=" + os.Getenv("PATH"), "HOME=" + os.Getenv("HOME"), "GOPROXY=off", reuseBuildCache}
	for _, name := range []string{"GOCACHE", "GOMODCACHE", "GOFLAGS"} {
		a.env = append(a.env, name+"="+goEnv(t, name))
	}
	return a
}

// ordinaryAccount returns a user without privileges, who cannot write to the checkout. The checkout, Go and its caches may be
// in root's home directory, so the user gets them at other paths. That saves a build with empty caches.
func ordinaryAccount(t *testing.T) *account {
	t.Helper()
	home, cache := scratchDir(t), mountOverlay(t, goEnv(t, "GOCACHE"))
	owned, err := filepath.Glob(cache + "/*")
	require.NoError(t, err)
	for _, path := range append(owned, cache, home) {
		require.NoError(t, os.Chown(path, nobody, nobody))
	}
	return &account{
		t: t, id: nobody, checkout: mountOverlay(t, filepath.Dir(goEnv(t, "GOMOD"))), dir: filepath.Join(home, "d"),
		env: []string{
			"PATH=" + mountOverlay(t, goEnv(t, "GOROOT")) + "/bin:/usr/bin:/bin", "HOME=" + home, "GOPROXY=off", reuseBuildCache,
			"GOCACHE=" + cache, "GOMODCACHE=" + mountOverlay(t, goEnv(t, "GOMODCACHE")), "GOFLAGS=" + goEnv(t, "GOFLAGS") + " -buildvcs=false",
		},
	}
}

// command returns a shell command in its own process group, as in a terminal.
func (a *account) command(line string) *exec.Cmd {
	cmd := exec.Command("sh", "-ec", line)
	cmd.Dir, cmd.Env = a.checkout, a.env
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true, Credential: &syscall.Credential{Uid: a.id, Gid: a.id}}
	return cmd
}

func (a *account) makeLine(target string) string { return "exec make " + target + " DEMO_DIR=" + a.dir }

// run returns the output of a shell command that must succeed.
func (a *account) run(line string) string {
	a.t.Helper()
	out, err := a.command(line).CombinedOutput()
	require.NoError(a.t, err, "%s\n%s", line, out)
	return string(out)
}
