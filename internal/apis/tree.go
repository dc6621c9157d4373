package apis

import (
	"bytes"
	"cmp"
	"encoding/json"
	"fmt"
	"reflect"

	yaml3 "go.yaml.in/yaml/v3"
	utiljson "k8s.io/apimachinery/pkg/util/json"

	"nodelet.dev/nodelet/internal/apis/yamldoc"
)

// Limits on alias expansion, with which a few lines could otherwise exhaust memory.
const (
	visitsMax = 4 * BytesMax // a node is visited several times; sizer enforces the exact limit
	depthMax  = 100
)

// tree converts YAML nodes to JSON as Kubernetes does. The first error aborts the current object.
type tree struct {
	firstLine int // file line that corresponds to line 1 of the nodes
	visits    int // nodes and bytes visited, counting every expansion of an alias
	syntaxErr *Error
	merged    map[*yaml3.Node][]mappingField // fields of mappings with merge keys, which may nest
}

func (t *tree) line(n *yaml3.Node) int { return t.firstLine + n.Line - 1 }

// mappingField is one field of a mapping.
type mappingField struct {
	name       string
	key, value *yaml3.Node
}

func (t *tree) fail(n *yaml3.Node, format string, args ...any) {
	if t.syntaxErr == nil {
		t.syntaxErr = &Error{Line: t.line(n), Reason: "Syntax", Detail: fmt.Sprintf(format, args...)}
	}
}

// enter resolves an alias and enforces the limits. It returns nil after an error.
func (t *tree) enter(n *yaml3.Node, depth int) *yaml3.Node {
	if n.Kind == yaml3.AliasNode {
		n = n.Alias
	}
	t.visits += 1 + len(n.Value)
	switch {
	case depth > depthMax:
		t.fail(n, "the fields are nested more than %d deep, or an alias (*) refers to itself", depthMax)
	case t.visits > visitsMax:
		t.fail(n, "%s", expansionTooLarge())
	}
	if t.syntaxErr != nil {
		return nil
	}
	return n
}

// fields returns the fields of a mapping in order, including duplicates. Fields from merge keys (<<) come last, and
// never override an earlier field.
func (t *tree) fields(n *yaml3.Node, depth int) []mappingField {
	if n = t.enter(n, depth); n == nil || n.Kind != yaml3.MappingNode {
		return nil
	}
	if all, known := t.merged[n]; known {
		return all
	}
	var all []mappingField
	var merged []*yaml3.Node
	for i := 0; i+1 < len(n.Content); i += 2 {
		key, value := n.Content[i], n.Content[i+1]
		if key.Tag == "!!merge" {
			merged = append(merged, value)
			continue
		}
		all = append(all, mappingField{name: t.name(key, depth+1), key: key, value: value})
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
		t.merged = map[*yaml3.Node][]mappingField{}
	}
	t.merged[n] = all
	return all
}

// merges returns the mappings that merge keys refer to.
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

// name converts a key to a JSON string key.
func (t *tree) name(key *yaml3.Node, depth int) string {
	n := t.enter(key, depth)
	if n == nil {
		return ""
	}
	if n.Kind != yaml3.ScalarNode || n.Tag == "!!null" {
		t.fail(key, "a field name must be a string; is this an unrendered template?")
		return ""
	}
	if found := yamldoc.InvisibleCharacter(n.Value); found != "" && n.Style == 0 { // YAML reads such indentation as part of the key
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

// equal reports whether two nodes have the same value.
func (t *tree) equal(a, b *yaml3.Node, depth int) bool {
	var x, y bytes.Buffer
	t.json(&x, a, depth)
	t.json(&y, b, depth)
	return SameJSON(x.Bytes(), y.Bytes())
}

// SameJSON reports whether two JSON texts have the same value. It ignores the order of keys.
func SameJSON(a, b json.RawMessage) bool {
	var x, y any
	return bytes.Equal(a, b) || utiljson.Unmarshal(a, &x) == nil && utiljson.Unmarshal(b, &y) == nil && reflect.DeepEqual(x, y)
}

// literal returns the JSON of a scalar, or nil for a string. Kubernetes reads YAML 1.1, in which yes, no, on and off
// are booleans. Dates are strings.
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
		t.fail(n, "the value does not match its tag %s, or is not a finite number", n.Tag)
		return []byte("null")
	}
	return nil
}

func quoted(text string) []byte {
	raw, err := json.Marshal(text)
	if err != nil {
		panic(err) // strings always marshal
	}
	return raw
}
