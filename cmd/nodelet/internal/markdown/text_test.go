package markdown

import (
	"slices"
	"strings"
	"testing"
	"unicode/utf8"

	"github.com/stretchr/testify/require"
)

const testWidth = 32

func textCases() map[string][2]string {
	return map[string][2]string{
		"headings":       {"# A\n## B\ntext\n#1", "# A\n\n## B\n\ntext #1"},
		"reflow":         {"one\ntwo three four five six seven eight", "one two three four five six\nseven eight"},
		"code span":      {"one two three four five `six seven`", "one two three four five\n`six seven`"},
		"long word":      {"a " + strings.Repeat("x", 40), "a\n" + strings.Repeat("x", 40)},
		"list":           {"- one two three four five six seven\n  - b\n* c", "- one two three four five six\n  seven\n  - b\n- c"},
		"numbers":        {"Do:\n1. exit\n   78. Stop\n2. b", "Do:\n\n1. exit 78. Stop\n2. b"},
		"wrapped number": {"It exits with\n2. Retry.", "It exits with 2. Retry."},
		"fence":          {"```sh\n# [a](b.md)\n\n  **c**\n```\nd", "    # [a](b.md)\n\n      **c**\n\nd"},
		"fence in list":  {"- a\n  ```sh\n  b\n  ```\n  c", "- a\n\n      b\n\n  c"},
		"unclosed fence": {"```sh\na", "    a"},
		"HTML is text":   {"<none>\n\n<div>a</div> &lt; a_b_c *.yaml", "<none>\n\n<div>a</div> &lt; a_b_c *.yaml"},
		"pictures":       {"a\n\n![b](b.svg)\n\n```mermaid\nc\n```\n\nd", "a\n\nd"},
		"table":          {"| A | B |\n|---|--:|\n| µs | `a\\|b` |\n| c |", "A   B\n--  -----\nµs  `a|b`\nc"},
		"wrapped cell": {
			"|A|B|\n|-|-|\n|a|one two three four five six seven|\n|b|c|",
			"A  B\n-  -----------------------------\na  one two three four five six\n   seven\nb  c",
		},
		"wrapped first cell": {
			"|A|B|\n|-|-|\n|one two three four five six seven|a|\n|b||",
			"A                              B\n-----------------------------  -\none two three four five six    a\nseven\n\nb",
		},
		"records": {
			"||B|\n|-|-|\n|rootDirectory|one two three four five six seven|\n|b||",
			"rootDirectory\n  B: one two three four five\n    six seven\n\nb",
		},
	}
}

func TestText(t *testing.T) {
	for name, c := range textCases() {
		t.Run(name, func(t *testing.T) { require.Equal(t, c[1]+"\n", Text(c[0], testWidth)) })
	}
}

func TestPlain(t *testing.T) {
	const example = "/usr/share/doc/nodelet/examples/a.yaml"
	for _, c := range []struct{ given, terminal, man string }{
		{"**a `b`** 2**3", "a `b` 2**3", "a b 2**3"},
		{"`[a](b) **c**` `", "`[a](b) **c**` `", "[a](b) **c** `"},
		{`\*\*a\*\* \n`, `**a** \n`, `**a** \n`},
		{"[a] [`b[0]`](#c)", "[a] `b[0]`", "[a] b[0]"},
		{"[a](pods.md#b)", "a (`nodelet help pods`)", "a (nodelet-pods(7))"},
		{"[a](settings.md#b)", "a (`man nodelet.yaml`)", "a (nodelet.yaml(5))"},
		{"[a](commands.md)", "a (`man nodelet`)", "a (nodelet(8))"},
		{"[a](commands.md#nodelet-run)", "a (`man nodelet-run`)", "a (nodelet-run(8))"},
		{"[a.yaml](../testdata/examples/a.yaml)", example, example},
		{"[a](../testdata/examples/a.yaml)", "a (" + example + ")", "a (" + example + ")"},
		{"[a](../CHANGELOG.md#b)", "a (/usr/share/doc/nodelet/CHANGELOG.md)", "a (/usr/share/doc/nodelet/CHANGELOG.md)"},
		{"[a](../README.md)", "a (README.md in the source tree)", "a (README.md in the source tree)"},
		{"[a](https://b.test/c.md#d)", "a (https://b.test/c.md#d)", "a (https://b.test/c.md#d)"},
	} {
		require.Equal(t, c.terminal, Terminal.Plain(Terminal.Blocks(c.given)[0].Spans))
		require.Equal(t, c.man, Man.Plain(Man.Blocks(c.given)[0].Spans))
	}
}

// Any input renders, no character is split, and a long line holds only code, or a marker and one word.
func FuzzText(f *testing.F) {
	for _, c := range textCases() {
		f.Add(c[0])
	}
	f.Fuzz(func(t *testing.T, document string) {
		text := Text(document, testWidth)
		require.True(t, utf8.ValidString(text) || !utf8.ValidString(document))
		if slices.ContainsFunc(Terminal.Blocks(document), func(b Block) bool { return b.Kind == Code }) {
			return
		}
		for line := range strings.SplitSeq(text, "\n") {
			require.True(t, length(line) <= testWidth || len(strings.Fields(line)) <= 2, "%q", line)
		}
	})
}
