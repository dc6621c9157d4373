package main

import (
	"cmp"
	"io"
	"os"
	"strings"
	"text/tabwriter"

	"golang.org/x/sys/unix"

	"nodelet.dev/nodelet/internal/telemetry/logging"
)

// newTable returns a writer that aligns tab-separated cells.
func newTable(w io.Writer) *tabwriter.Writer { return tabwriter.NewWriter(w, 0, 8, 3, ' ', 0) }

// printFitted writes a table. On a terminal it truncates rows that would wrap, as systemctl does,
// and names the command that shows the full text.
func printFitted(w io.Writer, rows []string, command string) error {
	var aligned strings.Builder
	table := newTable(&aligned)
	_, _ = io.WriteString(table, strings.Join(rows, "\n")+"\n") // a Builder cannot fail
	_ = table.Flush()
	width, hint := widthOf(w), ""
	lines := strings.Split(aligned.String(), "\n")
	for i, line := range lines {
		if runes := []rune(line); width > 0 && len(runes) > width {
			lines[i], hint = string(runes[:width-1])+"…", "For the full text, run: "+command+"\n"
		}
	}
	_, err := io.WriteString(w, strings.Join(lines, "\n")+hint)
	return err
}

// widthOf returns the width of the terminal behind w, or 0 for a file or pipe.
func widthOf(w io.Writer) int {
	if f, ok := logging.Unwrap(w).(*os.File); ok {
		if size, err := unix.IoctlGetWinsize(int(f.Fd()), unix.TIOCGWINSZ); err == nil {
			return cmp.Or(int(size.Col), 80) // a serial console reports no size
		}
	}
	return 0
}
