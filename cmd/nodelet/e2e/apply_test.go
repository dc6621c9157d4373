package e2e

import (
	"bufio"
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"golang.org/x/sync/errgroup"
	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/apis/objects"
	"nodelet.dev/nodelet/internal/source"
	"nodelet.dev/nodelet/internal/source/manifests"
	"nodelet.dev/nodelet/internal/test/controlplane"
	"nodelet.dev/nodelet/internal/test/needs"
	"nodelet.dev/nodelet/internal/test/unshare"
)

// shellIn returns a shell command in dir, where nodelet uses the manifest directory m.
func shellIn(t *testing.T, dir, line string) *exec.Cmd {
	t.Helper()
	path := pathWithBinary(t)
	ctx, cancel := context.WithTimeout(t.Context(), waitTimeout)
	t.Cleanup(cancel)
	cmd := exec.CommandContext(ctx, "sh", "-c", line)
	cmd.Dir = dir
	cmd.Env = append(os.Environ(), "NODELET_STATIC_POD_PATH="+dir+"/m", "NODELET_RUN_DIR="+dir+"/run", "NODELET_ROOT_DIR="+dir+"/root")
	cmd.Env = append(cmd.Env, "PATH="+path)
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

func installedIn(t *testing.T, dir string) (objects []objects.Object) {
	t.Helper()
	files, err := source.ReadDir(filepath.Join(dir, "m"))
	require.NoError(t, err)
	for _, f := range files {
		require.Empty(t, f.Errors())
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
			require.Positive(t, cmd.ProcessState.ExitCode(), "the command had to be killed")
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
	require.Contains(t, string(out), "/b.yaml: the server returned 404")
	require.NoError(t, shellIn(t, dir, "nodelet apply -f '"+server.URL+"/a.yaml?v=1,2' && cmp a.yaml m/a.yaml").Run())
}

// TestRealApplyMatchesKubectl gives kubectl and nodelet the same command lines, and compares exit codes, output and the
// resulting ConfigMaps.
func TestRealApplyMatchesKubectl(t *testing.T) {
	needs.Isolation(t)
	tools := controlplane.FindForTest(t, repoRoot)
	if !inPrivateNetns(t) {
		return
	}
	plane := controlplane.ForTest(t, controlplane.Options{Tools: tools, Dir: t.TempDir(), Address: "192.0.2.1"})
	dir := dirWithFiles(t, map[string]string{
		"a.yaml": configMapText("a", "1"), "b.yaml": configMapText("b", "1"), "both.yaml": configMapText("a", "2") + configMapText("b", "1"),
		"dir/app.yml": configMapText("top", "1"), "dir/sub/app.yml": configMapText("sub", "1"), "dir/empty.yaml": "", "dir/notes.txt": "x",
		"dir/list.json": `{"apiVersion":"v1","kind":"List","items":[{"apiVersion":"v1","kind":"ConfigMap","metadata":{"name":"j"}},
			{"apiVersion":"v1","kind":"ConfigMap","metadata":{"name":"k"},"data":{"on":"no","text":" a\n\tb\n"}}]}`,
		"ns.yaml": "apiVersion: v1\nkind: Namespace\nmetadata: {name: shop}\n", "own.yaml": configMapText("own, namespace: shop", "1"),
		"typo.yaml": configMapText("typo", "1") + "dta: {}\n", "fixed.yaml": configMapText("fixed", "old") + "immutable: true\n",
		"k/kustomization.yaml": "namespace: shop\nresources: [web.yaml]\nconfigMapGenerator: [{name: env, literals: [A=1]}]\n",
		"k/web.yaml": `apiVersion: apps/v1
kind: Deployment
metadata: {name: web}
spec: {selector: {matchLabels: {app: web}}, template: {metadata: {labels: {app: web}}, spec: {containers: [{name: main, image: app}]}}}
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata: {name: deny}
spec: {podSelector: {}}
`,
	})
	kubectl := fmt.Sprintf("%s/kubectl --kubeconfig %s --cache-dir %s", tools, plane.Admin(), t.TempDir())
	run := func(program, line string) (string, int) {
		cmd := shellIn(t, dir, strings.NewReplacer("CMD", program, "kubectl", kubectl).Replace(line))
		cmd.Stderr = t.Output()
		out, _ := cmd.Output()
		return string(out), cmd.ProcessState.ExitCode()
	}
	// kubectl adds the API group and quotes deleted names; nodelet adds the namespace.
	result := regexp.MustCompile(`(?m)^(?:shop/)?(\w+)[\w.]*(?:/| ")([\w-]+)"? (\w+).*?(dry run\))?$`)
	for line := range strings.Lines(`CMD apply -f a.yaml --dry-run=client
CMD apply -f a.yaml --dry-run=server
CMD diff -f a.yaml
CMD apply -f a.yaml -f b.yaml
CMD apply -f a.yaml,b.yaml --dry-run=none
CMD apply -f '?.yaml'
CMD diff -f a.yaml -f b.yaml
CMD diff -f both.yaml
CMD diff -f missing.yaml
CMD apply -f - < both.yaml
CMD apply -f a.yaml -f b.yaml
CMD apply -f a.yaml both.yaml
CMD apply -f typo.yaml
CMD apply -f - < /dev/null
CMD delete -f b.yaml cm/a
CMD delete cm a cm/b
CMD delete cm
CMD delete cm none
CMD delete cm a b --dry-run=client
CMD delete cm,secret a none --ignore-not-found
CMD delete configmaps/b
CMD apply -f ns.yaml
CMD apply -f ns.yaml -n other
CMD apply -f own.yaml -n default
CMD apply -f own.yaml -f a.yaml -n shop
CMD apply -f dir
CMD apply -R -f dir -n shop
CMD diff -R -f dir -n shop
CMD delete ConfigMap j
CMD delete -R -f dir -n shop
CMD apply -f fixed.yaml
sed s/old/new/ fixed.yaml | CMD apply -f -
kubectl kustomize k | CMD apply -f -
kubectl kustomize k | CMD diff -f -
CMD delete deployments.apps web -n shop
CMD delete netpol deny -n shop
kubectl kustomize k | CMD apply -f -
kubectl kustomize k | CMD delete -f -`) {
		want, wantCode := run(kubectl, line)
		got, code := run("nodelet", line)
		if !strings.Contains(line, "CMD diff") {
			code = min(code, 1) // nodelet has its own code for usage errors
			assert.Equal(t, result.ReplaceAllString(want, "$1/$2 $3 $4"), result.ReplaceAllString(got, "$1/$2 $3 $4"), line)
		}
		assert.Equal(t, wantCode, code, line)

		var list corev1.ConfigMapList
		text, _ := run("", "kubectl get cm -A -o json --field-selector metadata.namespace!=kube-system,metadata.name!=kube-root-ca.crt")
		require.NoError(t, json.Unmarshal([]byte(text), &list))
		var inCluster, onNode []string
		for _, c := range list.Items {
			inCluster = append(inCluster, fmt.Sprintln(c.Namespace, c.Name, c.Data))
		}
		for _, o := range installedIn(t, dir) {
			if c, ok := o.(*corev1.ConfigMap); ok {
				onNode = append(onNode, fmt.Sprintln(c.Namespace, c.Name, c.Data))
			}
		}
		require.ElementsMatch(t, inCluster, onNode, line)
	}
}

// TestRealApplyOnFullDisk: the first of two files fits and the second does not. Deleting a file needs no space.
func TestRealApplyOnFullDisk(t *testing.T) {
	needs.Isolation(t)
	dir := dirWithFiles(t, map[string]string{
		"a.yaml": configMapText("a", "1"), "new/a.yaml": configMapText("a", "2"), "new/b.yaml": configMapText("b", strings.Repeat("x", 1<<19)),
	})
	cmd := shellIn(t, dir, `mkdir m && mount -t tmpfs -o size=256k tmpfs m && nodelet apply -f a.yaml &&
		! nodelet apply -f new && cmp a.yaml m/a.yaml && test "$(ls -A m)" = a.yaml &&
		! cp new/b.yaml m/.filler && nodelet delete -f a.yaml`)
	unshare.Command(cmd, unshare.Mounts)
	out, err := cmd.CombinedOutput()
	require.NoError(t, err, "%s", out)
	require.Contains(t, string(out), "nothing was changed: cannot write "+dir+"/m/b.yaml: no space left on device")
}

// sshd closes all streams of its command when the connection breaks.
func TestApplyRefusesAFragmentAfterAHangUp(t *testing.T) {
	dir := t.TempDir()
	reader, stderr, err := os.Pipe()
	require.NoError(t, err)
	require.NoError(t, reader.Close())
	defer func() { _ = stderr.Close() }()
	apply := exec.CommandContext(t.Context(), binary(t), "apply", "--name", "shop", "-f", "-", "--static-pod-path", dir)
	apply.Stdin, apply.Stderr = strings.NewReader("{apiVersion: v1, kind: ConfigMap, metadata: {name: first}}\n"), stderr
	stdout, err := apply.Output()
	require.Error(t, err)
	require.Regexp(t, "^nodelet: nothing was changed: .*it may be incomplete", string(stdout))
	require.NoFileExists(t, filepath.Join(dir, "shop.app.yaml"))
}
