package manual

import (
	"fmt"
	"regexp"
	"strings"
	"unicode"

	"github.com/cpuguy83/go-md2man/v2/md2man"
	"github.com/russross/blackfriday/v2"
)

// textWidth is what man leaves of 80 columns after its margins.
const textWidth = 71

// ManPage builds a manual page. Its methods take plain text, unless they say Markdown.
type ManPage struct{ markdown strings.Builder }

// NewManPage starts a page. It omits the date, so that builds are reproducible.
func NewManPage(name string, section int, summary string) *ManPage {
	p := &ManPage{}
	p.Paragraph(fmt.Sprintf(`%% %s %d "" nodelet "nodelet manual"`, strings.ToUpper(name), section))
	p.Section("NAME")
	p.Paragraph(Escape(name + " - " + summary))
	return p
}

// Section starts a section.
func (p *ManPage) Section(title string) { p.Paragraph("## " + Escape(title)) }

// Paragraph adds a block of Markdown.
func (p *ManPage) Paragraph(markdown string) { p.markdown.WriteString(markdown + "\n\n") }

// Item adds a tagged paragraph. The tag is Markdown.
func (p *ManPage) Item(tag, text string) {
	if text == "" {
		p.Paragraph(tag)
		return
	}
	p.Paragraph(tag + "\n: " + Escape(text))
}

// Prose adds paragraphs that are separated by blank lines. Indented lines are kept verbatim.
func (p *ManPage) Prose(text string) {
	isIndented := func(line string) bool { return strings.HasPrefix(line, "  ") }
	lines := strings.Split(strings.Trim(text, "\n"), "\n")
	for len(lines) > 0 {
		verbatim := isIndented(lines[0])
		n := 1
		for n < len(lines) && (lines[n] == "" || isIndented(lines[n]) == verbatim) {
			n++
		}
		run := strings.TrimRight(strings.Join(lines[:n], "\n"), "\n")
		if verbatim {
			p.verbatim(2, run) // in addition to its own indentation
		} else {
			p.Paragraph(Escape(run))
		}
		lines = lines[n:]
	}
}

func (p *ManPage) verbatim(indent int, text string) {
	const fence = "~~~~~~~~"
	margin := strings.Repeat(" ", indent)
	p.Paragraph("<!-- ends a preceding list, which would otherwise include the code -->")
	p.Paragraph(fence + "\n" + margin + strings.ReplaceAll(text, "\n", "\n"+margin) + "\n" + fence)
}

// Roff returns the finished page.
func (p *ManPage) Roff() string {
	roff := keepLiteral(toRoff(p.markdown.String()))
	roff = strings.ReplaceAll(roff, "\n.EX\n", "\n.PP\n.EX\n") // code would keep the indentation of a preceding list
	// Hyphenation would break names and paths. The man macros restore both modes from HY and AD.
	return strings.Replace(roff, "\n.SH ", "\n.nr HY 0\n.nh\n.ds AD l\n.ad l\n.SH ", 1)
}

// toRoff is md2man.Render without its reference to blackfriday's HTML renderer, whose tables every agent would build
// at startup.
func toRoff(markdown string) string {
	var out strings.Builder
	renderer := md2man.NewRoffRenderer()
	tree := blackfriday.New(blackfriday.WithExtensions(renderer.GetExtensions())).Parse([]byte(markdown))
	tree.Walk(func(node *blackfriday.Node, entering bool) blackfriday.WalkStatus {
		return renderer.RenderNode(&out, node, entering)
	})
	return out.String()
}

// keepLiteral escapes the characters that md2man leaves to groff's typography, so that commands can be copied from a page.
func keepLiteral(roff string) string {
	// A word that may not fit in a list item can break after a slash.
	longWord := regexp.MustCompile(fmt.Sprintf(`\S{%d,}`, textWidth-4))
	roff = longWord.ReplaceAllStringFunc(roff, func(word string) string { return strings.ReplaceAll(word, "/", `/\:`) })
	ascii := strings.NewReplacer("-", `\-`, "'", `\(aq`, "`", `\(ga`, "^", `\(ha`, "~", `\(ti`)
	var out strings.Builder
	for _, r := range ascii.Replace(roff) {
		if r > unicode.MaxASCII {
			fmt.Fprintf(&out, `\[u%04X]`, r)
		} else {
			out.WriteRune(r)
		}
	}
	return out.String()
}

// Escape converts plain text to Markdown that md2man renders unchanged. Otherwise it would drop <none> as HTML.
func Escape(text string) string {
	var out strings.Builder
	for _, r := range text {
		if strings.ContainsRune("\\`*_{}[]()#+-.!:|&<>~", r) {
			out.WriteByte('\\')
		}
		out.WriteRune(r)
	}
	return out.String()
}

// Bold converts plain text to Markdown that md2man renders in bold.
func Bold(text string) string { return "**" + Escape(text) + "**" }

// Italic converts plain text to Markdown that md2man renders in italics.
func Italic(text string) string { return "*" + Escape(text) + "*" }
