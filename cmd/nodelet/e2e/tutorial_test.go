package e2e

import (
	"context"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	v1 "github.com/google/go-containerregistry/pkg/v1"
	"github.com/stretchr/testify/require"

	"nodelet.dev/nodelet/cmd/nodelet/internal/markdown"
	"nodelet.dev/nodelet/internal/test/needs"
	"nodelet.dev/nodelet/internal/test/testenv"
)

// TestRealTutorial runs the commands of the tutorial in order, and compares their output with the page.
func TestRealTutorial(t *testing.T) {
	needs.Isolation(t)
	if !inPrivateNetns(t) {
		return
	}
	page, err := os.ReadFile(filepath.Join(repoRoot, "docs", "tutorial.md"))
	require.NoError(t, err)
	examples, err := filepath.Abs(filepath.Join(repoRoot, "testdata", "examples"))
	require.NoError(t, err)
	requireManifestsShown(t, string(page), filepath.Join(examples, "tutorial"))
	steps := tutorialSteps(t, string(page))
	forEachRuntime(t, func(t *testing.T, c *testenv.Containerd, bin string) {
		t.Helper()
		proxyExample{name: "haproxy", initialTag: "3.0", nextTag: "3.2", build: testenv.OfficialHAProxy}.importImages(t, c)
		require.NoError(t, c.Import(t.Context(), map[string]v1.Image{"docker.io/library/busybox:1.36": busybox(t, "1.36")}))
		n := &tutorialNode{node: newNode(t, bin, c.Endpoint()), examples: examples, workDir: t.TempDir(), ids: transcriptIDs{}}
		n.start()
		n.eventually("the agent responds", func() bool { return n.pods() != nil })
		for _, step := range steps {
			n.follow(step)
			n.requireLoadServed()
		}
		n.eventually("no pod is left", func() bool { pods := n.pods(); return pods != nil && len(pods) == 0 })
	})
}

// The README quotes the opening of a guide, and the tutorial. TestRealGuideExamples and TestRealTutorial run those, so its
// manifest and output are tested too.
func TestReadmeQuotesTestedSteps(t *testing.T) {
	read := func(path string) string { return editedFile(t, filepath.Join(repoRoot, path)) }
	opening, rest, _ := strings.Cut(read("README.md"), "\n## ")
	rollback, _, _ := strings.Cut(read("docs/rollbacks.md"), "\n## ")
	for _, language := range []string{"yaml", "console"} {
		require.Len(t, fencedBlocks(opening, language), 1)
		require.Equal(t, fencedBlocks(rollback, language), fencedBlocks(opening, language))
	}

	quoted := strings.Join(fencedBlocks(rest, "console"), "")
	require.NotEmpty(t, quoted)
	for _, block := range fencedBlocks(read("docs/tutorial.md"), "console") {
		quoted = strings.TrimPrefix(quoted, block)
	}
	require.Empty(t, quoted, "the README may quote only whole blocks of the tutorial, in their order")
}

func fencedBlocks(page, language string) []string {
	var blocks []string
	for _, b := range markdown.Terminal.Blocks(page) {
		if b.Marker == language {
			blocks = append(blocks, b.Text+"\n")
		}
	}
	return blocks
}

func requireManifestsShown(t *testing.T, page, dir string) {
	t.Helper()
	files, err := os.ReadDir(dir)
	require.NoError(t, err)
	require.Len(t, fencedBlocks(page, "yaml"), len(files))
	for _, file := range files {
		text, err := os.ReadFile(filepath.Join(dir, file.Name()))
		require.NoError(t, err)
		_, rest, _ := strings.Cut(page, "["+file.Name()+"]")
		shown := fencedBlocks(rest, "yaml")
		require.NotEmpty(t, shown, "no manifest follows a link to %s", file.Name())
		require.Equal(t, string(text), shown[0], file.Name())
	}
}

type tutorialStep struct{ command, output string }

