package main

import (
	"fmt"
	"regexp"
	"testing"

	"github.com/stretchr/testify/require"
)

// Each headline has the form "nodelet's figure (the peer's figure)", and repeats a row of the benchmark.
func TestReadmeFiguresAreThoseOfTheBenchmark(t *testing.T) {
	guide, _ := findGuide("performance")
	medians := regexp.MustCompile(` \([^)]*\) \|`).ReplaceAllString(guide.Text, " |")
	headline := regexp.MustCompile(`([\d.]+) (?:m?s|MB|% of a core) \((?:the kubelet: |Kubernetes: )?([\d.]+) (?:m?s|MB|%)\)`)
	figures := headline.FindAllStringSubmatch(readme(t), -1)
	rows := []string{
		"typical application, from `apply` until ready, s", "daemons with ten applications, MB",
		"start of a pod, ms", "restart, ms", "100 idle pods, % of a core", "file removed, until stopped, ms",
	}
	require.Len(t, figures, len(rows))
	for i, row := range rows {
		own, kubelet := regexp.QuoteMeta(figures[i][1]), regexp.QuoteMeta(figures[i][2])
		pattern := fmt.Sprintf(`(?m)^\| %s \|( \d+ \|)? %s \| %s \|`, row, own, kubelet)
		require.True(t, regexp.MustCompile(pattern).MatchString(medians), "the row %q does not say %s", row, figures[i][0])
	}
	require.Contains(t, readme(t), "The kubelet [removes pods faster]")
}

func TestInstallationNamesTheTestedSystemsAndGo(t *testing.T) {
	guide, _ := findGuide("installation")
	for _, system := range []string{"debian-12", "debian-13", "arm64"} {
		result := readMarkdown(t, "../../internal/test/vm/"+system+"-result.txt")
		require.NotContains(t, string(result), "failed:", system)
		m := regexp.MustCompile(`(amd64|arm64)\)?\nDebian GNU/Linux (\d+) .* containerd (\d+\.\d+)`).FindSubmatch(result)
		require.NotNil(t, m, system)
		require.Contains(t, guide.Text, fmt.Sprintf("| Debian %s on %s, with its containerd %s |", m[2], m[1], m[3]))
	}
	goVersion := regexp.MustCompile(`(?m)^go (.*)`).FindSubmatch(readMarkdown(t, "../../go.mod"))[1]
	for _, page := range []string{guide.Text, readme(t)} {
		require.Contains(t, page, "nodelet is tested on Debian 12 and 13 on amd64")
		require.Contains(t, page, fmt.Sprintf("Go %s or later", goVersion))
	}
}
