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

	"nodelet.dev/nodelet/cmd/nodelet/internal/markdown"
)

func parseMarkdown(t *testing.T, path string) []markdown.Block {
	t.Helper()
	text, err := os.ReadFile(path)
	require.NoError(t, err)
	return markdown.Parse(string(text))
}

// anchors returns the fragments that GitHub assigns to headings.
func anchors(blocks []markdown.Block) []string {
	dropped := regexp.MustCompile(`\]\([^)]*\)|[^\pL\pN _-]`)
	var all []string
	for _, b := range blocks {
		if b.Kind != markdown.Heading {
			continue
		}
		base := strings.ReplaceAll(dropped.ReplaceAllString(strings.ToLower(b.Text), ""), " ", "-")
		anchor := base
		for n := 1; slices.Contains(all, anchor); n++ {
			anchor = base + "-" + strconv.Itoa(n)
		}
		all = append(all, anchor)
	}
	return all
}

// brokenLinks returns the relative links and images of a file whose target or anchor does not exist.
func brokenLinks(t *testing.T, path string) []string {
	t.Helper()
	codeOrLink := regexp.MustCompile("`[^`]*`" + `|\]\(([^):]+)\)`)
	var broken []string
	for _, b := range parseMarkdown(t, path) {
		for _, m := range codeOrLink.FindAllStringSubmatch(b.Text+strings.Join(slices.Concat(b.Rows...), " "), -1) {
			if b.Kind == markdown.Code || m[1] == "" {
				continue
			}
			target := path
			file, anchor, _ := strings.Cut(m[1], "#")
			if file != "" {
				target = filepath.Join(filepath.Dir(path), file)
			}
			info, err := os.Stat(target)
			if err == nil && info.IsDir() && anchor != "" {
				target = filepath.Join(target, "README.md")
				_, err = os.Stat(target)
			}
			if err != nil || anchor != "" && filepath.Ext(target) == ".md" && !slices.Contains(anchors(parseMarkdown(t, target)), anchor) {
				broken = append(broken, m[1])
			}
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
	margin := 0 // of the enclosing list item
	for _, b := range markdown.Parse(text) {
		switch {
		case b.Indent >= margin+4:
			problems = append(problems, "indented code: "+b.Text)
		case b.Kind == markdown.Code && b.Marker == "":
			problems = append(problems, "fence without a language: "+b.Text)
		case b.Kind == markdown.Item:
			margin = b.Indent + len(b.Marker) + 1
		default:
			margin = min(margin, b.Indent)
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
