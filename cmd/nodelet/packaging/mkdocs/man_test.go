package main

import (
	"testing"

	"github.com/stretchr/testify/require"
)

// Text must not be interpreted as a roff macro or escape sequence.
func TestEscape(t *testing.T) {
	for given, want := range map[string]string{
		"plain": "plain", "--root-dir": `\-\-root\-dir`, ".so /etc/passwd": `\&.so /etc/passwd`, "'quoted'": `\(aqquoted\(aq`, `a\fBb`: `a\efBb`,
	} {
		require.Equal(t, want, escape(given))
	}
}

// Paragraph breaks and indented blocks are preserved.
func TestProse(t *testing.T) {
	var p page
	p.prose("One\ntwo.\n\nThree:\n\n  x y\n    z\n\nFour.")
	require.Equal(t, "One\ntwo.\n.PP\nThree:\n.PP\n.PP\n.RS 4\n.nf\nx y\n  z\n.fi\n.RE\n.PP\nFour.\n", p.String())
}

// Each command has a page that refers to its parent and its subcommands.
func TestCommandPages(t *testing.T) {
	pages := commandPages(&command{
		Path: "nodelet", Usage: "nodelet [flags]", Short: "Run pods", Example: "  nodelet", Exits: [][2]string{{"0", "Fine."}},
		Commands: []command{{Path: "nodelet run", Usage: "nodelet run [flags]", Short: "Run the agent", Long: "Run.", Example: "  nodelet run"}},
	})
	require.Len(t, pages, 2)
	require.Contains(t, pages["nodelet.8"], "\\fBnodelet\\-run\\fR(8)\nRun the agent.\n")
	require.Contains(t, pages["nodelet.8"], ".SH EXIT STATUS\n.TP\n\\fB0\\fR\nFine.\n")
	require.Contains(t, pages["nodelet-run.8"], ".SH NAME\nnodelet\\-run \\- Run the agent\n.SH SYNOPSIS\n\\fBnodelet run\\fR [flags]\n")
	require.Contains(t, pages["nodelet-run.8"], ".SH SEE ALSO\n\\fBnodelet\\fR(8), \\fBnodelet.yaml\\fR(5)\n")
	require.NotContains(t, pages["nodelet-run.8"], "EXIT STATUS")
}

// Fields have a type, a default and a comment that uses YAML keys. A wrong source directory is an error.
func TestConfigFields(t *testing.T) {
	fields, err := configFields("../../../../internal/apis/config")
	require.NoError(t, err)
	byPath := map[string]field{}
	for _, f := range fields {
		byPath[f.path] = f
	}
	require.Equal(t, "rootDirectory holds the durable state and the directories of the pods.", byPath["rootDirectory"].doc)
	require.Equal(t, "/var/lib/nodelet", byPath["rootDirectory"].value)
	require.Equal(t, "duration", byPath["crashLoopBackOff.maxContainerRestartPeriod"].kind)
	require.Equal(t, "map of string to list of string", byPath["staticPodURLHeader"].kind)
	require.Equal(t, "text", byPath["logging.format"].value)
	require.NotContains(t, byPath, "kind")
	_, err = configFields(t.TempDir())
	require.ErrorContains(t, err, "cannot find the type Configuration in ")
}

func TestGuidePage(t *testing.T) {
	for given, want := range map[string]string{
		"## One\n### Two":            ".SH ONE\n.SS Two\n",
		"[A](pods.md), `--wait`":     ".PP\nA (\\fBnodelet\\-pods(7)\\fR), \\fB\\-\\-wait\\fR\n",
		"- a\n  1. **µ**":            ".IP \\(bu 2\na\n.RS 2\n.IP 1. 3\n\\fB\\[u00B5]\\fR\n.RE\n",
		"```sh\n./a -b 'c'\n```":     ".PP\n.RS 4\n.EX\n\\&./a \\-b \\(aqc\\(aq\n.EE\n.RE\n",
		"|A|B|\n|-|-|\n|`a`|b|":      ".PP\n.RS 0\n.EX\nA  B\n\\-  \\-\na  b\n.EE\n.RE\n",
		"![a](b)\n```mermaid\n```\n": "",
	} {
		require.Contains(t, guidePage(guide{Text: given}), ".SH DESCRIPTION\n"+want+".SH SEE ALSO\n")
	}
}
