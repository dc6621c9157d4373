package podlogs

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/node/volumes"
	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/runtime/convert"
)

func TestTerminationMessages(t *testing.T) {
	dir := t.TempDir()
	p := &corev1.Pod{Namespace: "shop", Name: "a", UID: "u"}
	files := volumes.New(volumes.Options{Root: dir})
	l := New(dir, files)
	c := pod.Container{Name: "main", Attempt: 3, ExitCode: 1, StartedAt: time.Now(), LogTells: true}
	file, log := files.TerminationMessagePath(p.UID, "main", 3), l.Path(p, c)
	for _, path := range []string{file, log} {
		require.NoError(t, os.MkdirAll(filepath.Dir(path), 0o700))
	}
	require.Equal(t, filepath.Join(convert.LogDir(dir, p), "main", "3.log"), log)
	logged := func(lines ...string) {
		var b strings.Builder
		for _, line := range lines {
			fmt.Fprintf(&b, "2026-01-02T03:04:05.5Z stderr F %s\n", line)
		}
		require.NoError(t, os.WriteFile(log, []byte(b.String()), 0o600))
	}
	with := func(change func(*pod.Container)) pod.Container {
		other := c
		change(&other)
		return other
	}
	require.Equal(t, fmt.Sprintf("cannot read the termination message from the log: cannot read the log %s: file does not exist", log), l.TerminationMessage(p, c))
	require.Empty(t, l.TerminationMessage(p, with(func(c *pod.Container) { c.StartedAt = time.Time{} })), "it never ran, and has no log")

	logged("one", "two")
	require.Equal(t, "one\ntwo\n", l.TerminationMessage(p, c), "without a file")
	require.NoError(t, os.WriteFile(file, nil, 0o600))
	require.Equal(t, "one\ntwo\n", l.TerminationMessage(p, c), "with an empty file")
	require.Empty(t, l.TerminationMessage(p, with(func(c *pod.Container) { c.ExitCode = 0 })))
	require.Empty(t, l.TerminationMessage(p, with(func(c *pod.Container) { c.LogTells = false })))

	require.NoError(t, os.WriteFile(file, []byte("so long"), 0o600))
	require.Equal(t, "so long", l.TerminationMessage(p, c), "the file takes precedence over the log")
	require.NoError(t, os.Remove(file))

	var many []string
	for n := range 100 {
		many = append(many, fmt.Sprintf("%03d", n))
	}
	logged(many...)
	require.Equal(t, strings.Join(many[20:], "\n")+"\n", l.TerminationMessage(p, c), "80 lines")
	logged(strings.Repeat("ü", 2000))
	require.Equal(t, strings.Repeat("ü", 1023)+"\n", l.TerminationMessage(p, c), "truncated to 2048 bytes at a rune boundary")

	require.NoError(t, os.Mkdir(file, 0o700))
	require.Contains(t, l.TerminationMessage(p, c), "cannot read the termination message: ", "a read error must not fall back to the log")
}
