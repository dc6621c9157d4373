package deploy

import (
	"crypto/sha256"
	"encoding/json"
	"flag"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"nodelet.dev/nodelet/internal/test/controlplane"
	"nodelet.dev/nodelet/internal/test/needs"
)

// apiVerdictsFile has the real API server's verdict on each of apiRows. make record-apiserver writes it.
const apiVerdictsFile = "testdata/apiserver.tsv"

// apiRow is an object, or an edit of an object, on which nodelet apply and kubectl apply should agree.
type apiRow struct {
	name string
	// versions are the object and, for an edit, its next version. The last is judged. NAME stands for a unique name.
	versions []string
	// difference is why nodelet's verdict is not the API server's.
	difference string
	// isInstalled means that only an earlier nodelet accepted the version before the edit.
	isInstalled bool
}

func (r apiRow) installed() apiRow {
	r.isInstalled = true
	return r
}

func (r apiRow) differs(reason string) apiRow {
	r.difference = reason
	return r
}

// key identifies a row in apiVerdictsFile. It includes a digest, so that an edited row must be recorded again.
func (r apiRow) key() string {
	return fmt.Sprintf("%s\t%.4x", r.name, sha256.Sum256([]byte(strings.Join(r.versions, "\n"))))
}

// objectName is the row's value for NAME.
func (r apiRow) objectName() string { return fmt.Sprintf("n%.4x", sha256.Sum256([]byte(r.name))) }

// manifest returns one version. Without the document marker, kubectl would expect JSON.
func (r apiRow) manifest(version int) string {
	return "---\n" + strings.ReplaceAll(r.versions[version], "NAME", r.objectName())
}

// recordedAPIVerdicts returns the verdicts by apiRow.key.
func recordedAPIVerdicts(t *testing.T) map[string]string {
	t.Helper()
	text, err := os.ReadFile(apiVerdictsFile)
	require.NoError(t, err)
	verdicts := map[string]string{}
	for line := range strings.Lines(string(text)) {
		columns := strings.Split(strings.TrimSpace(line), "\t")
		if !strings.HasPrefix(line, "#") {
			verdicts[columns[0]+"\t"+columns[1]] = columns[2]
		}
	}
	return verdicts
}

func TestApplyAgreesWithAPIServer(t *testing.T) {
	rows, recorded := apiRows(), recordedAPIVerdicts(t)
	require.Len(t, recorded, len(rows), "give each row its own name, and run make record-apiserver")
	for _, row := range rows {
		t.Run(row.name, func(t *testing.T) {
			want, isRecorded := recorded[row.key()]
			require.True(t, isRecorded, "run make record-apiserver")
			dir, got := t.TempDir(), "accepted"
			var err error
			for i := range row.versions {
				require.NoError(t, err, "the version before the edit")
				if i == 0 && row.isInstalled {
					require.NoError(t, os.Mkdir(filepath.Join(dir, "manifests"), 0o700))
					require.NoError(t, os.WriteFile(filepath.Join(dir, "manifests", "row.app.yaml"), []byte(row.manifest(i)), 0o600))
					continue
				}
				cmd := applyCommand()
				cmd.SetIn(strings.NewReader(row.manifest(i)))
				cmd.SetOut(io.Discard)
				cmd.SetErr(io.Discard)
				cmd.SetArgs([]string{"--name", "row", "-f", "-", "--static-pod-path", filepath.Join(dir, "manifests"), "--run-dir", dir})
				if err = cmd.ExecuteContext(t.Context()); err != nil {
					got = "refused"
				}
			}
			if row.difference == "" && got != want {
				t.Errorf("the API server has %s it, and nodelet has %s it: %v", want, got, err)
			} else if row.difference != "" && got == want {
				t.Errorf("both have %s it; remove the difference %q", got, row.difference)
			}
		})
	}
}

// TestRealAPIServerVerdicts checks apiVerdictsFile against kube-apiserver, or with -rewrite records it.
func TestRealAPIServerVerdicts(t *testing.T) {
	needs.Isolation(t)
	plane := controlplane.ForTest(t, controlplane.Options{
		Tools: controlplane.FindForTest(t, "../../../../.."), Dir: t.TempDir(), Address: "127.0.0.1",
		Controllers: "serviceaccount-controller", // other controllers would change the objects between two versions
	})
	cacheDir := "--cache-dir=" + t.TempDir()
	require.Eventually(t, func() bool { // admission refuses pods until then
		return plane.Kubectl(t.Context(), cacheDir, "get", "serviceaccount", "default").Run() == nil
	}, 3*time.Minute, 200*time.Millisecond)

	raw, err := plane.Kubectl(t.Context(), "get", "--raw", "/version").Output()
	require.NoError(t, err)
	var version struct {
		GitVersion string `json:"gitVersion"`
	}
	require.NoError(t, json.Unmarshal(raw, &version))

	rows := apiRows()
	edits := slices.DeleteFunc(slices.Clone(rows), func(r apiRow) bool { return len(r.versions) == 1 })
	require.Empty(t, kubectlApply(t, plane, cacheDir, edits, func(r apiRow) string { return r.manifest(0) }), "the versions before the edits")
	refusals := kubectlApply(t, plane, cacheDir, rows, func(r apiRow) string { return r.manifest(len(r.versions) - 1) })

	file := fmt.Appendf(nil, "# The verdicts of kubectl apply with kube-apiserver %s. Written by make record-apiserver.\n"+
		"# row\tdigest of its manifests\tverdict\terror\n", version.GitVersion)
	verdicts := map[string]string{}
	for _, row := range rows {
		if message, refused := refusals[row.name]; refused {
			verdicts[row.key()], file = "refused", fmt.Appendf(file, "%s\trefused\t%.200s\n", row.key(), message)
		} else {
			verdicts[row.key()], file = "accepted", fmt.Appendf(file, "%s\taccepted\n", row.key())
		}
	}
	if *rewrite {
		require.NoError(t, os.WriteFile(apiVerdictsFile, file, 0o644))
	}
	require.Equal(t, recordedAPIVerdicts(t), verdicts)
}

// kubectlApply applies a manifest of each row, and returns the errors by row. It runs one command, because starting kubectl takes
// far longer than applying an object.
func kubectlApply(t *testing.T, plane *controlplane.ControlPlane, cacheDir string, rows []apiRow, manifest func(apiRow) string) map[string]string {
	t.Helper()
	dir := t.TempDir()
	for _, row := range rows {
		require.NoError(t, os.WriteFile(filepath.Join(dir, row.objectName()+".yaml"), []byte(manifest(row)), 0o600))
	}
	var stderr strings.Builder
	cmd := plane.Kubectl(t.Context(), cacheDir, "apply", "-f", ".", "-o", "name")
	cmd.Dir, cmd.Stderr = dir, &stderr
	applied, _ := cmd.Output() // it continues after an error, and prints the names of the accepted objects
	refusals, uid := map[string]string{}, regexp.MustCompile(`[0-9a-f]{8}-[0-9a-f-]{27}`)
	for _, row := range rows {
		if !strings.Contains(string(applied), "/"+row.objectName()) {
			found := regexp.MustCompile(`.*` + row.objectName() + `\.yaml"?: (.*)`).FindStringSubmatch(stderr.String())
			require.NotNil(t, found, "kubectl has neither accepted nor refused %q: %s", row.name, &stderr)
			refusals[row.name] = uid.ReplaceAllString(found[1], "UID") // so that each recording is the same
		}
	}
	return refusals
}

var rewrite = flag.Bool("rewrite", false, "record the verdicts of the real API server")
