package e2e

import (
	"archive/zip"
	"bytes"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"testing/fstest"
	"time"

	"github.com/stretchr/testify/require"

	"nodelet.dev/nodelet/internal/test/needs"
	"nodelet.dev/nodelet/runtime/fakecri"
)

// newerKubernetes is later than every real version of Kubernetes' libraries, and needs a Go that does not exist.
const newerKubernetes = "v0.99.0"

// publishNewerKubernetes returns the directory of a module proxy that has only newerKubernetes, of the libraries that the
// miniature agent imports.
func publishNewerKubernetes(t *testing.T) string {
	t.Helper()
	proxy := fstest.MapFS{}
	for module, packages := range map[string][]string{"k8s.io/api": {"core/v1"}, "k8s.io/apimachinery": {"pkg/apis/meta/v1", "pkg/types"}} {
		goMod := &fstest.MapFile{Data: []byte("module " + module + "\ngo 1.99.0\n")}
		files := map[string][]byte{"go.mod": goMod.Data}
		for _, name := range packages {
			files[name+"/doc.go"] = []byte("package " + filepath.Base(name) + "\n")
		}
		var archive bytes.Buffer
		w := zip.NewWriter(&archive)
		for name, data := range files {
			file, err := w.Create(module + "@" + newerKubernetes + "/" + name)
			require.NoError(t, err)
			_, err = file.Write(data)
			require.NoError(t, err)
		}
		require.NoError(t, w.Close())
		at := module + "/@v/"
		proxy[at+"list"] = &fstest.MapFile{Data: []byte(newerKubernetes + "\n")}
		proxy[at+newerKubernetes+".info"] = &fstest.MapFile{Data: []byte(`{"Version":"` + newerKubernetes + `"}`)}
		proxy[at+newerKubernetes+".mod"] = goMod
		proxy[at+newerKubernetes+".zip"] = &fstest.MapFile{Data: archive.Bytes()}
	}
	dir := t.TempDir()
	require.NoError(t, os.CopyFS(dir, proxy))
	return dir
}

// TestRealEmbeddingGuide builds the guide's agent while newer Kubernetes libraries are published, and runs the guide's pod with it
// on the fake runtime. All other modules come from the local module cache, which the test only reads.
func TestRealEmbeddingGuide(t *testing.T) {
	needs.Isolation(t)
	t.Parallel()
	page := editedFile(t, "../../../docs/embedding.md")
	scripts, manifests := fencedBlocks(page, "sh"), fencedBlocks(page, "yaml")
	require.Len(t, scripts, 2)
	require.Len(t, manifests, 1)

	dir := t.TempDir()
	commitWorkingTree(t, filepath.Join(dir, "repository"))
	env := []string{
		"REPOSITORY=" + filepath.Join(dir, "repository"), "GIT_CONFIG_GLOBAL=/dev/null",
		"GOPROXY=file://" + publishNewerKubernetes(t) + ",file://" + shellOutput(t, repoRoot, "go env GOMODCACHE") + "/cache/download",
		"GONOPROXY=none", "GOSUMDB=off", "GOTOOLCHAIN=local", "GOMODCACHE=" + filepath.Join(dir, "modules"),
		"GOFLAGS=-modcacherw " + shellOutput(t, repoRoot, "go env GOFLAGS"), // the same flags reuse the compiled libraries
	}
	require.Equal(t, newerKubernetes, shellOutput(t, dir, "go list -m -f '{{.Version}}' k8s.io/api@latest", env...))
	shellOutput(t, dir, scripts[0], env...)
	dir = filepath.Join(dir, "myagent")
	const versions = "go list -m k8s.io/api k8s.io/apimachinery k8s.io/kubernetes"
	require.Equal(t, shellOutput(t, repoRoot, versions), shellOutput(t, dir, versions, env...))

	require.NoError(t, os.CopyFS(dir, fstest.MapFS{"pods/hello.yaml": {Data: []byte(manifests[0])}}))
	fake := fakecri.New(fakecri.Options{PullAny: true, LogFiles: true})
	defer fake.Close()
	const socket = "/run/myagent.sock" // short enough for a socket, in the private /run of isolate.sh
	require.NoError(t, fake.Listen(socket))
	agent := exec.Command("sh", "-c", strings.Replace(strings.TrimSpace(scripts[1]), "sudo", "exec", 1)+" -endpoint "+socket)
	agent.Dir, agent.Stderr = dir, t.Output()
	require.NoError(t, agent.Start())
	defer func() { _, _ = agent.Process.Kill(), agent.Wait() }()
	require.Eventually(t, func() bool {
		return exec.Command("grep", "-rq", "stdout F hello", filepath.Join(dir, "state", "logs")).Run() == nil
	}, waitTimeout, 100*time.Millisecond)
}
