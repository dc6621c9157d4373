package yamldoc

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"regexp"
	"strings"
	"testing"
	"unicode/utf8"

	"github.com/stretchr/testify/require"
	yaml3 "go.yaml.in/yaml/v3"
)

var walkSamples = []string{
	"a: 1\nb:\n- x\n- y: z\n  w:\n-\n- - 1\n  - 2\nc: {d: [1, 2, {e}], f: }\n",
	`{"a":[1,{"b":"c\"[,\\"}],"d":null}`,
	"a: |\n  - x\n\n  b: [1,\nc: >-2 # d\n    e: f\n  g\nh: |+\ni:\n- |1\n  x\n- y\n",
	"a: b, [c]\n  - d\n  \"e # f: g\nh: 'i'' j: [\n  k'\nl: m#n:o\n",
	"a: &x !!map\n  b: &y c\n&z d: *x\n*y : !t\ne: [&w , *w, !t f, g: h, ? i : j]\n<<: *x\n",
	"? a\n: - b\n? [c]\n? |\n  d\n: e\n[f]: g\n",
	"%TAG ! x\n--- a\n...\n---\n- b\n--- # c\n--- {d: e}\n",
	"\ufeffa: b\r\nc:\r\n  - d\re: f\u0085g: h\u2028i: j\u2029",
	"a: |+\n  # b\n  # c\n# d\n\n  # e\nf: 'g\n  # h\n  # i'\n",
	"a: b\n# c\n\t\n\t# d\n",
	"# [a, b]\na: # c: d\n  # - e\n  [f, # g, h\n i\n j]\n",
}

// A higher count would reject a valid manifest, and a lower one would let an oversized object through.
func FuzzWalkCountsTheNodesOfTheLibrary(f *testing.F) {
	for _, text := range walkSamples {
		require.NoError(f, yaml3.Unmarshal([]byte(text), &yaml3.Node{}), text)
		f.Add([]byte(text))
	}
	f.Fuzz(requireNodesOfLibrary)
}

// libraryFault matches the texts in which the library loses a character: after a byte order mark in the middle of a text, and after an
// empty key in brackets.
var libraryFault = regexp.MustCompile(`(?s).\x{feff}|\[.*\?([\s\x{85}\x{2028}\x{2029}]|#[^\n]*)*[]:,]`)

// describeWithLibrary returns the number of nodes in each document, and a description of all nodes.
func describeWithLibrary(text []byte) (counts []int, nodes []string, err error) {
	var describe func(*yaml3.Node)
	describe = func(n *yaml3.Node) {
		nodes = append(nodes, fmt.Sprintf("%d %s %q %d", n.Kind, n.Tag, n.Value, len(n.Content)))
		if n.Value != "" { // the library places an empty node at a comment
			nodes[len(nodes)-1] += fmt.Sprint(" at ", n.Line)
		}
		for _, child := range n.Content {
			describe(child)
		}
	}
	for decoder := yaml3.NewDecoder(bytes.NewReader(text)); ; {
		var document yaml3.Node
		if err := decoder.Decode(&document); errors.Is(err, io.EOF) {
			return counts, nodes, nil
		} else if err != nil {
			return nil, nil, err
		}
		before := len(nodes)
		describe(document.Content[0])
		counts = append(counts, len(nodes)-before)
	}
}

func requireNodesOfLibrary(t *testing.T, text []byte) {
	t.Helper()
	var counts []int
	Walk(text, func(s Span) {
		if len(s.Path) == 0 {
			counts = append(counts, s.Nodes)
		}
	})
	wantCounts, wantNodes, err := describeWithLibrary(text)
	if err != nil || !utf8.Valid(text) || libraryFault.Match(text) {
		return // the walk must only end
	}
	require.Equal(t, wantCounts, counts, "%q", text)
	_, nodes, err := describeWithLibrary(withoutRepeatedComments(text))
	require.NoError(t, err, "%q", text)
	require.Equal(t, wantNodes, nodes, "%q", text)
}

func TestCommentsCostNoAllocations(t *testing.T) {
	text := []byte("a: |+\n  # b\n  # c\n" + strings.Repeat("#\n #\n  #\n", commentsMax) + "d: e\n")
	var roots []*yaml3.Node
	require.Less(t, testing.AllocsPerRun(1, func() { roots, _ = Parse(text) }), 1000.0)
	require.Len(t, roots, 1)
	require.Equal(t, "# b\n# c\n", roots[0].Content[1].Value)
	require.Equal(t, 4+3*commentsMax, roots[0].Content[2].Line)
}

func TestWalkReportsPathsAndScalars(t *testing.T) {
	var got []string
	Walk([]byte("a: &x b # c\n'd':\n- {e: \"f\"}\n- [g"), func(s Span) {
		var path []string
		for _, step := range s.Path {
			path = append(path, string(step.Key))
		}
		got = append(got, fmt.Sprintf("%s@%d %d %s %t", strings.Join(path, "/"), s.Offset, s.Nodes, s.Scalar, s.IsCut))
	})
	require.Equal(t, []string{
		"a@3 1 b false", `'d'//e@23 1 "f" false`, "'d'/@19 3  false", "'d'//@31 1 g false", "'d'/@30 2  true", "'d'@17 6  true", "@0 10  true",
	}, got)
}

func TestWalkDoesNotAllocateForNodes(t *testing.T) {
	text := []byte(strings.Repeat("- {a: [b, 'c']}\n- d: |\n    e\n", 10_000))
	require.Less(t, testing.AllocsPerRun(1, func() { Walk(text, func(Span) {}) }), 10.0)
}

func TestWalkStopsAtExcessiveNesting(t *testing.T) {
	for _, opener := range []string{"[", "{", "- ", "? ", "a: ", "[? ", "{a: "} {
		var root Span
		Walk([]byte(strings.Repeat(opener, 10*nestingMax)), func(s Span) { root = s })
		require.True(t, root.IsCut, opener)
		require.Less(t, root.Nodes, 3*nestingMax, opener)
	}
}

// Random bytes are rarely valid YAML, so this target combines tokens.
func FuzzWalkTokens(f *testing.F) {
	tokens := []string{
		"\n", "\n ", "\n  ", "\n    ", "\r\n", "\u2028", " ", "\t", "a", "a: ", "a:", "- ", "-", "? ", "?", ": ", ":", ",", "[", "]", "{", "}",
		`"`, "'", `\`, "|", ">-", "|1", "#", " # c", "&x ", "&x", "*x", "!t ", "---", "...", "%", "[a, b]", "\n#\n #\n", "|+",
	}
	f.Add([]byte{9, 8, 0, 10, 0, 11, 37})
	f.Fuzz(func(t *testing.T, choices []byte) {
		var text []byte
		for _, c := range choices {
			text = append(text, tokens[int(c)%len(tokens)]...)
		}
		requireNodesOfLibrary(t, text)
	})
}
