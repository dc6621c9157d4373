// Package printable formats text for people: it escapes untrusted text for terminals, masks credentials in URLs, and
// formats sizes and counts.
package printable

import (
	"fmt"
	"strconv"
	"strings"
	"unicode"
	"unicode/utf8"
)

// Line escapes line breaks, tabs and all other unprintable characters, for a table cell. It is idempotent.
func Line(text string) string { return escape(text, strconv.IsPrint) }

// Text escapes control characters except newlines and tabs, so that a container's output cannot control a terminal.
func Text(text string) string {
	return escape(text, func(r rune) bool { return !unicode.IsControl(r) || r == '\n' || r == '\t' })
}

// escape writes the runes that are not safe as Go escapes. Invalid UTF-8 is never safe: it can be an 8-bit control code.
func escape(text string, safe func(rune) bool) string {
	var b strings.Builder
	b.Grow(len(text))
	for text != "" {
		r, size := utf8.DecodeRuneInString(text)
		switch {
		case r == utf8.RuneError && size == 1, r < ' ' && !strings.ContainsRune("\n\r\t", r):
			fmt.Fprintf(&b, `\x%02x`, text[0])
		case safe(r):
			b.WriteRune(r)
		default:
			b.WriteString(strings.Trim(strconv.QuoteRune(r), "'"))
		}
		text = text[size:]
	}
	return b.String()
}
