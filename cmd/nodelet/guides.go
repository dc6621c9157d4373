package main

import (
	"embed"
	"fmt"
	"strings"

	"nodelet.dev/nodelet/cmd/nodelet/internal/markdown"
)

// guideWidth is the width at which guides wrap.
const guideWidth = 112

// guide is a text on one topic, in Markdown.
type guide struct {
	Topic string `json:"topic"`
	Title string `json:"title"`
	Text  string `json:"text"` // without its title
}

//go:embed help/*.md
var guideFiles embed.FS

// guides returns all guides by topic.
func guides() []guide {
	files, _ := guideFiles.ReadDir("help") // embedded, so it cannot fail
	all := make([]guide, 0, len(files))
	for _, f := range files {
		text, _ := guideFiles.ReadFile("help/" + f.Name())
		title, body, _ := strings.Cut(string(text), "\n")
		all = append(all, guide{strings.TrimSuffix(f.Name(), ".md"), strings.TrimPrefix(title, "# "), strings.TrimSpace(body)})
	}
	return all
}

func guideList() string {
	var b strings.Builder
	for _, g := range guides() {
		fmt.Fprintf(&b, "\n  %-16s  %s", g.Topic, g.Title)
	}
	return b.String()
}

// plainText renders the guide for a terminal.
func (g guide) plainText() string {
	return markdown.Text("# "+g.Title+"\n\n"+g.Text, guideWidth)
}
