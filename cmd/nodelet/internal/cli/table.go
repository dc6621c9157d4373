package cli

import (
	"io"
	"slices"
	"strings"
	"text/tabwriter"
	"unicode/utf8"

	"nodelet.dev/nodelet/cmd/nodelet/internal/wrap"
)

const (
	// wrappedColumnMin is the narrowest last column in which wrapped text is still easy to read.
	wrappedColumnMin = 40
	// movedIndent begins the lines of the cells that have moved below their row.
	movedIndent = "    "
)

// TableLayout lays out rows of tab-separated cells. If they are too wide for the terminal, the last column wraps. If that column would
// be too narrow, it moves below its row, in all rows, and so do as many of the preceding columns as necessary.
type TableLayout struct {
	Header   string // the row with the names of the columns
	Width    int    // of the terminal, or 0
	CellMin  int    // the minimum width of a column, including the gap
	MovedMin int    // how many columns move on a terminal even if the rows would fit
}

// PrintTable writes a table whose first row is the header.
func PrintTable(w io.Writer, rows []string) error {
	return TableLayout{Header: rows[0], Width: WidthOf(w)}.Print(w, rows)
}

// Print writes the rows.
func (t TableLayout) Print(w io.Writer, rows []string) error {
	_, err := io.WriteString(w, strings.Join(t.Format(rows), ""))
	return err
}

// Format returns the text of each row, with a final newline.
func (t TableLayout) Format(rows []string) []string {
	lines := t.align(rows)
	if len(rows) == 0 || t.Width == 0 {
		return lines
	}
	if t.MovedMin == 0 && t.fits(lines) {
		return lines
	}
	names := strings.Split(t.Header, "\t")
	cells := make([][]string, len(rows))
	for i, row := range rows {
		cells[i] = strings.SplitN(row, "\t", len(names))
		cells[i] = append(cells[i], make([]string, len(names)-len(cells[i]))...)
	}
	if lines, ok := t.wrapLastColumn(cells); ok && t.MovedMin == 0 {
		return lines
	}
	return t.moveLastColumns(cells, names)
}

// align returns a line for each row, with a final newline.
func (t TableLayout) align(rows []string) []string {
	var text strings.Builder
	table := tabwriter.NewWriter(&text, t.CellMin, 8, 3, ' ', 0)
	for _, row := range rows {
		_, _ = io.WriteString(table, row+"\n") // a Builder cannot fail
	}
	_ = table.Flush()
	return slices.Collect(strings.Lines(text.String()))
}

// alignFirst aligns the first n columns. Each line ends where the next column would begin.
func (t TableLayout) alignFirst(cells [][]string, n int) []string {
	rows := make([]string, len(cells))
	for i, row := range cells {
		rows[i] = strings.Join(append(slices.Clone(row[:n]), ""), "\t")
	}
	lines := t.align(rows)
	for i := range lines {
		lines[i] = strings.TrimSuffix(lines[i], "\n")
	}
	return lines
}

func (t TableLayout) fits(texts []string) bool {
	for line := range strings.SplitSeq(strings.Join(texts, "\n"), "\n") {
		if utf8.RuneCountInString(strings.TrimRight(line, " ")) > t.Width {
			return false
		}
	}
	return true
}

// wrapLastColumn wraps the last cells in their column, and reports whether they have enough room there.
func (t TableLayout) wrapLastColumn(cells [][]string) (lines []string, ok bool) {
	last := len(cells[0]) - 1
	lines = t.alignFirst(cells, last)
	start := utf8.RuneCountInString(lines[0])
	for i, row := range cells {
		lines[i] = wrap.Line(lines[i], strings.Repeat(" ", start), row[last], t.Width) + "\n"
	}
	return lines, last == 0 || t.Width-start >= wrappedColumnMin && t.fits(lines)
}

func (t TableLayout) moveLastColumns(cells [][]string, names []string) []string {
	if t.MovedMin == 0 {
		t.CellMin = 0 // the room is needed
	}
	kept := max(len(names)-1, 1)
	for kept > 1 && !t.fits(t.alignFirst(cells, kept)) {
		kept--
	}
	lines := t.alignFirst(cells, kept)
	for i, row := range cells {
		if lines[i] = strings.TrimRight(lines[i], " "); lines[i] != "" { // a row that continues the previous one has only its last cell
			lines[i] += "\n"
		}
		if moved := movedText(row[kept:], names[kept:]); moved != "" {
			lines[i] += wrap.Line(movedIndent, movedIndent, moved, t.Width) + "\n"
		}
	}
	return lines
}

// movedText joins the cells that have moved below their row. If several columns have moved, each cell gets the name of its column, and
// the header omits them.
func movedText(cells, names []string) string {
	var parts []string
	for i, cell := range cells {
		switch {
		case cell == "" || cell == "-":
		case len(cells) == 1:
			parts = append(parts, cell)
		case cell != names[i]:
			parts = append(parts, names[i]+": "+cell)
		}
	}
	return strings.Join(parts, "   ")
}
