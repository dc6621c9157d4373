package main

import (
	"bytes"
	"errors"
	"io"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"unicode/utf8"

	"github.com/spf13/cobra"
	"github.com/stretchr/testify/require"

	"nodelet.dev/nodelet/cmd/nodelet/internal/manual"
	"nodelet.dev/nodelet/cmd/nodelet/internal/markdown"
	"nodelet.dev/nodelet/cmd/nodelet/internal/wrap"
	"nodelet.dev/nodelet/internal/apis/config"
	"nodelet.dev/nodelet/internal/source/manifests"
	"nodelet.dev/nodelet/internal/telemetry/logging"
	"nodelet.dev/nodelet/internal/test/clitest"
)

// visibleCommands returns all commands that are not hidden, parents first.
func visibleCommands(cmd *cobra.Command) []*cobra.Command {
	list := []*cobra.Command{cmd}
	for _, sub := range cmd.Commands() {
		if !sub.Hidden {
			list = append(list, visibleCommands(sub)...)
		}
	}
	return list
}

// Every command has a one-line summary and an example, and its help fits in 40 lines of 100 columns.
func TestHelp(t *testing.T) {
	top := root()
	top.InitDefaultHelpCmd()
	commands := visibleCommands(top)
	require.Greater(t, len(commands), 5)
	for _, cmd := range commands {
		t.Run(cmd.CommandPath(), func(t *testing.T) {
			require.NotEmpty(t, cmd.Short)
			require.False(t, strings.HasSuffix(cmd.Short, "."), "a summary has no trailing period: %s", cmd.Short)
			require.NotEmpty(t, cmd.Example)
			for line := range strings.Lines(cmd.Example) {
				require.True(t, strings.HasPrefix(line, "  ") || strings.TrimSpace(line) == "", "examples are indented: %q", line)
			}
			var out bytes.Buffer
			cmd.InitDefaultHelpFlag()
			cmd.SetOut(&out)
			require.NoError(t, cmd.Help())
			lines := strings.Split(strings.TrimRight(out.String(), "\n"), "\n")
			if cmd != top { // the root lists every command and guide
				require.LessOrEqual(t, len(lines), 40, out.String())
			}
			for _, line := range lines {
				require.LessOrEqual(t, len(line), 100, line)
			}
		})
	}
}

// Guides are printed in full, fit the screen width, and mention only commands that exist.
func TestGuides(t *testing.T) {
	all := guides()
	require.Greater(t, len(all), 5)
	for _, g := range all {
		t.Run(g.Topic, func(t *testing.T) {
			require.NotEmpty(t, g.Title)
			top := root()
			var out bytes.Buffer
			top.SetOut(&out)
			top.SetArgs([]string{"help", g.Topic})
			require.NoError(t, top.Execute())
			require.True(t, strings.HasPrefix(out.String(), "# "+g.Title+"\n\n"))
			requireAllWordsPrinted(t, g.Text, out.String())
			for line := range strings.SplitSeq(out.String(), "\n") {
				if code, indented := strings.CutPrefix(line, "    "); !indented || !strings.Contains(g.Text, code) {
					require.LessOrEqual(t, utf8.RuneCountInString(line), helpWidthMax, line)
					require.NotRegexp(t, "```|\\]\\(|^\\|-", line, "unrendered Markdown")
				}
			}
			for _, m := range regexp.MustCompile("(?:`|sudo |\\$ )nodelet ([a-z-]+)").FindAllStringSubmatch(g.Text, -1) {
				_, _, err := top.Find(m[1:2])
				require.NoError(t, err, m[0])
			}
		})
	}
}

// requireAllWordsPrinted ignores the order of words, because table cells wrap side by side.
func requireAllWordsPrinted(t *testing.T, source, printed string) {
	t.Helper()
	omitted := regexp.MustCompile("(?s)```mermaid.*?```|```\\w*" + `|(!\[[^]]*)?\]\([^)]*\)`) // pictures, languages and link targets
	word := regexp.MustCompile(`\w+`)
	remaining := map[string]int{}
	for _, w := range word.FindAllString(printed, -1) {
		remaining[w]++
	}
	for _, w := range word.FindAllString(omitted.ReplaceAllString(source, " "), -1) {
		require.Positive(t, remaining[w], "an occurrence of %q is missing", w)
		remaining[w]--
	}
}

