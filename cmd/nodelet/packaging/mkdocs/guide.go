package main

import (
	"fmt"
	"strings"

	"nodelet.dev/nodelet/cmd/nodelet/internal/markdown"
)

// textWidth is what man leaves of 80 columns after its margins.
const textWidth = 71

// guidePage returns the page of a guide, nodelet-TOPIC(7).
func guidePage(g guide) string {
	p := header("nodelet-"+g.Topic, "7", g.Title)
	p.section("DESCRIPTION")
	for _, b := range markdown.Parse(g.Text) {
		if b.Indent > 0 {
			fmt.Fprintf(p, ".RS %d\n", b.Indent)
		}
		p.block(b)
		if b.Indent > 0 {
			p.WriteString(".RE\n")
		}
	}
	p.section("SEE ALSO")
	p.WriteString(bold("nodelet") + "(8), " + bold("nodelet.yaml") + "(5)\n")
	return p.String()
}

func (p *page) block(b markdown.Block) {
	switch b.Kind {
	case markdown.Picture:
	case markdown.Heading:
		if title := markdown.Man.Plain(b.Text); len(b.Marker) > 2 {
			p.WriteString(".SS " + escape(title) + "\n")
		} else {
			p.section(strings.ToUpper(title))
		}
	case markdown.Paragraph:
		p.WriteString(".PP\n" + inlineRoff(b.Text) + "\n")
	case markdown.Item:
		fmt.Fprintf(p, ".IP %s %d\n%s\n", strings.ReplaceAll(b.Marker, "-", `\(bu`), len(b.Marker)+1, inlineRoff(b.Text))
	case markdown.Code:
		p.verbatim(4, strings.Split(b.Text, "\n"))
	case markdown.Table: // not tbl, which overflows the line when cells hold long identifiers
		p.verbatim(0, markdown.Man.Table(b.Rows, textWidth-b.Indent))
	}
}

func (p *page) verbatim(indent int, lines []string) {
	fmt.Fprintf(p, ".PP\n.RS %d\n.EX\n", indent)
	for _, line := range lines {
		p.WriteString(escape(line) + "\n")
	}
	p.WriteString(".EE\n.RE\n")
}

func inlineRoff(text string) string {
	var out strings.Builder
	for _, s := range markdown.Man.Spans(text) {
		if s.Code || s.Bold {
			out.WriteString(bold(s.Text))
		} else {
			out.WriteString(escape(s.Text))
		}
	}
	words := strings.Split(out.String(), " ")
	for i, word := range words {
		if len(word) > textWidth-4 { // may not fit in a list item, so let it break after a slash
			words[i] = strings.ReplaceAll(word, "/", `/\:`)
		}
	}
	return strings.Join(words, " ")
}
