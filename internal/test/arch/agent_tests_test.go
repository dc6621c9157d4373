package arch

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

// agentTestFiles returns the text of each test file of internal/agent, by its name without _test.go.
func agentTestFiles(t *testing.T) map[string]string {
	t.Helper()
	paths, err := filepath.Glob(root + "internal/agent/*_test.go")
	require.NoError(t, err)
	require.NotEmpty(t, paths)
	files := map[string]string{}
	for _, path := range paths {
		text, err := os.ReadFile(path)
		require.NoError(t, err)
		files[strings.TrimSuffix(filepath.Base(path), "_test.go")] = string(text)
	}
	return files
}

// listedInAgentDoc returns the names before the colons of the list items in a section of internal/agent/doc.go.
func listedInAgentDoc(t *testing.T, heading string) []string {
	t.Helper()
	doc, err := os.ReadFile(root + "internal/agent/doc.go")
	require.NoError(t, err)
	_, section, found := strings.Cut(string(doc), "// # "+heading+"\n")
	require.True(t, found, "internal/agent/doc.go has no section %q", heading)
	section, _, _ = strings.Cut(section, "// # ")
	var names []string
	for _, item := range regexp.MustCompile(`(?m)^//   - ([\w, ]+):`).FindAllStringSubmatch(section, -1) {
		names = append(names, strings.Split(item[1], ", ")...)
	}
	return names
}

func TestAgentDocListsTheTestFiles(t *testing.T) {
	prefixes := listedInAgentDoc(t, "Tests")
	used := map[string]bool{}
	var harnessTopics []string
	for name := range agentTestFiles(t) {
		prefix, topic, _ := strings.Cut(name, "_")
		assert.Contains(t, prefixes, prefix+"_", "internal/agent/doc.go does not list the prefix of %s_test.go", name)
		assert.NotEmpty(t, topic, "internal/agent/%s_test.go must be named PREFIX_topic_test.go", name)
		used[prefix+"_"] = true
		if prefix == "harness" {
			harnessTopics = append(harnessTopics, topic)
		}
	}
	for _, prefix := range prefixes {
		assert.True(t, used[prefix], "internal/agent/doc.go lists the prefix %s, which no test file has", prefix)
	}
	assert.ElementsMatch(t, harnessTopics, listedInAgentDoc(t, "Test harness"), "internal/agent/doc.go must list the harness files")
}

func TestAgentHarnessIsSeparateFromTheTests(t *testing.T) {
	harnessCode := regexp.MustCompile(`(?m)^func (?:\((?:\w+ )?\*?testAgent\) \w+|TestMain\b)`)
	test := regexp.MustCompile(`(?m)^func Test\w*\(\w+ \*testing\.T\)`)
	for name, text := range agentTestFiles(t) {
		if strings.HasPrefix(name, "harness_") {
			assert.Empty(t, test.FindAllString(text, -1), "internal/agent/%s_test.go is a harness file, and must hold no test", name)
		} else {
			assert.Empty(t, harnessCode.FindAllString(text, -1), "move these from internal/agent/%s_test.go to a harness file", name)
		}
	}
}
