package markdown

import "strings"

const (
	columnGap = 2
	// minWrappedColumn is the narrowest column in which wrapped text is still easy to read.
	minWrappedColumn = 24
)

// TableLines lays out the rows of a table block as aligned columns or, if those cannot fit the width, as records.
func TableLines(rows [][]string, width int) []string {
	widths, ok := columnWidths(rows, width)
	if !ok {
		return records(rows, width)
	}
	rule := make([]string, len(widths))
	for i, w := range widths {
		rule[i] = strings.Repeat("-", w)
	}
	header := append(rowLines(rows[0], widths), rowLines(rule, widths)...)
	var compact, spaced []string
	for _, row := range rows[1:] {
		lines := rowLines(row, widths)
		compact = append(compact, lines...)
		spaced = append(append(spaced, ""), lines...)
	}
	for _, row := range rows[1:] {
		if length(row[0]) > widths[0] { // the first column wraps, so it no longer shows where a row starts
			return append(header, spaced[1:]...)
		}
	}
	return append(header, compact...)
}

// columnWidths narrows the widest columns until the table fits, without breaking words or commands.
func columnWidths(rows [][]string, width int) (widths []int, ok bool) {
	widths = make([]int, len(rows[0]))
	longestWord := make([]int, len(widths))
	total := -columnGap
	for i := range widths {
		for _, row := range rows {
			widths[i] = max(widths[i], length(row[i]))
			for _, word := range fill(row[i], 1) {
				longestWord[i] = max(longestWord[i], length(word))
			}
		}
		total += widths[i] + columnGap
	}
	for ; total > width; total-- {
		widest := -1
		for i, w := range widths {
			if w > max(longestWord[i], minWrappedColumn) && (widest < 0 || w >= widths[widest]) {
				widest = i
			}
		}
		if widest < 0 {
			return nil, false
		}
		widths[widest]--
	}
	return widths, true
}

func rowLines(row []string, widths []int) []string {
	var lines []string
	start := 0
	for i, cell := range row {
		for j, part := range fill(cell, widths[i]) {
			if j == len(lines) {
				lines = append(lines, "")
			}
			if part != "" {
				lines[j] += spaces(start-length(lines[j])) + part
			}
		}
		start += widths[i] + columnGap
	}
	return lines
}

// records lists each row as "header: cell" lines, indented below the first.
func records(rows [][]string, width int) []string {
	var lines []string
	for n, row := range rows[1:] {
		if n > 0 {
			lines = append(lines, "")
		}
		for i, cell := range row {
			if cell == "" {
				continue
			}
			if header := rows[0][i]; header != "" {
				cell = header + ": " + cell
			}
			field := fill(cell, width-4)
			lines = append(lines, spaces(2*min(i, 1))+field[0])
			lines = append(lines, hang(spaces(4), field[1:])...)
		}
	}
	return lines
}
