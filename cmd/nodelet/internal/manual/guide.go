package manual

import (
	"strings"

	"nodelet.dev/nodelet/cmd/nodelet/internal/markdown"
)

// Guide is a text on one topic, in Markdown.
type Guide struct {
	Topic string
	Title string
	Text  string // without its title
}

// guidePage returns the page of a guide, nodelet-TOPIC(7). md2man cannot take the guide as it is: its links lead to files
// that are not installed, and its dialect of Markdown is not GitHub's.
func guidePage(g Guide) string {
	p := NewManPage("nodelet-"+g.Topic, 7, g.Title)
	p.Section("DESCRIPTION")
	for _, b := range markdown.Man.Blocks(g.Text) {
		nesting := strings.Repeat("  ", b.Indent) // md2man needs at least four spaces per level
		switch b.Kind {
		case markdown.Heading:
			title := markdown.Man.Plain(b.Spans)
			if len(b.Marker) > 2 {
				p.Paragraph("### " + Escape(title))
			} else {
				p.Section(strings.ToUpper(title))
			}
		case markdown.Paragraph:
			p.Paragraph(nesting + inline(b.Spans))
		case markdown.Item:
			p.Paragraph(nesting + b.Marker + " " + inline(b.Spans))
		case markdown.Code:
			p.verbatim(b.Indent+4, b.Text)
		case markdown.Table: // not tbl, which overflows the line when cells hold long identifiers
			p.verbatim(b.Indent, strings.Join(markdown.TableLines(b.Rows, textWidth-b.Indent), "\n"))
		}
	}
	p.Section("SEE ALSO")
	p.Paragraph(Bold("nodelet") + "(8), " + Bold("nodelet.yaml") + "(5)")
	return p.Roff()
}

// inline returns spans as Markdown, with code in bold.
func inline(spans []markdown.Span) string {
	var out strings.Builder
	inBold := false
	for _, span := range spans {
		if bold := span.Code || span.Bold; bold != inBold {
			out.WriteString("**")
			inBold = bold
		}
		out.WriteString(Escape(span.Text))
	}
	if inBold {
		out.WriteString("**")
	}
	return out.String()
}
