package apis

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"regexp"
	"strings"

	yaml3 "go.yaml.in/yaml/v3"

	"nodelet.dev/nodelet/internal/apis/spelling"
)

// Limits of what a file can grow to by references: a few lines of them can stand for
// more than a machine can hold.
const (
	visitsMax = 4 * BytesMax // a node is visited several times; sizer enforces the exact limit
	depthMax  = 100
)

// tree reads the nodes of a file as Kubernetes does, which takes YAML for a way to write
// JSON. Its first fault ends the reading of the object at hand.
type tree struct {
	first  int // line of the file on which the nodes begin to count
	visits int // nodes and bytes so far, those behind a reference each time
	fault  *Error
	merged map[*yaml3.Node][]member // fields of mappings with merge keys, which may nest
}

func (t *tree) line(n *yaml3.Node) int { return t.first + n.Line - 1 }

// roots returns the documents of a chunk, without those that say nothing.
func (c chunk) roots() ([]*yaml3.Node, *Error) {
	var all []*yaml3.Node
	decoder := yaml3.NewDecoder(bytes.NewReader(withoutVersion(c.text)))
	for {
		var document yaml3.Node
		err := decoder.Decode(&document)
		if errors.Is(err, io.EOF) {
			return all, nil
		}
		if err != nil {
			return all, c.syntaxFault(err)
		}
		if root := document.Content[0]; root.Kind != yaml3.ScalarNode || root.Tag != "!!null" {
			all = append(all, root)
		}
	}
}

// version matches the lines before a document up to the one that names a version of YAML.
var version = regexp.MustCompile(`\A(?:[ \t\r]*(?:[#%].*)?\n)*?%YAML`)

// withoutVersion makes a comment of a line such as "%YAML 1.2": the parser refuses all
// versions but one, though they differ in nothing that a manifest has.
func withoutVersion(text []byte) []byte {
	return version.ReplaceAllFunc(text, func(head []byte) []byte {
		return append(bytes.Clone(head[:len(head)-len("%YAML")]), "#YAML"...)
	})
}

// syntaxFault says where the parser stopped, and why. Its own words can quote the text,
// which may be that of a Secret.
func (c chunk) syntaxFault(err error) *Error {
	_, text := spelling.YAMLError(err)
	if name, ok := strings.CutPrefix(text, "unknown anchor '"); ok {
		before, _, _ := bytes.Cut(c.text, []byte("*"+strings.TrimSuffix(name, "' referenced")))
		return &Error{
			Line: c.line + bytes.Count(before, []byte("\n")), Reason: "Syntax",
			Detail: "a value that begins with * refers to an anchor, and there is none of its name; put it in quotes if it is text",
		}
	}
	reader := &lineReader{rest: withoutVersion(c.text)}
	for decoder := yaml3.NewDecoder(reader); ; {
		var ignored yaml3.Node
		if decoder.Decode(&ignored) != nil {
			return c.blameCharacter(&Error{Line: c.line + max(reader.lines, 1) - 1, Reason: "Syntax", Detail: text})
		}
	}
}

// lineReader gives a line at a time, so that it can tell how far somebody has read.
type lineReader struct {
	rest  []byte
	lines int
}

func (r *lineReader) Read(p []byte) (int, error) {
	if len(r.rest) == 0 {
		return 0, io.EOF
	}
	end := bytes.IndexByte(r.rest, '\n') + 1
	if end == 0 {
		end = len(r.rest)
	}
	n := copy(p, r.rest[:end])
	if r.rest = r.rest[n:]; n == end {
		r.lines++
	}
	return n, nil
}

// member is one field of a mapping.
type member struct {
	name       string
	key, value *yaml3.Node
}

func (t *tree) fail(n *yaml3.Node, format string, args ...any) {
	if t.fault == nil {
		t.fault = &Error{Line: t.line(n), Reason: "Syntax", Detail: fmt.Sprintf(format, args...)}
	}
}

// enter follows a reference and counts the visit. It returns nil once there is a fault.
func (t *tree) enter(n *yaml3.Node, depth int) *yaml3.Node {
	if n.Kind == yaml3.AliasNode {
		n = n.Alias
	}
	t.visits += 1 + len(n.Value)
	switch {
	case depth > depthMax:
		t.fail(n, "the fields are nested more than %d deep, or a reference (*) is part of what it refers to", depthMax)
	case t.visits > visitsMax:
		t.fail(n, "%s", expansionTooLarge())
	}
	if t.fault != nil {
		return nil
	}
	return n
}

