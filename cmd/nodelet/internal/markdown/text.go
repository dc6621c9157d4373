package markdown

import (
	"strings"
	"unicode/utf8"

	"nodelet.dev/nodelet/cmd/nodelet/internal/wrap"
)

// Text renders a document for a terminal. Only code, commands and unbreakable words, such as URLs, can exceed the width.
func Text(document string, width int) string {
	var out strings.Builder
	var previous Kind
	for _, b := range Terminal.Blocks(document) {
		var lines []string
		switch b.Kind {
		case Code:
			lines = hang("    ", strings.Split(b.Text, "\n"))
		case Table:
			lines = TableLines(b.Rows, width-b.Indent)
		case Heading, Item:
			lines = hang(b.Marker+" ", fill(Terminal.Plain(b.Spans), width-b.Indent-len(b.Marker)-1))
		case Paragraph:
			lines = fill(Terminal.Plain(b.Spans), width-b.Indent)
		}
		if out.Len() > 0 && (b.Kind != Item || previous != Item) {
			out.WriteByte('\n')
		}
		out.WriteString(strings.Join(hang(spaces(b.Indent), lines), "\n") + "\n")
		previous = b.Kind
	}
	return out.String()
}

func length(text string) int { return utf8.RuneCountInString(text) }

func spaces(n int) string { return strings.Repeat(" ", max(n, 0)) }

// hang prefixes the first line and indents the others to match, in place.
func hang(prefix string, lines []string) []string {
	for i, line := range lines {
		lines[i] = strings.TrimRight(prefix+line, " ")
		prefix = spaces(length(prefix))
	}
	return lines
}

// fill returns the lines of wrapped text, at least one.
func fill(text string, width int) []string {
	return strings.Split(wrap.Line("", "", strings.Join(strings.Fields(text), " "), max(width, 1)), "\n")
}
