// Package wrap fits text to the width of a terminal.
package wrap

import (
	"strings"
	"unicode/utf8"
)

// Line breaks one line of text between words. The first resulting line begins with prefix, and the others with indent. A word that is
// too long gets a line of its own, and is never split. A width of 0, as for a pipe, breaks nothing. The result has no final newline.
func Line(prefix, indent, text string, width int) string {
	if width == 0 {
		return strings.TrimRight(prefix+text, " ")
	}
	var lines []string
	line, isEmpty := prefix, true
	for word := range strings.SplitSeq(text, " ") {
		if !isEmpty && utf8.RuneCountInString(line+word) > width {
			lines, line = append(lines, strings.TrimRight(line, " ")), indent
		}
		line, isEmpty = line+word+" ", false
	}
	return strings.Join(append(lines, strings.TrimRight(line, " ")), "\n")
}
