package yamldoc

import (
	"bytes"
	"fmt"
	"strings"
	"unicode"
	"unicode/utf8"
)

// parserLookahead is how many non-empty lines the parser may read, starting at a mistake, before it fails.
const parserLookahead = 3

// addHint rewrites a syntax error whose likely cause is a character from a web page or an editor.
// The parser's text stays, because the same characters are legal in a block scalar.
func addHint(input []byte, e *Problem) *Problem {
	line, distance := 1, 0
	var cause Problem
	for text := range bytes.Lines(input) {
		if line > e.Line {
			break
		}
		if !IsPreamble(text) {
			distance++
		}
		if found := suspectCharacter(string(text)); found != "" {
			if cause.Line == 0 || distance >= parserLookahead { // report the first of adjacent lines
				cause = Problem{Line: line, Detail: found + " (" + e.Detail + ")"}
			}
			distance = 0
		}
		line++
	}
	if cause.Line == 0 || distance >= parserLookahead {
		return e
	}
	return &cause
}

// suspectCharacter describes a character of a line that YAML does not allow there, or returns "".
func suspectCharacter(line string) string {
	indentation := line[:len(line)-len(strings.TrimLeft(line, " \t-"))]
	switch {
	case strings.HasPrefix(line, "```"), strings.HasPrefix(line, "~~~"):
		return "found a Markdown code fence " + line[:3] + "; remove the line"
	case strings.Contains(indentation, "\t"):
		return "found a tab in the indentation; use spaces"
	case strings.HasPrefix(line[len(indentation):], "//"):
		return "found a // comment, which JSON and YAML do not have; remove the line"
	case !utf8.ValidString(line):
		return "found a byte that is not UTF-8; save the file as UTF-8"
	}
	return InvisibleCharacter(line)
}

// InvisibleCharacter describes the first character of a text that looks like a space or like nothing, or returns "".
func InvisibleCharacter(text string) string {
	for _, r := range text {
		switch {
		case r == ' ', r == '\t', r == '\r', r == '\n':
		case r == '\u00a0', r == '\u202f':
			return fmt.Sprintf("found a no-break space %U; replace it with a space", r)
		case unicode.Is(unicode.Zs, r):
			return fmt.Sprintf("found the Unicode space %U; replace it with a space", r)
		case unicode.In(r, unicode.Cc, unicode.Cf):
			return fmt.Sprintf("found the invisible character %U; remove it", r)
		}
	}
	return ""
}