// fields returns the fields of a mapping in their order, also those that are there twice.
// What a merge key (<<) brings comes last, and only where the mapping itself, or what is
// merged before, says nothing.
func (t *tree) fields(n *yaml3.Node, depth int) []member {
	if n = t.enter(n, depth); n == nil || n.Kind != yaml3.MappingNode {
		return nil
	}
	if all, known := t.merged[n]; known {
		return all
	}
	var all []member
	var merged []*yaml3.Node
	for i := 0; i+1 < len(n.Content); i += 2 {
		key, value := n.Content[i], n.Content[i+1]
		if key.Tag == "!!merge" {
			merged = append(merged, value)
			continue
		}
		all = append(all, member{name: t.name(key, depth+1), key: key, value: value})
	}
	if len(merged) == 0 {
		return all
	}
	known := map[string]bool{}
	for _, f := range all {
		known[f.name] = true
	}
	for _, from := range t.merges(merged, depth+1) {
		for _, f := range t.fields(from, depth+1) {
			if !known[f.name] {
				known[f.name] = true
				all = append(all, f)
			}
		}
	}
	if t.merged == nil {
		t.merged = map[*yaml3.Node][]member{}
	}
	t.merged[n] = all
	return all
}

// merges returns the mappings that merge keys name: one, or a list of them.
func (t *tree) merges(values []*yaml3.Node, depth int) []*yaml3.Node {
	var all []*yaml3.Node
	for _, value := range values {
		n := t.enter(value, depth)
		switch {
		case n == nil:
		case n.Kind == yaml3.MappingNode:
			all = append(all, n)
		case n.Kind == yaml3.SequenceNode:
			all = append(all, n.Content...)
		default:
			t.fail(value, "<< must name an object or a list of them")
		}
	}
	return all
}

// name returns the name that a key has in JSON, where all names are text.
func (t *tree) name(key *yaml3.Node, depth int) string {
	n := t.enter(key, depth)
	if n == nil {
		return ""
	}
	if n.Kind != yaml3.ScalarNode || n.Tag == "!!null" {
		t.fail(key, "the name of a field must be text; a template that is not filled in looks like this")
		return ""
	}
	if found := invisibleCharacter(n.Value); found != "" && n.Style == 0 { // YAML reads such indentation as part of the key
		t.fail(key, "%s", found)
	}
	return cmp.Or(string(t.literal(n)), n.Value)
}

// json writes a node as JSON.
func (t *tree) json(out *bytes.Buffer, n *yaml3.Node, depth int) {
	n = t.enter(n, depth)
	switch {
	case n == nil:
	case n.Kind == yaml3.MappingNode:
		out.WriteByte('{')
		for i, f := range t.fields(n, depth) {
			if i > 0 {
				out.WriteByte(',')
			}
			out.Write(quoted(f.name))
			out.WriteByte(':')
			t.json(out, f.value, depth+1)
		}
		out.WriteByte('}')
	case n.Kind == yaml3.SequenceNode:
		out.WriteByte('[')
		for i, item := range n.Content {
			if i > 0 {
				out.WriteByte(',')
			}
			t.json(out, item, depth+1)
		}
		out.WriteByte(']')
	default:
		if literal := t.literal(n); literal != nil {
			out.Write(literal)
		} else {
			out.Write(quoted(n.Value))
		}
	}
}

// literal returns the JSON of a scalar that is not text, else nil. Kubernetes reads YAML
// 1.1, where more words than true and false are truth values; dates are text.
func (t *tree) literal(n *yaml3.Node) []byte {
	switch n.Tag {
	case "!!null":
		return []byte("null")
	case "!!str":
		if n.Style != 0 {
			return nil
		}
		switch n.Value {
		case "y", "Y", "yes", "Yes", "YES", "on", "On", "ON":
			return []byte("true")
		case "n", "N", "no", "No", "NO", "off", "Off", "OFF":
			return []byte("false")
		}
	case "!!bool", "!!int", "!!float":
		var value any
		err := n.Decode(&value)
		if raw, errJSON := json.Marshal(value); err == nil && errJSON == nil {
			return raw
		}
		t.fail(n, "the value is not what its tag %s says, or a number that JSON does not have", n.Tag)
		return []byte("null")
	}
	return nil
}

func quoted(text string) []byte {
	raw, err := json.Marshal(text)
	if err != nil {
		panic(err) // every string has a form in JSON
	}
	return raw
}
