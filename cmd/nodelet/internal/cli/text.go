package cli

import (
	"cmp"
	"fmt"
	"io"
	"os"
	"strings"

	"github.com/spf13/cobra"
	"golang.org/x/term"

	"nodelet.dev/nodelet/cmd/nodelet/internal/wrap"
	"nodelet.dev/nodelet/internal/host/printable"
	"nodelet.dev/nodelet/internal/telemetry/logging"
)

// PrintNotes prints each note on a line of standard error.
func PrintNotes(cmd *cobra.Command, notes ...string) {
	for _, note := range notes {
		PrintLabeled(cmd.ErrOrStderr(), "Note:", printable.Line(note))
	}
}

// PrintWarnings prints each warning on a line of standard error.
func PrintWarnings(cmd *cobra.Command, warnings ...string) {
	for _, w := range warnings {
		PrintLabeled(cmd.ErrOrStderr(), "Warning:", printable.Line(w))
	}
}

// UseColor reports whether w is a terminal with colors enabled.
func UseColor(w io.Writer) bool {
	f, is := w.(*os.File)
	return is && term.IsTerminal(int(f.Fd())) && logging.Color(os.Getenv)
}

// PrintField prints a line after a label, which may be empty. On a terminal, it breaks the line between words.
func PrintField(w io.Writer, label, text string) {
	const indent = "         "
	fmt.Fprintln(w, wrap.Line(fmt.Sprintf("%-*s", len(indent), label), indent, text, WidthOf(w)))
}

// PrintLabeled prints a line after a label such as "Warning:". On a terminal, further lines begin below the text.
func PrintLabeled(w io.Writer, label, text string) {
	fmt.Fprintln(w, wrap.Labeled(label, text, WidthOf(w)))
}

// PrintSentence prints a line without a label. On a terminal, further lines are indented.
func PrintSentence(w io.Writer, text string) { fmt.Fprintln(w, wrap.Line("", "  ", text, WidthOf(w))) }

// WidthOf returns the width of the terminal behind w, or 0 for a file or pipe.
func WidthOf(w io.Writer) int {
	if f, ok := logging.Unwrap(w).(*os.File); ok {
		if width, _, err := term.GetSize(int(f.Fd())); err == nil {
			return cmp.Or(width, 80) // a serial console reports no size
		}
	}
	return 0
}

// ImageName keeps the tag of an image visible on a terminal, at the cost of its registry and most of its digest. A width of 0 means
// a file or a pipe.
func ImageName(image string, width int) string {
	if width == 0 {
		return image
	}
	if registry, rest, found := strings.Cut(image, "/"); found && strings.ContainsAny(registry, ".:") {
		image = "…/" + rest
	}
	return printable.Image(image)
}

// WithDetail returns "text: detail", or only the text if the detail is empty.
func WithDetail(text, detail string) string {
	if detail == "" {
		return text
	}
	return text + ": " + detail
}
