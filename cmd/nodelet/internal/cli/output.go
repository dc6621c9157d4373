package cli

import (
	"encoding/json"
	"fmt"
	"io"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/spf13/cobra"
	"sigs.k8s.io/yaml"
)

// Values of the -o flag.
const (
	OutputJSON = "json"
	outputYAML = "yaml"
	OutputWide = "wide"
)

// Output is the -o flag. An empty format selects the default table.
type Output struct {
	Format  string
	allowed []string
}

// AddOutput adds the -o flag. JSON and YAML are always allowed.
func AddOutput(cmd *cobra.Command, more ...string) *Output {
	o := &Output{allowed: append([]string{OutputJSON, outputYAML}, more...)}
	cmd.Flags().VarP(o, "output", "o", "output format: "+strings.Join(o.allowed, ", "))
	MustRegisterCompletion(cmd, "output", cobra.FixedCompletions(o.allowed, cobra.ShellCompDirectiveNoFileComp))
	return o
}

// String implements pflag.Value.
func (o *Output) String() string { return o.Format }

// Type implements pflag.Value.
func (o *Output) Type() string { return "format" }

// Set implements pflag.Value.
func (o *Output) Set(format string) error {
	if !slices.Contains(o.allowed, format) {
		return fmt.Errorf("it must be one of %s", strings.Join(o.allowed, ", "))
	}
	o.Format = format
	return nil
}

// Structured reports whether the format is JSON or YAML.
func (o *Output) Structured() bool { return o.Format == OutputJSON || o.Format == outputYAML }

// Print writes a value as JSON or YAML. Both use the JSON field names.
func (o *Output) Print(w io.Writer, value any) error {
	text, err := json.MarshalIndent(value, "", "  ")
	if err != nil {
		return fmt.Errorf("cannot encode the output: %w", err)
	}
	text = escapeControls(text)
	if o.Format == outputYAML {
		if text, err = yaml.JSONToYAML(text); err != nil {
			return fmt.Errorf("cannot encode the output: %w", err)
		}
		_, err = w.Write(text)
		return err
	}
	_, err = fmt.Fprintf(w, "%s\n", text)
	return err
}

// PrintYAML writes a value as -o yaml does.
func PrintYAML(w io.Writer, value any) error { return (&Output{Format: outputYAML}).Print(w, value) }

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

// PrintDocument prints one value of a stream.
func (o *Output) PrintDocument(w io.Writer, value any) error {
	if o.Format == outputYAML {
		fmt.Fprintln(w, "---")
	}
	return o.Print(w, value)
}
