package yamldoc

import (
	"bytes"
	"slices"
)

// The YAML library builds the whole tree of a document, which takes about 200 bytes for each node, and it has neither a limit
// nor a streaming interface. Walk finds the same nodes without building them, so that a caller can refuse a text before Parse.
// It follows the rules of that library, but does not validate: only Parse decides whether a text is YAML.

// nestingMax is more than the library's limits for block and flow collections together.
const nestingMax = 20_002

// Step leads from a collection to one of its nodes. The zero Step leads to a key, or to a value whose key is not a scalar.
type Step struct {
	Key    []byte // as written, with its quotes
	IsItem bool   // the collection is a sequence
}

// Span is a node that has not been built.
type Span struct {
	// Path leads from the root of the document to the node. It is valid only during the visit.
	Path []Step
	// Offset is where the node begins in the text.
	Offset int
	// Nodes counts the node and its descendants. An alias counts as one.
	Nodes int
	// Scalar is the text of a scalar as written, and nil for other nodes.
	Scalar []byte
	// IsCut means that a syntax error has ended the walk inside the node, or directly after it.
	IsCut bool
}

// Walk visits each root, item and value of a text, after its descendants. It may stop at a syntax error.
func Walk(text []byte, visit func(Span)) {
	w := walker{text: text, visit: visit}
	w.documents()
}

// withoutRepeatedComments keeps only the first of consecutive comments, which may end a scalar. Lines keep their numbers.
func withoutRepeatedComments(text []byte) []byte {
	w := walker{text: text, blanked: bytes.Clone(text), visit: func(Span) {}}
	w.documents()
	return w.blanked
}

// walker is a recursive descent parser. Its methods that read a node return the text of a scalar, or nil. Their argument indent is the
// column of the enclosing block collection, or -1.
type walker struct {
	cursor

	visit func(Span)
	path  []Step
	nodes int
}

func (w *walker) documents() {
	if bytes.HasPrefix(w.text, []byte("\ufeff")) {
		w.pos, w.lineStart = len("\ufeff"), len("\ufeff")
	}
	for w.skip(); !w.atEnd(); w.skip() {
		switch {
		case w.atDirective():
			w.skipLine()
		case w.atMarker("..."):
			w.pos += len("...")
		default:
			if w.atMarker("---") {
				w.pos += len("---")
			}
			w.node(func() []byte {
				scalar := w.block(-1, false)
				if w.skip(); !w.atDocumentEnd() {
					w.stop()
				}
				return scalar
			})
		}
	}
}

// node reads a node, and visits it.
func (w *walker) node(read func() []byte) {
	w.skip()
	offset, before := w.pos, w.nodes
	scalar := read()
	w.visit(Span{Path: w.path, Offset: offset, Nodes: w.nodes - before, Scalar: scalar, IsCut: w.hasStopped})
}

// below calls read with a longer path.
func (w *walker) below(step Step, read func()) {
	if len(w.path) > nestingMax {
		w.stop()
	}
	w.path = append(w.path, step)
	read()
	w.path = w.path[:len(w.path)-1]
}

// block reads a node outside of brackets. isOfMapping allows a sequence that is not indented.
func (w *walker) block(indent int, isOfMapping bool) []byte {
	for {
		w.skip()
		column, line := w.column(), w.lineStart
		switch {
		case w.atIndicator('-') && (column > indent || column == indent && isOfMapping):
			w.blockSequence(column)
			return nil
		case w.atDocumentEnd(), column < indent, column == indent && w.at(0) != '|' && w.at(0) != '>':
			w.nodes++ // null
			return nil
		case w.atIndicator('?'):
			w.nodes++
			w.blockFields(column)
			return nil
		}
		if w.skipProperties() && (w.atBlank(0) || w.at(0) == '#') {
			continue // they belong to the node on a later line
		}
		scalar := w.content(indent, false)
		if w.skipSpaces(); w.lineStart != line || !w.atIndicator(':') {
			return scalar
		}
		w.nodes++ // that was the first key of a mapping
		w.blockValue(column, scalar)
		w.blockFields(column)
		return nil
	}
}

func (w *walker) blockSequence(column int) {
	for w.nodes++; w.column() == column && w.atIndicator('-'); w.skip() {
		w.pos++
		w.below(Step{IsItem: true}, func() { w.node(func() []byte { return w.block(column, false) }) })
	}
}

// blockFields reads the remaining fields of a mapping.
func (w *walker) blockFields(column int) {
	for w.skip(); w.column() == column && !w.atDocumentEnd(); w.skip() {
		var key []byte
		if w.atIndicator('?') {
			w.pos++
			w.below(Step{}, func() { key = w.block(column, true) })
			if w.skip(); w.column() != column || !w.atIndicator(':') {
				w.nodes++ // null
				continue
			}
		} else {
			w.skipProperties()
			w.below(Step{}, func() { key = w.content(column, false) })
			if w.skipSpaces(); !w.atIndicator(':') {
				w.stop()
				return
			}
		}
		w.blockValue(column, key)
	}
}

// blockValue reads a colon and the value after it.
func (w *walker) blockValue(column int, key []byte) {
	w.pos++
	w.below(Step{Key: key}, func() { w.node(func() []byte { return w.block(column, true) }) })
}

// content reads a scalar, which may be empty, an alias, or a collection in brackets.
func (w *walker) content(indent int, inFlow bool) []byte {
	w.nodes++
	start := w.pos
	switch c := w.at(0); c {
	case '[':
		w.flowCollection(']')
		return nil
	case '{':
		w.flowCollection('}')
		return nil
	case '*':
		w.skipAnchor()
		return nil
	case '"', '\'':
		w.skipQuoted(c)
	case '|', '>':
		w.skipBlockScalar(indent)
	default:
		w.skipPlain(indent, inFlow)
	}
	return slices.Clip(w.text[start:w.pos])
}

// flow reads a node inside brackets.
func (w *walker) flow() []byte {
	for w.skip(); w.skipProperties(); {
		w.skip()
	}
	if w.at(0) == ':' {
		w.nodes++ // null
		return nil
	}
	return w.content(-1, true)
}

func (w *walker) flowCollection(closer byte) {
	w.pos++
	for w.skip(); w.at(0) != closer; w.skip() {
		if closer == '}' {
			w.flowField()
		} else {
			w.below(Step{IsItem: true}, func() { w.node(w.flowItem) })
		}
		if w.skip(); w.at(0) == ',' {
			w.pos++
		} else if w.at(0) != closer {
			w.stop()
			return
		}
	}
	w.pos++
}

// flowItem reads an item of a sequence, which may be a mapping with one field and no braces.
func (w *walker) flowItem() []byte {
	if w.at(0) == '?' {
		w.nodes++
		w.flowField()
		return nil
	}
	scalar := w.flow()
	if w.skip(); w.at(0) != ':' {
		return scalar
	}
	w.nodes++
	w.flowValue(scalar)
	return nil
}

func (w *walker) flowField() {
	if w.at(0) == '?' {
		w.pos++
	}
	var key []byte
	w.below(Step{}, func() { key = w.flow() })
	w.flowValue(key)
}

// flowValue reads a colon and the value after it. Both may be absent.
func (w *walker) flowValue(key []byte) {
	if w.skip(); w.at(0) != ':' {
		w.nodes++ // null
		return
	}
	w.pos++
	w.below(Step{Key: key}, func() { w.node(w.flow) })
}
