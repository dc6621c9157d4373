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

// link returns the label of a link, followed by a reference to its target.
func (m Medium) link(label []Span, target string) []Span {
	ref := m.reference(target)
	if ref.Text == "" {
		return label
	}
	text := Man.Plain(label) // without backquotes
	namesFile := strings.Contains(text, ".") && strings.HasSuffix(ref.Text, "/"+text)
	if text == ref.Text || namesFile {
		return []Span{ref} // the label would only repeat it
	}
	return append(label, Span{Text: " ("}, ref, Span{Text: ")"})
}

// reference tells where to find a link's target on an installed system. It is empty for a link within the page.
func (m Medium) reference(target string) Span {
	file, anchor, _ := strings.Cut(target, "#")
	source := path.Join("docs", file)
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
	case source == "CHANGELOG.md" || strings.HasPrefix(source, "testdata/examples"):
		return Span{Text: "/usr/share/doc/nodelet/" + strings.TrimPrefix(source, "testdata/")}
	case path.Dir(file) == "." && path.Ext(file) == ".md":
		topic := strings.TrimSuffix(path.Base(file), ".md")
		return page("nodelet help "+topic, "nodelet-"+topic+"(7)")
	}
	return Span{Text: source + " in the source tree"}
}
