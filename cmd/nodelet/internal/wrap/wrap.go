// Package wrap fits text to the width of a terminal.
package wrap

import (
	"strings"
	"unicode/utf8"
)

// Line breaks text between words. The first resulting line begins with prefix, and the others with indent. A width of 0, as for a pipe,
// breaks nothing. The result has no final newline, and colors take no room.
//
// A command stays on one line, so that it can be copied. Like a long word, it exceeds the width if necessary. If the text has several
// lines, each is broken separately, except for indented lines, which quote a manifest or a log.
func Line(prefix, indent, text string, width int) string {
	if width == 0 {
		return strings.TrimRight(prefix+text, " ")
	}
	var lines []string
	for i, line := range strings.Split(text, "\n") {
		if isQuoted := strings.TrimLeft(line, " \t") != line; isQuoted && i > 0 {
			lines = append(lines, strings.TrimRight(prefix+line, " "))
		} else {
			lines = append(lines, fill(prefix, indent, line, width)...)
		}
		prefix = indent
	}
	return strings.Join(lines, "\n")
}

// Labeled is Line for text after a label such as "Warning:". Further lines begin below the text.
func Labeled(label, text string, width int) string {
	return Line(label+" ", strings.Repeat(" ", columns(label)+1), text, width)
}

// fill breaks text that has no newline. It keeps repeated spaces, except at a break.
func fill(prefix, indent, text string, width int) (lines []string) {
	line, isEmpty := prefix, true
	for words := strings.Split(text, " "); len(words) > 0; {
		n := unbreakable(words, width-columns(indent))
		piece := strings.Join(words[:n], " ")
		if piece != "" && !isEmpty && columns(line)+columns(piece) > width {
			lines, line = append(lines, strings.TrimRight(line, " ")), indent
		}
		line, isEmpty, words = line+piece+" ", isEmpty && piece == "", words[n:]
	}
	return append(lines, strings.TrimRight(line, " "))
}

// columns returns the length of text on a terminal, without the escape sequences for colors.
func columns(text string) int {
	before, sequence, found := strings.Cut(text, "\x1b[")
	if !found {
		return utf8.RuneCountInString(text)
	}
	_, after, _ := strings.Cut(sequence, "m")
	return utf8.RuneCountInString(before) + columns(after)
}
