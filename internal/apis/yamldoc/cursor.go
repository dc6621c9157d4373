package yamldoc

import (
	"bytes"
	"strings"
)

// cursor skips over the tokens of a text, for [Walk].
type cursor struct {
	text           []byte
	pos, lineStart int
	hasStopped     bool // at a syntax error
	// blanked, if set, is a copy of the text. In it, skip overwrites each comment that follows another one with spaces.
	blanked []byte
}

// stop moves to the end of the text, which ends every loop.
func (c *cursor) stop() { c.pos, c.hasStopped = len(c.text), true }

func (c *cursor) atEnd() bool { return c.pos >= len(c.text) }

func (c *cursor) column() int { return c.pos - c.lineStart }

// at returns the byte that is n bytes ahead, or 0 after the end.
func (c *cursor) at(n int) byte {
	if c.pos+n >= len(c.text) {
		return 0
	}
	return c.text[c.pos+n]
}

// breakLen returns the length of the line break that is n bytes ahead, or 0. YAML 1.1 has three of them outside of ASCII.
func (c *cursor) breakLen(n int) int {
	switch b := c.at(n); {
	case b == '\n', b == '\r':
		return 1
	case b == 0xc2 && c.at(n+1) == 0x85:
		return len("\u0085")
	case b == 0xe2 && c.at(n+1) == 0x80 && (c.at(n+2) == 0xa8 || c.at(n+2) == 0xa9):
		return len("\u2028")
	}
	return 0
}

func (c *cursor) atBlank(n int) bool {
	return c.pos+n >= len(c.text) || c.at(n) == ' ' || c.at(n) == '\t' || c.breakLen(n) > 0
}

func (c *cursor) atIndicator(b byte) bool { return c.at(0) == b && c.atBlank(1) }

func (c *cursor) atMarker(marker string) bool {
	return c.column() == 0 && bytes.HasPrefix(c.text[c.pos:], []byte(marker)) && c.atBlank(len(marker))
}

func (c *cursor) atDirective() bool { return c.column() == 0 && c.at(0) == '%' }

func (c *cursor) atDocumentEnd() bool {
	return c.atEnd() || c.atMarker("---") || c.atMarker("...") || c.atDirective()
}

// skipBreak skips a line break, and reports whether there was one.
func (c *cursor) skipBreak() bool {
	n := c.breakLen(0)
	if n > 0 {
		c.pos += n
		c.lineStart = c.pos
	}
	return n > 0
}

func (c *cursor) skipSpaces() {
	for c.at(0) == ' ' || c.at(0) == '\t' {
		c.pos++
	}
}

// skipBlanks skips spaces and line breaks.
func (c *cursor) skipBlanks() {
	for c.skipSpaces(); c.skipBreak(); {
		c.skipSpaces()
	}
}

// skipLine moves to the next line break.
func (c *cursor) skipLine() {
	for !c.atEnd() && c.breakLen(0) == 0 {
		c.pos++
	}
}

// skip moves to the next token.
func (c *cursor) skip() {
	if c.skipBlanks(); c.at(0) != '#' {
		return
	}
	c.skipLine()
	rest := *c
	for c.skipBlanks(); c.at(0) == '#'; c.skipBlanks() {
		c.skipLine()
		for c.blanked != nil && rest.pos < c.pos { // including tabs, which the library allows only between comments
			if !rest.skipBreak() {
				c.blanked[rest.pos] = ' '
				rest.pos++
			}
		}
	}
}

// skipProperties skips the anchors and tags of this line, and reports whether there were any.
func (c *cursor) skipProperties() bool {
	for start := c.pos; ; c.skipSpaces() {
		switch c.at(0) {
		case '&':
			c.skipAnchor()
		case '!':
			for !c.atBlank(0) {
				c.pos++
			}
		default:
			return c.pos > start
		}
	}
}

// skipAnchor skips an anchor or an alias.
func (c *cursor) skipAnchor() {
	for c.pos++; !c.atBlank(0) && strings.IndexByte("?:,]}", c.at(0)) < 0; {
		c.pos++
	}
}

// skipQuoted skips a scalar in quotes.
func (c *cursor) skipQuoted(quote byte) {
	for c.pos++; !c.atEnd(); {
		switch b := c.at(0); {
		case c.skipBreak():
		case quote == '"' && b == '\\' && (c.at(1) == '"' || c.at(1) == '\\'), quote == '\'' && b == quote && c.at(1) == quote:
			c.pos += 2
		case b == quote:
			c.pos++
			return
		default:
			c.pos++
		}
	}
	c.stop()
}

// skipPlain skips a scalar without quotes, which continues on the lines that are indented by more than indent.
func (c *cursor) skipPlain(indent int, inFlow bool) {
	for next := *c; ; {
		start := next.pos
		for !next.atBlank(0) && !next.atIndicator(':') && (!inFlow || strings.IndexByte(",?[]{}", next.at(0)) < 0) {
			next.pos++
		}
		if next.pos == start {
			return
		}
		*c = next
		if next.skipBlanks(); next.column() <= indent || next.at(0) == '#' || next.atMarker("---") || next.atMarker("...") {
			return
		}
	}
}

// skipBlockScalar skips a scalar that begins with | or >.
func (c *cursor) skipBlockScalar(indent int) {
	column := 0 // of its text
	for c.pos++; strings.IndexByte("+-123456789", c.at(0)) >= 0; c.pos++ {
		if c.at(0) != '+' && c.at(0) != '-' {
			column = max(indent, 0) + int(c.at(0)-'0')
		}
	}
	widest := 0
	for c.skipLine(); c.skipBreak(); c.skipLine() {
		for c.at(0) == ' ' {
			c.pos++
		}
		if widest = max(widest, c.column()); c.breakLen(0) > 0 {
			continue
		}
		if column == 0 {
			column = max(widest, indent+1, 1)
		}
		if c.column() < column {
			return
		}
	}
}
