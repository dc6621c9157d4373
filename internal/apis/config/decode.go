package config

import (
	"bytes"
	"cmp"
	"fmt"
	"slices"
	"unicode/utf8"

	yaml3 "go.yaml.in/yaml/v3"
	"golang.org/x/text/encoding/unicode"
	"golang.org/x/text/transform"

	"nodelet.dev/nodelet/internal/apis/spelling"
	"nodelet.dev/nodelet/internal/apis/yamldoc"
	"nodelet.dev/nodelet/internal/host/printable"
)

// The apiVersion and kind of a kubelet configuration file.
const (
	kubeletAPIVersion = "kubelet.config.k8s.io/v1beta1"
	kubeletKind       = "KubeletConfiguration"
)

// bytesMax is the size limit of a configuration file.
const bytesMax = 1 << 20

// decoder converts one file to a value tree and collects its errors.
type decoder struct {
	kind          OriginKind
	path          string
	nodeletSchema *schema // of NodeletConfiguration
	upstream      *schema // of KubeletConfiguration
	// asKubelet rejects unsupported security settings. nodelet run only warns about them, for compatibility.
	asKubelet bool
	errs      []*Error
	ignored   []IgnoredSetting
}

func (d *decoder) origin(n *yaml3.Node) Origin {
	if d.kind == FromDefault {
		return Origin{}
	}
	return Origin{Kind: d.kind, Name: d.path, Line: n.Line, Column: n.Column}
}

func (d *decoder) errorf(n *yaml3.Node, format string, args ...any) {
	reason := fmt.Sprintf(format, args...)
	if hint := yamldoc.InvisibleCharacter(n.Value); hint != "" {
		reason = hint + " (" + reason + ")"
	}
	d.errs = append(d.errs, &Error{Origin: d.origin(n), Reason: reason})
}

// document returns the valid part of a file as a tree. It records errors in file order.
func (d *decoder) document(text []byte) *value {
	top := &yaml3.Node{Line: 1, Column: 1}
	if len(text) > bytesMax { // before decoding, which can shrink a truncated file below the limit
		d.errorf(top, "the file is larger than %s", printable.Bytes(bytesMax))
		return object(d.origin(top))
	}
	text, _, err := transform.Bytes(unicode.BOMOverride(transform.Nop), text)
	if err != nil || !utf8.Valid(text) {
		d.errorf(top, "the file is not UTF-8 text")
		return object(d.origin(top))
	}
	out := object(d.origin(top))
	if root := d.parse(text); root != nil {
		upstream, ok := d.checkTypeMeta(root)
		if ok {
			out = d.object(root, d.nodeletSchema, upstream, "")
		}
	}
	slices.SortStableFunc(d.errs, func(a, b *Error) int {
		return cmp.Or(cmp.Compare(a.Origin.Line, b.Origin.Line), cmp.Compare(a.Origin.Column, b.Origin.Column))
	})
	return out
}

// parse returns the root mapping of a single-document file, or nil after an error.
func (d *decoder) parse(text []byte) *yaml3.Node {
	switch roots, problem := yamldoc.Parse(text); {
	case len(roots) > 1:
		d.errorf(roots[1], "a second document begins here; move it to a separate drop-in")
	case problem != nil:
		d.errorf(&yaml3.Node{Line: firstInvalidLine(text, problem)}, "the file is not YAML: %s", problem.Detail)
	case len(roots) == 0:
		d.errorf(&yaml3.Node{Line: 1, Column: 1}, "the file is empty; %s", d.typeMetaHint())
	case roots[0].Kind != yaml3.MappingNode:
		d.errorf(roots[0], "the file is not a YAML mapping; %s", d.typeMetaHint())
	default:
		return roots[0]
	}
	return nil
}

func (d *decoder) typeMetaHint() string {
	if d.asKubelet {
		return fmt.Sprintf("it must have apiVersion: %s and kind: %s, or %s and %s for nodelet's own settings",
			kubeletAPIVersion, kubeletKind, APIVersion, Kind)
	}
	return fmt.Sprintf("it must have apiVersion: %s and kind: %s", APIVersion, Kind)
}

// firstInvalidLine refines an approximate position to the line after the longest valid prefix. The search is
// quadratic, so it is limited to the start of a file.
func firstInvalidLine(text []byte, problem *yamldoc.Problem) int {
	const maxLines = 500
	line := problem.Line
	if !problem.Approximate || line > maxLines {
		return line
	}
	for lines := bytes.SplitAfter(text, []byte("\n")); line > 1; line-- {
		if _, invalid := yamldoc.Parse(bytes.Join(lines[:line-1], nil)); invalid == nil {
			break
		}
	}
	return line
}

// checkTypeMeta validates apiVersion and kind. For a KubeletConfiguration it returns that schema.
func (d *decoder) checkTypeMeta(root *yaml3.Node) (upstream *schema, ok bool) {
	found := map[string]*yaml3.Node{"apiVersion": root, "kind": root}
	explicit := map[string]string{}
	for i := 0; i+1 < len(root.Content); i += 2 {
		key, n := root.Content[i].Value, root.Content[i+1]
		if _, isTypeMeta := found[key]; isTypeMeta && n.Kind == yaml3.ScalarNode && n.Tag == "!!str" {
			found[key], explicit[key] = n, n.Value
		}
	}
	version, kind := explicit["apiVersion"], explicit["kind"]
	switch {
	case version == APIVersion && kind == Kind:
		return nil, true
	case version == kubeletAPIVersion && kind == kubeletKind:
		return d.upstream, true
	case version == "" || kind == "":
		d.errorf(root, "apiVersion or kind is missing; %s", d.typeMetaHint())
	case kind == Kind || kind == kubeletKind:
		d.errorf(found["apiVersion"], "unknown apiVersion %q of %s; %s", version, kind, d.typeMetaHint())
	default:
		d.errorf(found["kind"], "unknown kind %q; %s", kind, d.typeMetaHint())
	}
	return nil, false
}

