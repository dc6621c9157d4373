package markdown

import (
	"strconv"
	"strings"

	"github.com/yuin/goldmark/ast"
	tableast "github.com/yuin/goldmark/extension/ast"
)

// Kind is the type of a block.
type Kind int

// The kinds of blocks.
const (
	Paragraph Kind = iota
	Heading
	Item // the first paragraph of a list item
	Code
	Table
)

// Block is a part of a document that starts on a new line.
type Block struct {
	Kind   Kind
	Indent int        // the width of the markers of the enclosing list items
	Marker string     // a heading's hashes, an item's bullet or number, or the language of code
	Spans  []Span     // the text of a paragraph, heading or item
	Text   string     // the lines of code
	Rows   [][]string // a table's header and rows as plain text, all of the same length
}

// Blocks returns the blocks of a document in reading order, without images and Mermaid diagrams.
func (m Medium) Blocks(document string) []Block {
	source := []byte(document)
	return converter{medium: m, source: source}.blocks(Parse(source).FirstChild(), 0)
}

// converter flattens the syntax tree of one document.
type converter struct {
	medium Medium
	source []byte
}

// blocks converts a node and its later siblings.
func (c converter) blocks(first ast.Node, indent int) []Block {
	var blocks []Block
	for node := first; node != nil; node = node.NextSibling() {
		switch node := node.(type) {
		case *ast.Heading:
			blocks = append(blocks, Block{Kind: Heading, Indent: indent, Marker: strings.Repeat("#", node.Level), Spans: c.spans(node)})
		case *ast.Paragraph, *ast.TextBlock:
			if spans := c.spans(node); len(spans) > 0 {
				blocks = append(blocks, Block{Kind: Paragraph, Indent: indent, Spans: spans})
			}
		case *ast.List:
			blocks = append(blocks, c.items(node, indent)...)
		case *ast.FencedCodeBlock:
			if language := string(node.Language(c.source)); language != "mermaid" {
				blocks = append(blocks, Block{Kind: Code, Indent: indent, Marker: language, Text: c.code(node)})
			}
		case *ast.CodeBlock:
			blocks = append(blocks, Block{Kind: Code, Indent: indent, Text: c.code(node)})
		case *tableast.Table:
			blocks = append(blocks, Block{Kind: Table, Indent: indent, Rows: c.rows(node)})
		}
	}
	return blocks
}

func (c converter) items(list *ast.List, indent int) []Block {
	var blocks []Block
	number := list.Start
	for node := list.FirstChild(); node != nil; node = node.NextSibling() {
		item := Block{Kind: Item, Indent: indent, Marker: "-"}
		if list.IsOrdered() {
			item.Marker = strconv.Itoa(number) + "."
			number++
		}
		content := c.blocks(node.FirstChild(), indent+len(item.Marker)+1)
		if len(content) > 0 && content[0].Kind == Paragraph {
			item.Spans = content[0].Spans
			content = content[1:]
		}
		blocks = append(append(blocks, item), content...)
	}
	return blocks
}

func (c converter) code(node ast.Node) string {
	return strings.TrimSuffix(string(node.Lines().Value(c.source)), "\n")
}

func (c converter) rows(table *tableast.Table) [][]string {
	var rows [][]string
	for row := table.FirstChild(); row != nil; row = row.NextSibling() {
		var cells []string
		for cell := row.FirstChild(); cell != nil; cell = cell.NextSibling() {
			cells = append(cells, c.medium.Plain(c.spans(cell)))
		}
		rows = append(rows, cells)
	}
	return rows
}
