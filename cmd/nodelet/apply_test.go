package main

import (
	"bufio"
	"context"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"
	"golang.org/x/sync/errgroup"

	"nodelet.dev/nodelet/internal/manifests"
	"nodelet.dev/nodelet/internal/source"
)

// shellIn returns a shell command in dir, where nodelet uses the manifest directory m.
func shellIn(t *testing.T, dir, line string) *exec.Cmd {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	t.Cleanup(cancel)
	cmd := exec.CommandContext(ctx, "sh", "-c", line)
	cmd.Dir = dir
	cmd.Env = append(os.Environ(), "NODELET_STATIC_POD_PATH="+dir+"/m", "NODELET_RUN_DIR="+dir+"/run", "NODELET_ROOT_DIR="+dir+"/root")
	return cmd
}

func configMapText(name, value string) string {
	return fmt.Sprintf("---\napiVersion: v1\nkind: ConfigMap\nmetadata: {name: %s}\ndata: {key: %q}\n", name, value)
}

func dirWithFiles(t *testing.T, files map[string]string) string {
	t.Helper()
	dir := t.TempDir()
	for name, text := range files {
		require.NoError(t, os.MkdirAll(filepath.Dir(filepath.Join(dir, name)), 0o700))
		require.NoError(t, os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600))
	}
	return dir
}

func installedIn(t *testing.T, dir string) (objects []source.Object) {
	t.Helper()
	files, err := source.ReadDir(filepath.Join(dir, "m"))
	require.NoError(t, err)
	for _, f := range files {
		require.Empty(t, f.Broken())
		objects = append(objects, f.Objects...)
	}
	return objects
}

func TestApplyConcurrently(t *testing.T) {
	dir := t.TempDir()
	var all errgroup.Group
	for i := range 20 {
		cmd := shellIn(t, dir, "nodelet apply -f -")
		cmd.Stdin = strings.NewReader(configMapText(fmt.Sprint("c", i), ""))
		all.Go(cmd.Run)
	}
	require.NoError(t, all.Wait())
	require.Len(t, installedIn(t, dir), 20)
}

func TestApplyEndsOnSIGTERM(t *testing.T) {
	stalled := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) { <-r.Context().Done() }))
	t.Cleanup(stalled.Close)
	for name, args := range map[string]string{
		"open stdin": "apply -f in -f -", "pipe without a writer": "diff -f in -f fifo", "stalled server": "apply -f in -f " + stalled.URL,
		"apply waits for the lock": "apply -f in/a.yaml", "delete waits for the lock": "delete cm old",
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			dir := dirWithFiles(t, map[string]string{"in/a.yaml": configMapText("a", ""), "in/empty.yaml": "", "m/old.yaml": configMapText("old", "")})
			require.NoError(t, syscall.Mkfifo(filepath.Join(dir, "fifo"), 0o600))
			unlock, err := manifests.Lock(t.Context(), filepath.Join(dir, "m"), func() {})
			require.NoError(t, err)
			defer unlock()
			cmd := shellIn(t, dir, "exec nodelet "+args)
			_, err = cmd.StdinPipe()
			require.NoError(t, err)
			stderr, err := cmd.StderrPipe()
			require.NoError(t, err)
			require.NoError(t, cmd.Start())
			line, err := bufio.NewReader(stderr).ReadString('\n') // by now the command handles signals
			require.NoError(t, err)
			require.Equal(t, strings.Contains(name, "lock"), strings.HasPrefix(line, "Waiting"), line)
			require.NoError(t, cmd.Process.Signal(syscall.SIGTERM))
			require.Error(t, cmd.Wait())
			require.Positive(t, cmd.ProcessState.ExitCode(), "it had to be killed")
			require.Len(t, installedIn(t, dir), 1)
		})
	}
}

func TestApplyFromURL(t *testing.T) {
	dir := dirWithFiles(t, map[string]string{"a.yaml": configMapText("a", "")})
	server := httptest.NewServer(http.FileServer(http.Dir(dir)))
	defer server.Close()
	out, err := shellIn(t, dir, "nodelet apply -f '"+server.URL+"/b.yaml?token=secret'").CombinedOutput()
	require.Error(t, err)
	require.Contains(t, string(out), "/b.yaml: the server answers 404")
	require.NoError(t, shellIn(t, dir, "nodelet apply -f '"+server.URL+"/a.yaml?v=1,2' && cmp a.yaml m/a.yaml").Run())
}

func TestApplyLimitsInput(t *testing.T) {
	for size, allowed := range map[int]int{0: inputFilesMax, 1 << 20: inputBytesMax >> 20} {
		r, data := inputReader{seen: map[string]bool{}}, make([]byte, size)
		read := func() ([]byte, error) { return data, nil }
		for i := range allowed {
			require.NoError(t, r.addFile(fmt.Sprint("f", i), read))
		}
		require.ErrorContains(t, r.addFile("last", read), "at most 1000 files and 32 MiB")
	}
}