func TestHelpListsGroupsAndGuides(t *testing.T) {
	top := root()
	var out bytes.Buffer
	top.SetOut(&out)
	top.SetArgs([]string{"help"})
	require.NoError(t, top.Execute())
	for _, cmd := range top.Commands() {
		if !cmd.Hidden {
			require.Regexp(t, `\n`+cmd.GroupID+`:(\n  .*)*\n  `+cmd.Name()+` `, out.String())
		}
	}
	for _, g := range guides() {
		require.Regexp(t, `\nGuides.*:(\n  .*)*\n    `+g.Topic+` +`+regexp.QuoteMeta(g.Title), out.String())
		require.Contains(t, string(readMarkdown(t, "../../docs/README.md")), "("+g.Topic+".md): "+g.Title+"\n")
	}
	require.Contains(t, readme(t), "(docs/README.md)", "the README lists only the first guides, and leads to the others")
	files, err := filepath.Glob("../../docs/*.md")
	require.NoError(t, err)
	others := []string{"README.md", "commands.md", "settings.md"}
	require.Len(t, guides(), len(files)-len(others), "add the guide to guideGroups")
}

// The manual's index names these topics, so each shows text on its subject.
func TestDocumentedTopicsKeepWorking(t *testing.T) {
	for topic, want := range map[string]string{
		"alternatives": "Docker Swarm", "application": "shop.yaml", "applying": "--prune", "backup": "Back up a claim", "clusters": "kubeadm",
		"configuration": "config.yaml", "container-images": "Private registries", "csi": "CSI", "delivery": "From git",
		"devices": "device plug-in", "embedding": "Go library", "fleet": "Rings", "glossary": "good revision", "helm": "helm template",
		"hooks": "helm.sh/hook-weight", "https": "Caddyfile", "ingress": "Ingress", "installation": "nodelet setup",
		"kubectl": "nodelet kubeconfig", "maintenance": "nodelet drain", "monitoring": "Get a message", "performance": "make bench",
		"pods": "Manifest files", "resources": "Eviction", "rollback-data": "Data comes first", "rollbacks": "Rollback and retries",
		"secrets": "secretKeyRef", "security": "Pod Security", "services": "ClusterIP", "sidecars": "SidecarSet",
		"storage": "PersistentVolumeClaim", "troubleshooting": "CrashLoopBackOff", "tutorial": "proxy.yaml",
		"updates": "What an edit does", "upgrading": "downgrade", "workloads": "CronJob",
	} {
		t.Run(topic, func(t *testing.T) { require.Contains(t, helpOf(t, topic), want) })
	}
}

// helpOf returns the output of nodelet help for a topic.
func helpOf(t *testing.T, topic string) string {
	t.Helper()
	top := root()
	var out bytes.Buffer
	top.SetOut(&out)
	top.SetArgs([]string{"help", topic})
	require.NoError(t, top.Execute())
	return out.String()
}

// statusWords finds the reasons that the code gives a waiting container or pod, a workload, or a pod of a SidecarSet.
func statusWords(t *testing.T) (words []string) {
	t.Helper()
	for pattern, files := range map[string][]string{
		`(?:setWaiting(?:Until)?|nextFailure)\([^"\n]*(?:"", )?"([A-Z]\w+)"`: {"internal/podsync/plan/*.go"},
		`pod\.(?:Wait|Failure)\{\s*Reason: +"(\w+)",`:                        {"internal/podmanager/*.go", "internal/podsync/plan/*.go"},
		`\b(?:Reason|State)\w+ += "([A-Z]\w+)"`: {
			"runtime/errors.go", "runtime/convert/features.go", "runtime/convert/node.go", "internal/apis/apps/status.go",
			"internal/apis/agentapi/status.go", "internal/podmanager/suspensions.go", "internal/podmanager/admission/*.go",
			"internal/pod/suspension.go",
		},
		`\bState\w+ += "(\w+)"`:             {"internal/controller/sidecarset/pod_state.go"},
		`batchv1\.JobReason(\w+)`:           {"internal/controller/workload/job.go"},
		`const Reason = "(\w+)"`:            {"internal/node/cgroups/*.go"},
		`(?:Reason:|Status =) "([A-Z]\w+)"`: {"internal/agent/introspection/rollouts.go"},
	} {
		for _, glob := range files {
			paths, err := filepath.Glob("../../" + glob)
			require.NoError(t, err)
			require.NotEmpty(t, paths, glob)
			for _, path := range slices.DeleteFunc(paths, func(p string) bool { return strings.HasSuffix(p, "_test.go") }) {
				for _, m := range regexp.MustCompile(pattern).FindAllSubmatch(readMarkdown(t, path), -1) {
					words = append(words, string(m[1]))
				}
			}
		}
	}
	return words
}

func TestTroubleshootingHasARowForEachStatus(t *testing.T) {
	guide, _ := findGuide("troubleshooting")
	words := statusWords(t)
	require.Subset(t, words, []string{"ImagePullBackOff", "ErrImagePull", "CrashLoopBackOff", "RolledBack", "Drained", "BackoffLimitExceeded"})
	for _, word := range append(words, "OOMKilled") {
		if !regexp.MustCompile("(?m)^\\| [^|]*`" + word + "`").MatchString(guide.Text) {
			t.Errorf("no row for %s", word)
		}
	}
}

