package main

import (
	"embed"
	"fmt"
	"strings"

	"nodelet.dev/nodelet/cmd/nodelet/internal/manual"
	"nodelet.dev/nodelet/cmd/nodelet/internal/markdown"
)

// guideWidth is the width at which guides wrap.
const guideWidth = 112

//go:embed help/*.md
var guideFiles embed.FS

// guides returns all guides by topic.
func guides() []manual.Guide {
	files, _ := guideFiles.ReadDir("help") // embedded, so it cannot fail
	all := make([]manual.Guide, 0, len(files))
	for _, f := range files {
		text, _ := guideFiles.ReadFile("help/" + f.Name())
		title, body, _ := strings.Cut(string(text), "\n")
		all = append(all, manual.Guide{
			Topic: strings.TrimSuffix(f.Name(), ".md"), Title: strings.TrimPrefix(title, "# "), Text: strings.TrimSpace(body),
		})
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

// guideText renders a guide for a terminal.
func guideText(g manual.Guide) string {
	return markdown.Text("# "+g.Title+"\n\n"+g.Text, guideWidth)
}
