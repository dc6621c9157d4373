package apis

import (
	"bytes"
	"cmp"
	"fmt"

	yaml3 "go.yaml.in/yaml/v3"

	"nodelet.dev/nodelet/internal/apis/yamldoc"
)

// A YAML tree takes up to 200 times the size of its text. This file applies the limits that bound the trees before any is built.

const (
	// documentsMax limits the documents of a file. Each item of a list counts, because apply may rewrite it as a document.
	documentsMax = 20_000
	// objectNodesMax is the number of keys and values above which an object exceeds objectBytesMax, whatever they are. Comments and white
	// space do not count. The length of the values costs little memory, so sizer checks it in the tree.
	objectNodesMax = objectBytesMax / nodeBytes
	// headerValueBytesMax is more than any valid value of a header takes.
	headerValueBytesMax = 1 << 10
)

// outline is what a walk shows of an object or a list.
type outline struct {
	// The header's scalars, as written.
	apiVersion, kind, namespace, name []byte

	hasItems bool
	// itemNodes and documents are the totals of the items, and oversized is the first object among them that has too many nodes.
	itemNodes, documents int
	oversized            *oversizedObject
}

// oversizedObject is an object with more than objectNodesMax nodes.
type oversizedObject struct {
	header

	offset int // in its chunk
	// isAlone means that the chunk has nothing else.
	isAlone bool
}

// surveyedChunks splits a file, and marks the chunks that have an oversized object. It fails if the file has too many documents.
func surveyedChunks(data []byte) (chunks []chunk, _ *Error) {
	total := 0
	for c := range split(data) {
		if total == documentsMax && len(trimDocumentMarker(c.text)) == 0 { // a marker may follow the last document
			total++
			continue
		}
		var documents int
		documents, c.oversized = survey(c.text)
		if total += max(documents, 1); total > documentsMax {
			return nil, &Error{Line: c.line, Reason: ReasonTooManyDocuments, Detail: fmt.Sprintf(
				"it has more than %d documents, counting empty ones and the items of Lists; split it into several files", documentsMax)}
		}
		chunks = append(chunks, c)
	}
	return chunks, nil
}

// survey returns the number of documents in a chunk, and its first oversized object.
func survey(text []byte) (documents int, oversized *oversizedObject) {
	// levels[0] collects the roots, levels[1] is the current root, levels[2] its current item, and so on.
	levels := make([]outline, 2)
	yamldoc.Walk(text, func(s yamldoc.Span) {
		level, path := 1, s.Path
		for len(path) >= 2 && isKey(path[0], "items") && path[1].IsItem && level < depthMax {
			level, path = level+1, path[2:]
		}
		for len(levels) <= level {
			levels = append(levels, outline{})
		}
		if len(path) > 0 {
			levels[level].addField(path, s.Scalar)
			return
		}
		levels[level-1].addItem(&levels[level], s)
		levels[level] = outline{}
	})
	all := levels[0]
	if all.oversized != nil && all.documents > 1 {
		all.oversized.isAlone = false
	}
	return all.documents, all.oversized
}

func isKey(step yamldoc.Step, name string) bool { return string(bytes.Trim(step.Key, `"'`)) == name }

// addField records a field if it belongs to the header.
func (o *outline) addField(path []yamldoc.Step, scalar []byte) {
	var into *[]byte
	switch isTop, inMetadata := len(path) == 1, len(path) == 2 && isKey(path[0], "metadata"); {
	case isTop && isKey(path[0], "items"):
		o.hasItems = true
	case isTop && isKey(path[0], "apiVersion"):
		into = &o.apiVersion
	case isTop && isKey(path[0], "kind"):
		into = &o.kind
	case inMetadata && isKey(path[1], "namespace"):
		into = &o.namespace
	case inMetadata && isKey(path[1], "name"):
		into = &o.name
	}
	if into != nil && len(*into) == 0 && len(scalar) <= headerValueBytesMax {
		*into = scalar
	}
}

// addItem adds an object or a list that has ended.
func (o *outline) addItem(item *outline, s yamldoc.Span) {
	ownNodes, documents := s.Nodes, 1
	var oversized *oversizedObject
	// kubectl prints the kind after the items, so a syntax error may hide it. The parser then reports that error.
	if item.hasItems && (s.IsCut && item.kind == nil || header{kind: textOf(item.kind), hasItems: true}.isList()) {
		ownNodes, documents, oversized = s.Nodes-item.itemNodes, max(item.documents, 1), item.oversized
	}
	if ownNodes > objectNodesMax {
		oversized = &oversizedObject{
			apiVersion: textOf(item.apiVersion), kind: textOf(item.kind), namespace: textOf(item.namespace), name: textOf(item.name),
			hasItems: item.hasItems, offset: s.Offset, isAlone: len(s.Path) == 0 && !s.IsCut,
		}
	}
	o.itemNodes += s.Nodes
	o.documents += documents
	o.oversized = cmp.Or(o.oversized, oversized)
}

// textOf returns the value of a scalar as written, or "" if it is invalid.
func textOf(scalar []byte) (text string) {
	if len(scalar) > 0 {
		_ = yaml3.Unmarshal(scalar, &text)
	}
	return text
}

// roots returns the non-empty documents of a chunk up to the first error. It does not parse a chunk that has an oversized object.
func (d *decoder) roots(c chunk) ([]*yaml3.Node, *Error) {
	d.tree.firstLine, d.tree.merged, d.sizes = c.line, nil, sizer{}
	o := c.oversized
	if o == nil {
		roots, err := yamldoc.Parse(c.text)
		if err != nil {
			return roots, &Error{Line: c.line + err.Line - 1, Reason: "Syntax", Detail: err.Detail}
		}
		return roots, nil
	}
	line := 1 + bytes.Count(c.text[:o.offset], []byte("\n"))
	if !o.isAlone || o.kind == "" || o.isList() {
		e := objectTooLarge(c.line + line - 1)
		e.Kind, e.Namespace, e.Name, e.HidesOthers = o.kind, o.namespace, o.name, true
		return nil, &e
	}
	// The kind decides between an error and a warning, as it does for an object that sizer finds too large.
	stub := o.stub(line)
	d.sizes[stub] = BytesMax + 1
	return []*yaml3.Node{stub}, nil
}

// stub returns an object that has only the header's fields.
func (h header) stub(line int) *yaml3.Node {
	text := func(value string) *yaml3.Node {
		return &yaml3.Node{Kind: yaml3.ScalarNode, Tag: "!!str", Style: yaml3.DoubleQuotedStyle, Value: value, Line: line}
	}
	mapping := func(content ...*yaml3.Node) *yaml3.Node {
		return &yaml3.Node{Kind: yaml3.MappingNode, Content: content, Line: line}
	}
	return mapping(text("apiVersion"), text(h.apiVersion), text("kind"), text(h.kind),
		text("metadata"), mapping(text("namespace"), text(h.namespace), text("name"), text(h.name)))
}
