package yamldoc

import (
	"bytes"
	"errors"
	"fmt"
	"io"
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
	"# [a, b]\na: # c: d\n  # - e\n  [f, # g, h\n i\n j]\n",
}

func countNodes(n *yaml3.Node) int {
	total := 1
	for _, child := range n.Content {
		total += countNodes(child)
	}
	return total
}

// A higher count would reject a valid manifest, and a lower one would let an oversized object through.
func FuzzWalkCountsTheNodesOfTheLibrary(f *testing.F) {
	for _, text := range walkSamples {
		require.NoError(f, yaml3.Unmarshal([]byte(text), &yaml3.Node{}), text)
		f.Add([]byte(text))
	}
	f.Fuzz(func(t *testing.T, text []byte) {
		var got, want []int
		Walk(text, func(s Span) {
			if len(s.Path) == 0 {
				got = append(got, s.Nodes)
			}
		})
		for decoder := yaml3.NewDecoder(bytes.NewReader(text)); utf8.Valid(text); {
			var document yaml3.Node
			if err := decoder.Decode(&document); err != nil {
				if errors.Is(err, io.EOF) {
					require.Equal(t, want, got, "%q", text)
				}
				return
			}
			want = append(want, countNodes(document.Content[0]))
		}
	})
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
