// Package printable makes untrusted text safe for a terminal line or a table cell.
package printable

import (
	"strconv"
	"strings"
)

// Line returns text with line breaks, tabs and other unprintable characters written as Go escapes.
// It is idempotent.
func Line(text string) string {
	var b strings.Builder
	for _, r := range text {
		if strconv.IsPrint(r) {
			b.WriteRune(r)
		} else {
			b.WriteString(strings.Trim(strconv.QuoteRune(r), "'"))
		}
	}
	return b.String()
}
