package markdown

import (
	"strings"
	"unicode/utf8"
)

// maxUnbrokenCode is the length up to which a code span is kept on one line.
const maxUnbrokenCode = 40

// Text renders a document for a terminal. Only code and unbreakable words, such as URLs, can exceed the width.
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
			lines = hang(b.Marker+" ", wrap(Terminal.Plain(b.Spans), width-b.Indent-len(b.Marker)-1))
		case Paragraph:
			lines = wrap(Terminal.Plain(b.Spans), width-b.Indent)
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

// wrap fills lines up to the width. It returns at least one line.
func wrap(text string, width int) []string {
	lines := []string{""}
	for _, word := range words(text, min(width, maxUnbrokenCode)) {
		switch last := &lines[len(lines)-1]; {
		case *last == "":
			*last = word
		case length(*last)+1+length(word) <= width:
			*last += " " + word
		default:
			lines = append(lines, word)
		}
	}
	return lines
}

// words splits text at spaces, except within code spans of at most limit characters.
func words(text string, limit int) []string {
	var all []string
	for fields := strings.Fields(text); len(fields) > 0; {
		n := 1
		for quotes := strings.Count(fields[0], "`"); quotes%2 == 1 && n < len(fields); n++ {
			quotes += strings.Count(fields[n], "`")
		}
		if span := strings.Join(fields[:n], " "); length(span) <= limit {
			all = append(all, span)
		} else {
			all = append(all, fields[:n]...)
		}
		fields = fields[n:]
	}
	return all
}
