package markdown

import "strings"

// Kind is the type of a block.
type Kind int

// The kinds of blocks.
const (
	Paragraph Kind = iota
	Heading
	Item
	Code
	Table
	Picture // an image or a Mermaid diagram
)

// Block is a part of a document that starts on a new line.
type Block struct {
	Kind   Kind
	Indent int        // leading spaces, which nest a block in a list
	Marker string     // a heading's hashes, an item's bullet or number, or the language of code
	Text   string     // verbatim lines for code, otherwise one line of inline Markdown
	Rows   [][]string // a table's header and rows, all of the same length
}

// Parse splits a document into blocks. Unsupported syntax is treated as a paragraph.
func Parse(document string) []Block {
	var blocks []Block
	inProse := false
	for lines := strings.Split(document, "\n"); len(lines) > 0; {
		if strings.TrimSpace(lines[0]) == "" {
			lines, inProse = lines[1:], false
			continue
		}
		b, used := nextBlock(lines)
		if inProse && b.continues(blocks[len(blocks)-1]) {
			blocks[len(blocks)-1].Text += " " + strings.TrimSpace(lines[0])
		} else {
			blocks = append(blocks, b)
		}
		lines, inProse = lines[used:], b.Kind == Paragraph || b.Kind == Item
	}
	return blocks
}

// continues reports whether b is another line of the preceding prose. Such a line may start with a number that ends
// a sentence.
func (b Block) continues(prose Block) bool {
	if b.Kind != Item || b.Marker == "-" || b.Marker == "1." {
		return b.Kind == Paragraph
	}
	return b.Indent > prose.Indent || b.Indent == prose.Indent && prose.Kind == Paragraph
}

// nextBlock parses the block that starts at the first line, and returns the number of lines consumed.
func nextBlock(lines []string) (Block, int) {
	line := strings.TrimSpace(lines[0])
	b := Block{Indent: len(lines[0]) - len(strings.TrimLeft(lines[0], " ")), Text: line}
	first, rest, _ := strings.Cut(line, " ")
	switch {
	case strings.HasPrefix(line, "```"):
		return parseFence(lines, b.Indent)
	case line[0] == '|' && len(lines) > 1 && isTableRule(lines[1]):
		rows := parseRows(lines)
		return Block{Kind: Table, Indent: b.Indent, Rows: rows}, len(rows) + 1
	case strings.HasPrefix(line, "![") && strings.HasSuffix(line, ")"):
		b.Kind = Picture
	case strings.Trim(first, "#") == "":
		b.Kind, b.Marker, b.Text = Heading, first, rest
	case first == "-" || first == "*":
		b.Kind, b.Marker, b.Text = Item, "-", rest
	case len(first) > 1 && strings.TrimLeft(first, "0123456789") == ".":
		b.Kind, b.Marker, b.Text = Item, first, rest
	}
	return b, 1
}

func parseFence(lines []string, indent int) (Block, int) {
	language := strings.TrimLeft(strings.TrimSpace(lines[0]), "`")
	fence := strings.TrimSuffix(strings.TrimSpace(lines[0]), language)
	var body []string
	for _, line := range lines[1:] {
		if strings.TrimSpace(line) == fence {
			break
		}
		body = append(body, strings.TrimPrefix(line, lines[0][:indent]))
	}
	b := Block{Kind: Code, Indent: indent, Marker: language, Text: strings.Join(body, "\n")}
	if language == "mermaid" {
		b.Kind = Picture
	}
	return b, min(len(body)+2, len(lines))
}

func isTableRule(line string) bool {
	return strings.Contains(line, "-") && strings.Trim(line, "|-: ") == ""
}

func parseRows(lines []string) [][]string {
	rows := [][]string{parseCells(lines[0])}
	for _, line := range lines[2:] {
		if !strings.HasPrefix(strings.TrimSpace(line), "|") {
			break
		}
		row := make([]string, len(rows[0]))
		copy(row, parseCells(line))
		rows = append(rows, row)
	}
	return rows
}

func parseCells(line string) []string {
	line = strings.ReplaceAll(strings.TrimSpace(line)[1:], `\|`, "\n") // hides escaped pipes from Split
	cells := strings.Split(strings.TrimSuffix(line, "|"), "|")
	for i, cell := range cells {
		cells[i] = strings.TrimSpace(strings.ReplaceAll(cell, "\n", "|"))
	}
	return cells
}
