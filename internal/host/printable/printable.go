// Package printable makes untrusted text safe for a terminal line or a table cell.
package printable

import (
	"fmt"
	"strconv"
	"strings"
)

// Line returns text with line breaks, tabs and other unprintable characters written as Go escapes.
// It is idempotent.
func Line(text string) string {
	var b strings.Builder
	for _, r := range text {
		switch {
		case strconv.IsPrint(r):
			b.WriteRune(r)
		case r < ' ' && r != '\n' && r != '\r' && r != '\t':
			fmt.Fprintf(&b, `\x%02x`, r) // as logs.Printable writes it
		default:
			b.WriteString(strings.Trim(strconv.QuoteRune(r), "'"))
		}
	}
	return b.String()
}
