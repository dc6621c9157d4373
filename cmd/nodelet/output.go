package main

import (
	"cmp"
	"encoding/json"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/spf13/cobra"
	"golang.org/x/sys/unix"
	"sigs.k8s.io/yaml"

	"nodelet.dev/nodelet/cmd/nodelet/internal/wrap"
	"nodelet.dev/nodelet/internal/telemetry/logging"
)

// Values of the -o flag.
const (
	outputJSON = "json"
	outputYAML = "yaml"
	outputWide = "wide"
)

// output is the -o flag. An empty format selects the default table.
type output struct {
	format  string
	allowed []string
}

// addOutput adds the -o flag. JSON and YAML are always allowed.
func addOutput(cmd *cobra.Command, more ...string) *output {
	o := &output{allowed: append([]string{outputJSON, outputYAML}, more...)}
	cmd.Flags().VarP(o, "output", "o", "output format: "+strings.Join(o.allowed, ", "))
	mustRegisterCompletion(cmd, "output", cobra.FixedCompletions(o.allowed, cobra.ShellCompDirectiveNoFileComp))
	return o
}

// String implements pflag.Value.
func (o *output) String() string { return o.format }

// Type implements pflag.Value.
func (o *output) Type() string { return "format" }

// Set implements pflag.Value.
func (o *output) Set(format string) error {
	if !slices.Contains(o.allowed, format) {
		return fmt.Errorf("it must be one of %s", strings.Join(o.allowed, ", "))
	}
	o.format = format
	return nil
}

// structured reports whether the format is JSON or YAML.
func (o *output) structured() bool { return o.format == outputJSON || o.format == outputYAML }

// print writes a value as JSON or YAML. Both use the JSON field names.
func (o *output) print(w io.Writer, value any) error {
	text, err := json.MarshalIndent(value, "", "  ")
	if err != nil {
		return fmt.Errorf("cannot encode the output: %w", err)
	}
	if text = escapeControls(text); o.format == outputYAML {
		if text, err = yaml.JSONToYAML(text); err != nil {
			return fmt.Errorf("cannot encode the output: %w", err)
		}
		_, err = w.Write(text)
		return err
	}
	_, err = fmt.Fprintf(w, "%s\n", text)
	return err
}

// escapeControls escapes the characters that JSON allows in a string, but YAML and terminals do not.
func escapeControls(text []byte) []byte {
	out := make([]byte, 0, len(text))
	for _, r := range string(text) {
		if r >= 0x7f && r <= 0x9f || r == 0xfeff || r == 0xfffe || r == 0xffff {
			out = fmt.Appendf(out, `\u%04x`, r)
		} else {
			out = utf8.AppendRune(out, r)
		}
	}
	return out
}

// printDocument prints one value of a stream.
func (o *output) printDocument(w io.Writer, value any) error {
	if o.format == outputYAML {
		fmt.Fprintln(w, "---")
	}
	return o.print(w, value)
}

// printWrapped prints a line after a label, which may be empty. On a terminal, it breaks the line between words.
func printWrapped(w io.Writer, label, text string) {
	const indent = "         "
	fmt.Fprintln(w, wrap.Line(fmt.Sprintf("%-*s", len(indent), label), indent, text, widthOf(w)))
}

// printLabeled prints a line after a label such as "Warning:". On a terminal, further lines begin below the text.
func printLabeled(w io.Writer, label, text string) {
	fmt.Fprintln(w, wrap.Labeled(label, text, widthOf(w)))
}

// printSentence prints a line without a label. On a terminal, further lines are indented.
func printSentence(w io.Writer, text string) { fmt.Fprintln(w, wrap.Line("", "  ", text, widthOf(w))) }

// widthOf returns the width of the terminal behind w, or 0 for a file or pipe.
func widthOf(w io.Writer) int {
	if f, ok := logging.Unwrap(w).(*os.File); ok {
		if size, err := unix.IoctlGetWinsize(int(f.Fd()), unix.TIOCGWINSZ); err == nil {
			return cmp.Or(int(size.Col), 80) // a serial console reports no size
		}
	}
	return 0
}
