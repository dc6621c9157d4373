package setup_test

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"nodelet.dev/nodelet/cmd/nodelet/internal/preflight"
	"nodelet.dev/nodelet/cmd/nodelet/internal/setup"
	"nodelet.dev/nodelet/internal/test/unshare"
)

// machine is a fake host in a temporary directory. It records runtime calls.
type machine struct {
	setup.Machine
	t       *testing.T
	calls   []string
	failure error
}

func newMachine(t *testing.T, root string) *machine {
	t.Helper()
	m := &machine{t: t}
	m.Machine = setup.Machine{Root: root, JournalDir: "/var/lib/nodelet", Images: m, Restart: func(context.Context) error {
		m.calls = append(m.calls, "restart")
		return m.failure
	}}
	return m
}

func (m *machine) Add(_ context.Context, name string) (string, error) {
	m.calls = append(m.calls, "add "+name)
	return "pulled", m.failure
}

func (m *machine) Remove(_ context.Context, name string) error {
	m.calls = append(m.calls, "remove "+name)
	return m.failure
}

func (m *machine) put(path, text string) {
	m.t.Helper()
	full := filepath.Join(m.Root, path)
	require.NoError(m.t, os.MkdirAll(filepath.Dir(full), 0o755))
	require.NoError(m.t, os.WriteFile(full, []byte(text), 0o600))
}

// files returns the content of all files except the journal.
func (m *machine) files() map[string]string {
	m.t.Helper()
	all := map[string]string{}
	require.NoError(m.t, filepath.WalkDir(m.Root, func(path string, d os.DirEntry, err error) error {
		if err != nil || d.IsDir() || d.Name() == "setup.json" {
			return err
		}
		text, err := os.ReadFile(path)
		all[strings.TrimPrefix(path, m.Root)] = string(text)
		return err
	}))
	return all
}

// results wraps changes in check results.
func results(changes ...preflight.Change) []preflight.Result {
	return []preflight.Result{{Name: "fine"}, {Name: "bad", Changes: changes}}
}

func writeChange(path, text string) preflight.Change {
	return preflight.Change{File: path, Edit: func(string) (string, error) { return text, nil }}
}

func appendChange(path, text string) preflight.Change {
	return preflight.Change{File: path, Restart: true, Edit: func(old string) (string, error) { return strings.TrimSuffix(old, text) + text, nil }}
}

func (m *machine) apply(plan setup.Plan, err error) error {
	m.t.Helper()
	require.NoError(m.t, err)
	return m.Apply(m.t.Context(), &plan, func(string) {})
}

func TestApplyAndUndo(t *testing.T) {
	m := newMachine(t, t.TempDir())
	m.put("/etc/containerd/config.toml", "a\nb\n")
	m.put("/proc/ip_forward", "0\n")
	before := m.files()
	wanted := results(writeChange("/etc/cni/new", "{}\n"), appendChange("/etc/containerd/config.toml", "c\n"), appendChange("/etc/containerd/config.toml", "d\n"),
		writeChange("/proc/ip_forward", "1\n"), writeChange("/proc/ip_forward", "1\n"), preflight.Change{Image: "pause"})

	plan, err := m.Plan(wanted)
	require.NoError(t, err)
	require.Equal(t, `create /etc/cni/new
    {}
change /etc/containerd/config.toml
    @@ -2 +2,3 @@
     b
    +c
    +d
change /proc/ip_forward
    @@ -1 +1 @@
    -0
    +1
restart containerd, and nodelet if it runs; containers keep running
pull the image pause, or build it locally if the registry is unreachable
`, plan.String())
	require.Equal(t, before, m.files(), "a plan changes nothing")
	require.NoError(t, m.apply(plan, nil))
	require.Equal(t, map[string]string{"/etc/cni/new": "{}\n", "/etc/containerd/config.toml": "a\nb\nc\nd\n", "/proc/ip_forward": "1\n"}, m.files())
	require.Equal(t, []string{"restart", "add pause"}, m.calls)
	info, err := os.Stat(filepath.Join(m.Root, "/etc/containerd/config.toml"))
	require.NoError(t, err)
	require.Equal(t, os.FileMode(0o600), info.Mode(), "a file keeps its mode")

	// Setup is idempotent, and a second change keeps the original content for undo.
	again, err := m.Plan(results(writeChange("/etc/cni/new", "{}\n")))
	require.NoError(t, err)
	require.True(t, again.Empty())
	require.NoError(t, m.apply(m.Plan(results(writeChange("/etc/cni/new", "{x}\n")))))

	m.calls = nil
	plan, err = m.Undo()
	require.NoError(t, err)
	require.Equal(t, `change /proc/ip_forward
    @@ -1 +1 @@
    -1
    +0
change /etc/containerd/config.toml
    @@ -2,3 +2 @@
     b
    -c
    -d
remove /etc/cni/new
restart containerd, and nodelet if it runs; containers keep running
remove the image pause
`, plan.String())
	require.NoError(t, m.apply(plan, nil))
	require.Equal(t, before, m.files())
	require.Equal(t, []string{"restart", "remove pause"}, m.calls)
	plan, err = m.Undo()
	require.NoError(t, err)
	require.True(t, plan.Empty())
	require.NoFileExists(t, filepath.Join(m.Root, "/var/lib/nodelet/setup.json"))
}