func readme(t *testing.T) string {
	t.Helper()
	text, err := os.ReadFile("../../README.md")
	require.NoError(t, err)
	return string(text)
}

// yamlSnippets returns the code blocks that are labelled yaml or begin with a field, and the manifests in shell here-documents.
func yamlSnippets(text string) []string {
	hereDocument := regexp.MustCompile(`(?ms)^(apiVersion:.*?)^EOF$`)
	field := regexp.MustCompile(`^(#.*\n)*\s*(- )?[a-z]\w*:\s`)
	var snippets []string
	for _, b := range markdown.Terminal.Blocks(text) {
		if b.Marker == "yaml" || b.Kind == markdown.Code && field.MatchString(b.Text) {
			snippets = append(snippets, b.Text+"\n")
			continue
		}
		for _, m := range hereDocument.FindAllStringSubmatch(b.Text, -1) {
			snippets = append(snippets, m[1])
		}
	}
	return snippets
}

// loadSnippet loads a configuration as the agent does, and anything else as apply does. Warnings are errors.
func loadSnippet(t *testing.T, snippet string) error {
	t.Helper()
	if strings.Contains(snippet, "kind: "+config.Kind) {
		file := filepath.Join(t.TempDir(), "config.yaml")
		require.NoError(t, os.WriteFile(file, []byte(snippet), 0o600))
		loaded, err := config.Load(config.Sources{File: file, FileRequired: true})
		require.Empty(t, loaded.Warnings)
		return err
	}
	m, err := manifests.Load("snippet.yaml", []byte(snippet), "")
	if err != nil {
		return err
	}
	for _, p := range m.Problems {
		if !p.IsInformational() {
			return errors.New(p.Message)
		}
	}
	return nil
}

func TestDocumentedYAMLLoads(t *testing.T) {
	for _, g := range append(guides(), manual.Guide{Topic: "README", Text: readme(t)}) {
		t.Run(g.Topic, func(t *testing.T) {
			snippets := yamlSnippets(g.Text)
			require.Equal(t, strings.Count(g.Text, "apiVersion:"), strings.Count(strings.Join(snippets, ""), "apiVersion:"), "a snippet was missed")
			for _, snippet := range snippets {
				require.NoError(t, loadSnippet(t, snippet), snippet)
			}
		})
	}
	t.Run("fragments fail", func(t *testing.T) {
		snippets := yamlSnippets("```yaml\nmaxPods: 3\n```\n```sh\ncat <<EOF\napiVersion: v1\nEOF\n```\n```console\nName: web\n```\n" +
			"```text\nspec:\n  replicas: 2\n```\n")
		require.Len(t, snippets, 3)
		for _, snippet := range snippets {
			require.Error(t, loadSnippet(t, snippet), snippet)
		}
	})
}

func helpOnTerminal(t *testing.T, width uint16, args ...string) string {
	t.Helper()
	return clitest.OnTerminal(t, width, func(w io.Writer) error {
		top := root()
		top.SetOut(logging.Unwrap(w)) // the command adds its own filter
		top.SetArgs(args)
		return top.Execute()
	})
}

// requireFits allows a longer line only if it is copied from verbatim, or cannot be broken.
func requireFits(t *testing.T, text, verbatim string, width int) {
	t.Helper()
	for line := range strings.SplitSeq(text, "\n") {
		if content := strings.TrimLeft(line, " -"); utf8.RuneCountInString(line) > width && !strings.Contains(verbatim, content) {
			require.Equal(t, content, wrap.Line("", "", content, 1))
		}
	}
}

func TestHelpFitsTheTerminal(t *testing.T) {
	for _, cmd := range visibleCommands(root()) {
		path := strings.Fields(cmd.CommandPath())[1:]
		for _, width := range []uint16{60, 80, 200} {
			got := helpOnTerminal(t, width, append(path, "--help")...)
			require.Contains(t, got, cmd.Example)
			requireFits(t, got, cmd.Example+"\n"+cmd.UseLine()+" [flags]", min(int(width), helpWidthMax))
		}
	}
	for _, g := range guides() {
		got := helpOnTerminal(t, 80, "help", g.Topic)
		requireFits(t, got, g.Text, 80)
		requireAllWordsPrinted(t, g.Text, got)
		require.Equal(t, helpOf(t, g.Topic), helpOnTerminal(t, 200, "help", g.Topic))
	}
}

// The package wrap has its own list of subcommands, by which it tells a command from a sentence about nodelet.
func TestWrapKnowsEveryCommand(t *testing.T) {
	for _, cmd := range visibleCommands(root())[1:] {
		require.Equal(t, cmd.CommandPath()+" web", wrap.Line("", "", cmd.CommandPath()+" web", 1))
	}
}
