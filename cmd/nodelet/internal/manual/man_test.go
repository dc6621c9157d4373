package manual

import (
	"strings"
	"testing"

	"github.com/spf13/cobra"
	"github.com/stretchr/testify/require"
)

// description returns the roff of a page's DESCRIPTION section.
func description(t *testing.T, roff string) string {
	t.Helper()
	_, rest, found := strings.Cut(roff, ".SH DESCRIPTION\n")
	require.True(t, found, roff)
	text, _, _ := strings.Cut(rest, ".SH SEE ALSO\n")
	return strings.TrimSpace(text)
}

func proseRoff(t *testing.T, text string) string {
	t.Helper()
	p := NewManPage("a", 8, "b")
	p.Section("DESCRIPTION")
	p.Prose(text)
	return description(t, p.Roff())
}

// Text is interpreted neither as Markdown nor as a roff macro or escape sequence.
func TestTextStaysText(t *testing.T) {
	for given, want := range map[string]string{
		"plain":                "plain",
		"--root-dir":           `\-\-root\-dir`,
		".so /etc/passwd":      `\&.so /etc/passwd`,
		"'quoted'":             `\&\(aqquoted\(aq`,
		`a\fBb`:                `a\\fBb`,
		"<none> &lt; [a](b)":   "<none> &lt; [a](b)",
		"*a* _b_ **c** `d`":    `*a* _b_ **c** \(gad\(ga`,
		"# a\n- b\n: c\n> d\n": "# a\n\\- b\n: c\n> d",
		"~^µ":                  `\(ti\(ha\[u00B5]`,
	} {
		require.Equal(t, want, proseRoff(t, given))
	}
}

// Paragraph breaks and indented blocks are preserved.
func TestProse(t *testing.T) {
	require.Equal(t, "One\ntwo\\&.\n\n.PP\nThree:\n\n.PP\n.EX\n    x y\n      z\n.EE\n\n.PP\nFour\\&.",
		proseRoff(t, "One\ntwo.\n\nThree:\n\n  x y\n    z\n\nFour."))
}

// Each command has a page that refers to its parent and its subcommands.
func TestCommandPages(t *testing.T) {
	root := &cobra.Command{Use: "nodelet", Short: "Run pods", Example: "  nodelet"}
	run := &cobra.Command{Use: "run", Short: "Run the agent", Long: "Run.", Example: "  nodelet run", Run: func(*cobra.Command, []string) {}}
	run.Flags().StringP("file", "f", "a", "read `FILE`")
	root.AddCommand(run, &cobra.Command{Use: "secret", Hidden: true, Run: run.Run})
	files := Program{Root: root, Exits: [][2]string{{"0", "Fine"}}}.Files()
	require.Len(t, files, 3)
	require.Contains(t, files["commands.md"], "| `-f`, `--file FILE` | `a` | read FILE |\n")

	rootPage := files["man/man8/nodelet.8"]
	require.Contains(t, rootPage, "\\fBnodelet\\-run\\fP(8)\nRun the agent")
	require.Contains(t, rootPage, ".SH EXIT STATUS\n.TP\n\\fB0\\fP\nFine\n")

	runPage := files["man/man8/nodelet-run.8"]
	require.Contains(t, runPage, ".SH NAME\nnodelet\\-run \\- Run the agent\n\n.SH SYNOPSIS\n\\fBnodelet run\\fP [flags]\n")
	require.Contains(t, runPage, ".TP\n\\fB\\-f\\fP, \\fB\\-\\-file\\fP \\fIFILE\\fP\nread FILE (default a)\n")
	require.Contains(t, runPage, ".SH SEE ALSO\n\\fBnodelet\\fP(8), \\fBnodelet\\&.yaml\\fP(5)\n")
	require.NotContains(t, runPage, "EXIT STATUS")
}

func TestGuidePage(t *testing.T) {
	for given, want := range map[string]string{
		"## One\n### Two":            ".SH ONE\n.SS Two",
		"[A](pods.md), `--wait`":     "A (\\fBnodelet\\-pods(7)\\fP), \\fB\\-\\-wait\\fP",
		"- a\n  1. **µ**":            ".IP \\(bu 2\na\n.RS\n.IP \"  1.\" 5\n\\fB\\[u00B5]\\fP\n.RE",
		"```sh\n./a -b 'c'\n```":     ".PP\n.EX\n    ./a \\-b \\(aqc\\(aq\n.EE",
		"|A|B|\n|-|-|\n|`a`|b|":      ".PP\n.EX\nA  B\n\\-  \\-\na  b\n.EE",
		"![a](b)\n```mermaid\n```\n": "",
	} {
		require.Equal(t, want, description(t, guidePage(Guide{Text: given})))
	}
}
