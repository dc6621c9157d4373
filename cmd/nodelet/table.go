package main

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

// tableLayout lays out rows of tab-separated cells. If they are too wide for the terminal, the last column wraps. If that column would
// be too narrow, it moves below its row, in all rows, and so do as many of the preceding columns as necessary.
type tableLayout struct {
	header   string // the row with the names of the columns
	width    int    // of the terminal, or 0
	cellMin  int    // the minimum width of a column, including the gap
	movedMin int    // how many columns move on a terminal even if the rows would fit
}

// printTable writes a table whose first row is the header.
func printTable(w io.Writer, rows []string) error {
	return tableLayout{header: rows[0], width: widthOf(w)}.print(w, rows)
}

func (t tableLayout) print(w io.Writer, rows []string) error {
	_, err := io.WriteString(w, strings.Join(t.format(rows), ""))
	return err
}

// format returns the text of each row, with a final newline.
func (t tableLayout) format(rows []string) []string {
	lines := t.align(rows)
	if len(rows) == 0 || t.width == 0 {
		return lines
	}
	if t.movedMin == 0 && t.fits(lines) {
		return lines
	}
	names := strings.Split(t.header, "\t")
	cells := make([][]string, len(rows))
	for i, row := range rows {
		cells[i] = strings.SplitN(row, "\t", len(names))
		cells[i] = append(cells[i], make([]string, len(names)-len(cells[i]))...)
	}
	if lines, ok := t.wrapLastColumn(cells); ok && t.movedMin == 0 {
		return lines
	}
	return t.moveLastColumns(cells, names)
}

// align returns a line for each row, with a final newline.
func (t tableLayout) align(rows []string) []string {
	var text strings.Builder
	table := tabwriter.NewWriter(&text, t.cellMin, 8, 3, ' ', 0)
	for _, row := range rows {
		_, _ = io.WriteString(table, row+"\n") // a Builder cannot fail
	}
	_ = table.Flush()
	return slices.Collect(strings.Lines(text.String()))
}

// alignFirst aligns the first n columns. Each line ends where the next column would begin.
func (t tableLayout) alignFirst(cells [][]string, n int) []string {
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

func (t tableLayout) fits(texts []string) bool {
	for line := range strings.SplitSeq(strings.Join(texts, "\n"), "\n") {
		if utf8.RuneCountInString(strings.TrimRight(line, " ")) > t.width {
			return false
		}
	}
	return true
}

// wrapLastColumn wraps the last cells in their column, and reports whether they have enough room there.
func (t tableLayout) wrapLastColumn(cells [][]string) (lines []string, ok bool) {
	last := len(cells[0]) - 1
	lines = t.alignFirst(cells, last)
	start := utf8.RuneCountInString(lines[0])
	for i, row := range cells {
		lines[i] = wrap.Line(lines[i], strings.Repeat(" ", start), row[last], t.width) + "\n"
	}
	return lines, last == 0 || t.width-start >= wrappedColumnMin && t.fits(lines)
}

func (t tableLayout) moveLastColumns(cells [][]string, names []string) []string {
	if t.movedMin == 0 {
		t.cellMin = 0 // the room is needed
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
			lines[i] += wrap.Line(movedIndent, movedIndent, moved, t.width) + "\n"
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