// object decodes the fields of a mapping. upstream is the KubeletConfiguration schema at the same path, or nil in a
// NodeletConfiguration.
func (d *decoder) object(n *yaml3.Node, nodeletSchema, upstream *schema, path string) *value {
	out := object(d.origin(n))
	d.forEachField(n, path, func(key, n *yaml3.Node) {
		name, full := key.Value, join(path, key.Value)
		field := nodeletSchema.fields[name]
		switch {
		case path == "" && (name == "apiVersion" || name == "kind"):
		case upstream == nil && field == nil:
			d.reportUnknownField(key, nodeletSchema, path)
		case upstream != nil && upstream.fields[name] == nil && field != nil:
			d.errorf(key, "%q is a field of %s, not of %s; put it into a drop-in of that kind", full, Kind, kubeletKind)
		case upstream != nil && upstream.fields[name] == nil:
			d.reportUnknownField(key, upstream, path)
		case field == nil:
			d.ignore(key, n, upstream.fields[name], full)
		default:
			var child *schema
			if upstream != nil {
				child = upstream.fields[name]
				if n = d.supportedPart(key, n, field, full); n == nil {
					return
				}
			}
			if v := d.value(n, field, child, full); v != nil {
				v.origin = d.origin(key)
				out.fields[name] = v
			}
		}
	})
	return out
}

// forEachField calls f for each field of a mapping. It rejects anchors, non-scalar keys and duplicates.
func (d *decoder) forEachField(n *yaml3.Node, path string, f func(key, n *yaml3.Node)) {
	first := map[string]int{}
	for i := 0; i+1 < len(n.Content); i += 2 {
		key, value := n.Content[i], n.Content[i+1]
		switch {
		case key.Kind == yaml3.AliasNode || key.Tag == "!!merge" || key.Anchor != "":
			d.errorf(key, "anchors and aliases are not allowed; write the value out")
		case key.Kind != yaml3.ScalarNode:
			d.errorf(key, "the name of a field is expected here")
		case first[key.Value] != 0:
			d.errorf(key, "the field %q is given twice, first in line %d", join(path, key.Value), first[key.Value])
		default:
			first[key.Value] = key.Line
			f(key, value)
		}
	}
}

// reportUnknownField reports an unknown field, with a suggestion if possible.
func (d *decoder) reportUnknownField(key *yaml3.Node, s *schema, path string) {
	full := join(path, key.Value)
	if s == d.nodeletSchema.at(path) && d.upstream.at(full) != nil {
		d.errorf(key, "unknown field %q: nodelet does not support this %s field", full, kubeletKind)
		return
	}
	if suggestion := spelling.Nearest(key.Value, s.names); suggestion != "" {
		d.errorf(key, "unknown field %q (did you mean %s?)", full, join(path, suggestion))
		return
	}
	d.errorf(key, "unknown field %q", full)
}

// value decodes one value, or records an error and returns nil.
func (d *decoder) value(n *yaml3.Node, s, upstream *schema, path string) *value {
	out := &value{origin: d.origin(n)}
	switch {
	case n.Kind == yaml3.AliasNode || n.Anchor != "":
		d.errorf(n, "%s: anchors and aliases are not allowed; write the value out", path)
		return nil
	case n.Kind == yaml3.ScalarNode && n.Tag == "!!null":
		out.null = true
		return out
	case s.kind == kindObject && n.Kind == yaml3.MappingNode:
		return d.object(n, s, upstream, path)
	case s.kind == kindMapping && n.Kind == yaml3.MappingNode:
		return d.mapping(n, s, path)
	case s.kind == kindList && n.Kind == yaml3.SequenceNode:
		return d.items(n, s, path)
	case s.isHeader && n.Kind == yaml3.ScalarNode:
		if only := d.value(n, s.item, nil, path); only != nil {
			return &value{origin: out.origin, isList: true, list: []*value{only}}
		}
		return nil
	case n.Kind == yaml3.ScalarNode:
		scalar, reason := decodeScalar(n, s)
		if reason != "" {
			d.errorf(n, "%s: %s", path, reason)
			return nil
		}
		out.scalar = scalar
		return out
	}
	d.errorf(n, "%s: %s is expected here", path, s.kind.description())
	return nil
}

func (d *decoder) mapping(n *yaml3.Node, s *schema, path string) *value {
	out := &value{origin: d.origin(n), fields: map[string]*value{}}
	d.forEachField(n, path, func(key, n *yaml3.Node) {
		if v := d.value(n, s.item, nil, join(path, key.Value)); v != nil {
			v.origin = d.origin(key)
			out.fields[key.Value] = v
		}
	})
	return out
}

func (d *decoder) items(n *yaml3.Node, s *schema, path string) *value {
	out := &value{origin: d.origin(n), isList: true}
	for i, item := range n.Content {
		v := d.value(item, s.item, nil, fmt.Sprintf("%s[%d]", path, i))
		switch {
		case v == nil:
			return nil
		case v.null:
			d.errorf(item, "%s[%d]: %s is expected here", path, i, s.item.kind.description())
			return nil
		}
		out.list = append(out.list, v)
	}
	return out
}
