package markdown

import (
	"strings"

	"github.com/yuin/goldmark/ast"
	"github.com/yuin/goldmark/util"
)

// Span is a run of text in one style.
type Span struct {
	Text       string
	Code, Bold bool
}

// spans converts the inline children of a node. Line breaks become spaces, and images are dropped.
func (c converter) spans(parent ast.Node) []Span {
	var spans []Span
	for node := parent.FirstChild(); node != nil; node = node.NextSibling() {
		switch node := node.(type) {
		case *ast.Text:
			spans = append(spans, Span{Text: c.text(node)})
		case *ast.CodeSpan:
			spans = append(spans, Span{Text: Man.Plain(c.spans(node)), Code: true})
		case *ast.Link:
			spans = append(spans, c.medium.link(c.spans(node), string(node.Destination))...)
		case *ast.Emphasis:
			for _, span := range c.spans(node) {
				span.Bold = true
				spans = append(spans, span)
			}
		}
	}
	return spans
}

func (c converter) text(node *ast.Text) string {
	value := node.Value(c.source)
	if node.IsRaw() { // in a code span, a backslash is text
		return strings.ReplaceAll(string(value), "\n", " ")
	}
	text := string(util.UnescapePunctuations(value))
	if node.SoftLineBreak() || node.HardLineBreak() {
		text += " "
	}
	return text
}

// Plain joins spans without fonts. In a terminal, code keeps its backquotes.
func (m Medium) Plain(spans []Span) string {
	var b strings.Builder
	for _, s := range spans {
		if s.Code && m == Terminal {
			s.Text = "`" + s.Text + "`"
		}
		b.WriteString(s.Text)
	}
	return b.String()
}
