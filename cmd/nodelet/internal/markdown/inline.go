package markdown

import (
	"path"
	"strings"
)

// Medium is where a guide is read, which determines how it refers to other pages.
type Medium int

// The media.
const (
	Terminal Medium = iota
	Man
)

// Span is a run of text in one style.
type Span struct {
	Text       string
	Code, Bold bool
}

// Spans parses inline Markdown. A link becomes its text and a reference to its target.
func (m Medium) Spans(text string) []Span {
	var spans []Span
	bold := false
	add := func(s Span) {
		s.Bold = s.Bold || bold
		spans = append(spans, s)
	}
	for text != "" {
		if code, rest, ok := cutCode(text); ok {
			add(Span{Text: code, Code: true})
			text = rest
			continue
		}
		if label, target, rest, ok := cutLink(text); ok {
			for _, s := range m.link(label, target) {
				add(s)
			}
			text = rest
			continue
		}
		if rest, ok := strings.CutPrefix(text, "**"); ok && (bold || strings.Contains(rest, "**")) {
			text, bold = rest, !bold
			continue
		}
		literal, rest := cutLiteral(text)
		add(Span{Text: literal})
		text = rest
	}
	return spans
}

func cutCode(text string) (code, rest string, ok bool) {
	body := strings.TrimLeft(text, "`")
	if len(body) == len(text) {
		return "", "", false
	}
	return strings.Cut(body, text[:len(text)-len(body)])
}

func cutLink(text string) (label, target, rest string, ok bool) {
	if text[0] != '[' {
		return "", "", "", false
	}
	label, rest, _ = strings.Cut(text[1:], "](")
	target, rest, ok = strings.Cut(rest, ")")
	// In "[a] and [b](c)", the first bracket does not start the link.
	before, _, closed := strings.Cut(label, "]")
	return label, target, rest, ok && closed == strings.Contains(before, "[")
}

// cutLiteral takes the first character, which may be escaped, and what follows up to the next possible markup.
func cutLiteral(text string) (literal, rest string) {
	if len(text) > 1 && text[0] == '\\' && strings.ContainsAny(text[1:2], "\\`*_[]<>|#~&$.-") {
		text = text[1:]
	}
	if i := strings.IndexAny(text[1:], "\\`*["); i >= 0 {
		return text[:i+1], text[i+1:]
	}
	return text, ""
}

func (m Medium) link(label, target string) []Span {
	ref := m.reference(target)
	switch bare := strings.Trim(label, "`"); {
	case ref.Text == "":
		return m.Spans(label)
	case ref.Text == bare, strings.Contains(bare, ".") && strings.HasSuffix(ref.Text, "/"+bare):
		return []Span{ref} // the label only repeats the URL or the file name
	}
	return append(m.Spans(label), Span{Text: " ("}, ref, Span{Text: ")"})
}

// reference tells where to find a link's target on an installed system. It is empty for a link within the page.
func (m Medium) reference(target string) Span {
	file, anchor, _ := strings.Cut(target, "#")
	source := path.Join("cmd/nodelet/help", file)
	page := func(command, manPage string) Span {
		if m == Man {
			return Span{Text: manPage, Code: true}
		}
		return Span{Text: command, Code: true}
	}
	switch {
	case file == "":
		return Span{}
	case strings.Contains(file, "://"):
		return Span{Text: target}
	case source == "docs/settings.md":
		return page("man nodelet.yaml", "nodelet.yaml(5)")
	case source == "docs/commands.md" && strings.HasPrefix(anchor, "nodelet-"):
		return page("man "+anchor, anchor+"(8)")
	case source == "docs/commands.md":
		return page("man nodelet", "nodelet(8)")
	case strings.HasPrefix(source, "testdata/examples"):
		return Span{Text: "/usr/share/doc/nodelet/" + strings.TrimPrefix(source, "testdata/")}
	case path.Dir(file) == "." && path.Ext(file) == ".md":
		topic := strings.TrimSuffix(path.Base(file), ".md")
		return page("nodelet help "+topic, "nodelet-"+topic+"(7)")
	}
	return Span{Text: source + " in the source tree"}
}

// Plain renders inline Markdown without fonts. In a terminal, code keeps its backquotes.
func (m Medium) Plain(text string) string {
	var b strings.Builder
	for _, s := range m.Spans(text) {
		if s.Code && m == Terminal {
			s.Text = "`" + s.Text + "`"
		}
		b.WriteString(s.Text)
	}
	return b.String()
}