func TestUndoSkipsModifiedFiles(t *testing.T) {
	m := newMachine(t, t.TempDir())
	require.NoError(t, m.apply(m.Plan(results(writeChange("/a", "1"), writeChange("/b", "1")))))
	m.put("/a", "mine")
	plan, err := m.Undo()
	require.NoError(t, err)
	require.Equal(t, "remove /b\nnote: /a is not restored because it was modified after setup. Its original content is in /var/lib/nodelet/setup.json\n", plan.String())
	require.NoError(t, m.apply(plan, nil))
	require.Equal(t, map[string]string{"/a": "mine"}, m.files())

	// Setup warns before it overwrites the file, and undo then restores the external edit.
	plan, err = m.Plan(results(writeChange("/a", "2")))
	require.NoError(t, err)
	require.Contains(t, plan.String(), "note: /a was modified after the last setup\n")
	require.NoError(t, m.apply(plan, nil))
	require.NoError(t, m.apply(m.Undo()))
	require.Equal(t, map[string]string{"/a": "mine"}, m.files())
}

// The steps before a failure can be undone.
func TestInterrupted(t *testing.T) {
	m := newMachine(t, t.TempDir())
	m.put("/a", "0")
	m.failure = errors.New("it broke")
	require.EqualError(t, m.apply(m.Plan(results(appendChange("/a", "1"), preflight.Change{Image: "pause"}))), "it broke")
	require.Equal(t, "01", m.files()["/a"])
	m.failure = nil
	require.NoError(t, m.apply(m.Undo()))
	require.Equal(t, map[string]string{"/a": "0"}, m.files())
	require.NotContains(t, m.calls, "remove pause", "the image was never added")
}

func TestEditIsRestoredIfCRIIsGone(t *testing.T) {
	disabled, down := status.Error(codes.Unimplemented, "no CRI"), status.Error(codes.Unavailable, "no socket")
	failed := errors.New("systemctl failed")
	for name, c := range map[string]struct {
		before, restart, after error
		isRestored             bool
	}{
		"CRI is gone":            {nil, nil, disabled, true},
		"containerd stays down":  {nil, failed, down, true},
		"CRI stays disabled":     {disabled, nil, disabled, true},
		"enabling CRI breaks it": {disabled, failed, down, true},
		"CRI is back late":       {nil, nil, nil, false},
		"the agent stays down":   {nil, failed, nil, false},
		"nothing was restarted":  {disabled, failed, disabled, false},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				m := newMachine(t, t.TempDir())
				require.NoError(t, m.apply(m.Plan(results(appendChange("/config.toml", "driver\n")))))
				files := m.files()
				undo, err := m.Undo()
				require.NoError(t, err)
				loaded, restartedAt := files, time.Time{}
				m.Restart = func(context.Context) error {
					loaded, restartedAt = m.files(), time.Now()
					return c.restart
				}
				m.ProbeCRI = func(context.Context) error {
					if restartedAt.IsZero() {
						return c.before
					} else if time.Since(restartedAt) < 10*time.Second {
						return down
					}
					return c.after
				}
				err = m.apply(m.Plan(results(appendChange("/config.toml", "registry\n"), writeChange("/new", "x"))))
				if !c.isRestored {
					require.Equal(t, c.restart, err)
					require.Equal(t, "driver\nregistry\n", m.files()["/config.toml"])
					return
				}
				require.ErrorContains(t, err, "containerd serves no CRI")
				require.Equal(t, files, loaded)
				after, err := m.Undo()
				require.NoError(t, err)
				require.Equal(t, undo, after)
			})
		})
	}
}

func TestUndoMayDisableCRI(t *testing.T) {
	m := newMachine(t, t.TempDir())
	require.NoError(t, m.apply(m.Plan(results(appendChange("/config.toml", "cri\n")))))
	m.ProbeCRI = func(context.Context) error { return errors.New("no CRI") }
	require.NoError(t, m.apply(m.Undo()))
	require.Empty(t, m.files())
}

// A file that cannot be edited is reported, and the other changes are still planned.
func TestUneditableFile(t *testing.T) {
	m := newMachine(t, t.TempDir())
	bad := preflight.Change{File: "/a", Edit: func(string) (string, error) { return "", errors.New("it has version 1") }}
	plan, err := m.Plan(results(bad, writeChange("/b", "1")))
	require.NoError(t, err)
	require.Equal(t, "create /b\n    1\nnote: cannot change /a: it has version 1\n", plan.String())
	m.put("/var/lib/nodelet/setup.json", "x")
	_, err = m.Plan(nil)
	require.EqualError(t, err, "cannot parse the setup journal /var/lib/nodelet/setup.json: invalid character 'x' looking for beginning of value")
}

// A full or read-only disk is reported, and no file is lost.
func TestFullOrReadOnlyDisk(t *testing.T) {
	if !unshare.Test(t, unshare.Mounts) {
		return
	}
	root := t.TempDir()
	require.NoError(t, unix.Mount("none", root, "tmpfs", 0, "size=64k"))
	t.Cleanup(func() { require.NoError(t, unix.Unmount(root, unix.MNT_DETACH)) })
	m := newMachine(t, root)
	m.put("/etc/a", "precious")
	m.put("/var/lib/nodelet/filler", "")
	require.ErrorIs(t, os.WriteFile(filepath.Join(root, "filler"), make([]byte, 100<<10), 0o600), unix.ENOSPC)
	require.EqualError(t, m.apply(m.Plan(results(writeChange("/etc/a", "new")))), "cannot write /var/lib/nodelet/setup.json: no space left on device")
	require.Equal(t, "precious", m.files()["/etc/a"])
	require.NoError(t, os.Remove(filepath.Join(root, "filler")))

	require.NoError(t, unix.Mount("none", root, "tmpfs", unix.MS_REMOUNT|unix.MS_RDONLY, ""))
	require.EqualError(t, m.apply(m.Plan(results(writeChange("/etc/a", "new")))), "cannot write /var/lib/nodelet/setup.json: read-only file system")
	require.Equal(t, "precious", m.files()["/etc/a"])
}
