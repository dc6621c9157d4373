package main

import (
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"github.com/yuin/goldmark/ast"

	"nodelet.dev/nodelet/cmd/nodelet/internal/markdown"
)

func readMarkdown(t *testing.T, path string) []byte {
	t.Helper()
	source, err := os.ReadFile(path)
	require.NoError(t, err)
	return source
}

// descendants returns the nodes below a node, in document order.
func descendants(parent ast.Node) []ast.Node {
	var nodes []ast.Node
	for node := parent.FirstChild(); node != nil; node = node.NextSibling() {
		nodes = append(append(nodes, node), descendants(node)...)
	}
	return nodes
}

// anchors returns the fragments that GitHub assigns to headings.
func anchors(source []byte) []string {
	dropped := regexp.MustCompile(`\]\([^)]*\)|[^\pL\pN _-]`)
	var all []string
	for _, node := range descendants(markdown.Parse(source)) {
		if node.Kind() != ast.KindHeading {
			continue
		}
		title := strings.ToLower(string(node.Lines().Value(source)))
		base := strings.ReplaceAll(dropped.ReplaceAllString(title, ""), " ", "-")
		anchor := base
		for n := 1; slices.Contains(all, anchor); n++ {
			anchor = base + "-" + strconv.Itoa(n)
		}
		all = append(all, anchor)
	}
	return all
}

// relativeLinks returns the targets of the links and images that are not URLs.
func relativeLinks(source []byte) []string {
	var links []string
	for _, node := range descendants(markdown.Parse(source)) {
		switch node := node.(type) {
		case *ast.Link:
			links = append(links, string(node.Destination))
		case *ast.Image:
			links = append(links, string(node.Destination))
		}
	}
	return slices.DeleteFunc(links, func(link string) bool { return strings.Contains(link, ":") })
}

// brokenLinks returns the relative links and images of a file whose target or anchor does not exist.
func brokenLinks(t *testing.T, path string) []string {
	t.Helper()
	var broken []string
	for _, link := range relativeLinks(readMarkdown(t, path)) {
		target := path
		file, anchor, _ := strings.Cut(link, "#")
		if file != "" {
			target = filepath.Join(filepath.Dir(path), file)
		}
		info, err := os.Stat(target)
		if err == nil && info.IsDir() && anchor != "" {
			target = filepath.Join(target, "README.md")
			_, err = os.Stat(target)
		}
		namesHeading := anchor != "" && filepath.Ext(target) == ".md"
		if err != nil || namesHeading && !slices.Contains(anchors(readMarkdown(t, target)), anchor) {
			broken = append(broken, link)
		}
	}
	return broken
}

func TestMarkdownLinksResolve(t *testing.T) {
	files := 0
	require.NoError(t, filepath.WalkDir("../..", func(path string, d fs.DirEntry, err error) error {
		require.NoError(t, err)
		if d.IsDir() && (path == "../../bin" || d.Name() == ".git") {
			return filepath.SkipDir
		}
		if filepath.Ext(path) == ".md" {
			files++
			for _, link := range brokenLinks(t, path) {
				t.Errorf("%s: broken link to %s", path, link)
			}
		}
		return nil
	}))
	require.Greater(t, files, len(guides()))
}

// styleProblems finds code without a fence or a language.
func styleProblems(text string) []string {
	var problems []string
	source := []byte(text)
	code := func(node ast.Node) string { return strings.TrimSpace(string(node.Lines().Value(source))) }
	for _, node := range descendants(markdown.Parse(source)) {
		switch node := node.(type) {
		case *ast.CodeBlock:
			problems = append(problems, "indented code: "+code(node))
		case *ast.FencedCodeBlock:
			if node.Language(source) == nil {
				problems = append(problems, "fence without a language: "+code(node))
			}
		}
	}
	return problems
}

func TestMarkdownStyle(t *testing.T) {
	t.Run("README", func(t *testing.T) { require.Empty(t, styleProblems(readme(t))) })
	for _, g := range guides() {
		t.Run(g.Topic, func(t *testing.T) {
			require.Empty(t, styleProblems(g.Text))
			require.Empty(t, regexp.MustCompile(`nodelet\s+help\s+[a-z-]+`).FindAllString(g.Text, -1), "link to the guide instead")
		})
	}
}

func TestMarkdownChecksFindMistakes(t *testing.T) {
	path := filepath.Join(t.TempDir(), "README.md")
	text := "# `A`, b\n# A b\n[x](#a-b) [x](README.md#a-b-1) [x](#c) `[x](code)` [x](https://a.test)\n![x](b.svg)\n|[x](c.md)|\n|-|\n" +
		"[x](.#a-b) [x](.#c) [x](..) [x](..#a-b)\n"
	require.NoError(t, os.WriteFile(path, []byte(text), 0o600))
	require.Equal(t, []string{"#c", "b.svg", "c.md", ".#c", "..#a-b"}, brokenLinks(t, path))
	require.Equal(t, []string{"indented code: e", "fence without a language: f"},
		styleProblems("- a\n  - b\n\n    c\n\nd\n\n    e\n\n```\nf\n```\n"))
}