func tutorialSteps(t *testing.T, page string) []tutorialStep {
	t.Helper()
	require.Empty(t, fencedBlocks(page, "sh"), "only console blocks are run")
	var steps []tutorialStep
	for line := range strings.Lines(strings.Join(fencedBlocks(page, "console"), "")) {
		if command, ok := strings.CutPrefix(line, "$ "); ok {
			steps = append(steps, tutorialStep{command: strings.TrimSpace(command)})
			continue
		}
		require.NotEmpty(t, steps, "output without a command: %s", line)
		steps[len(steps)-1].output += line
	}
	require.NotEmpty(t, steps)
	return steps
}

// tutorialNode stands in for the reader's machine.
type tutorialNode struct {
	*node

	examples, workDir string
	ids               transcriptIDs
	// functions are shell definitions that precede each command. They can replace curl.
	functions string
}

// follow runs one step. Queries are repeated until they match, because the test does not pause as a reader does.
func (n *tutorialNode) follow(step tutorialStep) {
	n.t.Helper()
	if dir, ok := strings.CutPrefix(step.command, "cd "); ok {
		n.workDir = filepath.Join(n.workDir, dir)
		return
	}
	wantCode := 0
	if strings.Contains("\n"+step.output, "\nnodelet: ") {
		wantCode = exitFailure
	}
	query := regexp.MustCompile(`^(sudo nodelet (status|sidecarsets|exec|claims)|curl)\b`).MatchString(step.command)
	var (
		out     string
		code    int
		matched bool
	)
	testenv.Poll(waitTimeout, 500*time.Millisecond, func() bool {
		out, code = n.runLine(step.command)
		matched = code == wantCode && n.ids.match(step.output, withCanaryLast(out))
		return matched || !query
	})
	n.t.Logf("$ %s\n%s", step.command, out)
	require.True(n.t, matched, "%s exited with %d and the output above; the page shows:\n%s", step.command, code, step.output)
}

// waitsOnTerminal matches the commands whose output in a pipe is not the output that the reader sees.
var waitsOnTerminal = regexp.MustCompile(`^sudo nodelet (apply|rollout undo) [^|<]*--wait$`)

// runLine runs a command line in a shell, with the node's directories in place of the installed ones.
func (n *tutorialNode) runLine(line string) (string, int) {
	n.t.Helper()
	prelude := `set -o pipefail; sudo() { "$@"; }; curl() { busybox wget -qO- "$@"; }
		nodelet() { NODELET_RUN_DIR=$RUN_DIR "$BIN" "$@"; }; `
	if waitsOnTerminal.MatchString(line) {
		prelude += `nodelet() { NODELET_RUN_DIR=$RUN_DIR NO_COLOR=1 script -qec "stty cols 140; exec $BIN $*" /dev/null; }; `
	}
	line = strings.NewReplacer(
		"/usr/share/doc/nodelet/examples", `"$EXAMPLES"`, "/etc/nodelet/manifests", n.manifests, "192.0.2.7", "192.0.2.1",
	).Replace(line)
	ctx, cancel := context.WithTimeout(n.t.Context(), waitTimeout)
	defer cancel()
	cmd := exec.CommandContext(ctx, "bash", "-c", prelude+n.functions+line)
	cmd.Dir, cmd.Env, cmd.WaitDelay = n.workDir, n.command().Env, time.Minute
	cmd.Env = append(cmd.Env, "BIN="+n.bin, "RUN_DIR="+filepath.Join(n.dir, "run"), "EXAMPLES="+n.examples,
		"NODELET_CONFIG="+n.config(), "NODELET_STATIC_POD_PATH="+n.manifests, "NODELET_ROOT_DIR="+filepath.Join(n.dir, "root"),
		"NODELET_RUNTIME_ENDPOINT="+n.endpoint)
	out, err := cmd.CombinedOutput()
	require.NotNil(n.t, cmd.ProcessState, "%s: %v", line, err)
	return string(out), cmd.ProcessState.ExitCode()
}

// requireLoadServed waits for one more request of the client, if it is installed. A stuck client also reports "0 failed".
func (n *tutorialNode) requireLoadServed() {
	n.t.Helper()
	if _, err := os.Stat(filepath.Join(n.manifests, "load.yaml")); err != nil {
		return
	}
	before := n.output("logs", "load", "--tail", "1")
	n.eventually("the client completes a request", func() bool { return n.output("logs", "load", "--tail", "1") != before })
	require.NotContains(n.t, n.output("logs", "load"), " 1 failed")
}

// withCanaryLast exchanges the states of the two pods if web-0 was rolled back. A rollout may begin with either.
func withCanaryLast(out string) string {
	out = strings.ReplaceAll(out, "of pod web-0 exited", "of pod web-1 exited")
	return regexp.MustCompile(`(default/web-0)( +RolledBack.*\n)(default/web-1)(.*\n)`).ReplaceAllString(out, "$1$4$3$2")
}

// transcriptIDs maps the addresses, UIDs and revisions on a page to those of this run.
type transcriptIDs map[string]string

// match reports whether output is what the page shows, apart from column widths, ages and request counts. A line "..."
// matches any lines, and a trailing "..." the rest of its line. An ID may differ from the page, but must have
// the same value wherever the page repeats it.
func (ids transcriptIDs) match(shown, output string) bool {
	id := regexp.MustCompile(`\d+(?:\.\d+){3}|[0-9a-f-]{36}|proxy-[0-9a-z]{6,}`)
	shown = maskTranscript(shown)
	literals := id.Split(shown, -1)
	for i, literal := range literals {
		literals[i] = strings.NewReplacer(` \.\.\.`+"\n", ` .*\n`, `\.\.\.`+"\n", `(?:.*\n)*`).Replace(regexp.QuoteMeta(literal))
	}
	values := regexp.MustCompile("^" + strings.Join(literals, "("+id.String()+")") + "$").FindStringSubmatch(maskTranscript(output))
	if values == nil {
		return false
	}
	found := maps.Clone(ids)
	for i, name := range id.FindAllString(shown, -1) {
		if known, ok := found[name]; ok && known != values[i+1] {
			return false
		}
		found[name] = values[i+1]
	}
	maps.Copy(ids, found)
	return true
}

func maskTranscript(text string) string {
	var lines strings.Builder
	for line := range strings.Lines(text) {
		fmt.Fprintln(&lines, strings.Join(strings.Fields(line), " "))
	}
	text = regexp.MustCompile(`\b(\d+[hms])+\b`).ReplaceAllString(lines.String(), "<age>")
	text = regexp.MustCompile(`failed release \d+`).ReplaceAllString(text, "failed release <number>") // several guides share a node
	text = regexp.MustCompile(`-\d{8}-\d{6}\b`).ReplaceAllString(text, "-<time>")                     // in the name of a claim's copy
	return regexp.MustCompile(`\b[1-9]\d* requests`).ReplaceAllString(text, "<count> requests")
}

func TestTutorialOutputComparison(t *testing.T) {
	const shown = "address  10.0.0.2\n...\nworker  0  5s\n40 requests, 0 failed\n"
	ids := transcriptIDs{}
	const output = "address 10.9.9.9\nomitted\nworker 0 2m3s \n7 requests, 0 failed\n"
	require.True(t, ids.match(shown, output))
	for from, to := range map[string]string{
		"10.9.9.9": "10.9.9.8", "worker 0": "worker 1", "0 failed": "10 failed", "7 requests": "0 requests", "failed\n": "failed\nmore\n",
	} {
		require.False(t, ids.match(shown, strings.Replace(output, from, to, 1)), to)
	}
	require.Equal(t, "default/web-0 Old\ndefault/web-1 RolledBack\n", withCanaryLast("default/web-0 RolledBack\ndefault/web-1 Old\n"))
}
