package preflight

import (
	"fmt"
	"reflect"
	"slices"
	"strings"

	"github.com/pelletier/go-toml/v2"
	"github.com/pelletier/go-toml/v2/unstable"
)

// setTOML returns text with key set to value: a string, a list of strings, a number or a boolean. A missing key is
// added to its table, and a missing table is appended. It fails if the edit is not possible, as in an inline
// table.
func setTOML(text string, value any, key ...string) (string, error) {
	var before map[string]any
	if err := toml.Unmarshal([]byte(text), &before); err != nil {
		return "", fmt.Errorf("invalid TOML: %w", err)
	}
	// The library encodes only whole documents, so the value gets a key that is cut off again.
	encoded, err := toml.Marshal(map[string]any{"x": value})
	if err != nil {
		return "", fmt.Errorf("cannot write %v: %w", value, err)
	}
	literal := strings.TrimSpace(strings.TrimPrefix(string(encoded), "x = "))
	var parsed map[string]any
	if err := toml.Unmarshal(encoded, &parsed); err != nil {
		return "", fmt.Errorf("cannot write %v: %w", value, err)
	}
	if reflect.DeepEqual(lookUp(before, key), parsed["x"]) {
		return text, nil
	}
	changed := findTOMLKey(text, key).set(text, key, literal)
	var after map[string]any
	if err := toml.Unmarshal([]byte(changed), &after); err != nil || !reflect.DeepEqual(lookUp(after, key), parsed["x"]) {
		return "", fmt.Errorf("cannot set %s to %v: set it by hand", dotted(key), value)
	}
	return changed, nil
}

func lookUp(table map[string]any, key []string) any {
	for _, k := range key[:len(key)-1] {
		table, _ = table[k].(map[string]any) // nil if it is not a table
	}
	return table[key[len(key)-1]]
}

// tomlPosition locates the value of a key, or the place to insert it.
type tomlPosition struct {
	from, to int    // byte offsets of the value, if the key exists
	line     int    // byte offset of the line after the table header; 0 if the table is missing
	indent   string // indentation of the table's keys
}

// findTOMLKey locates a key and its table.
func findTOMLKey(text string, key []string) tomlPosition {
	var p unstable.Parser
	p.Reset([]byte(text))
	var at tomlPosition
	var table []string
	for p.NextExpression() {
		e := p.Expression()
		parts, end := keyOf(e)
		inside := at.line > 0 && slices.Equal(table, key[:len(key)-1])
		switch e.Kind {
		case unstable.Table:
			table = parts
			if slices.Equal(parts, key[:len(key)-1]) {
				at.line = end + len(firstLine(text[end:]))
				at.indent = indentOf(text, end) + "  "
			}
		case unstable.ArrayTable:
			table = []string{""} // keys in an array of tables never match
		case unstable.KeyValue:
			begin := int(e.Raw.Offset)
			if inside {
				at.indent = indentOf(text, begin)
			}
			if slices.Equal(slices.Concat(table, parts), key) {
				at.from = end + strings.IndexByte(text[end:], '=') + 1
				at.to = begin + int(e.Raw.Length)
				return at
			}
		default: // the parser skips comments
		}
	}
	return at
}

// keyOf returns the parts of an expression's key and its end offset.
func keyOf(e *unstable.Node) (parts []string, end int) {
	for it := e.Key(); it.Next(); {
		parts = append(parts, string(it.Node().Data))
		end = int(it.Node().Raw.Offset + it.Node().Raw.Length)
	}
	return parts, end
}

func firstLine(text string) string {
	line, _, found := strings.Cut(text, "\n")
	if found {
		line += "\n"
	}
	return line
}

// indentOf returns the indentation of the line that contains an offset.
func indentOf(text string, at int) string {
	line := text[strings.LastIndexByte(text[:at], '\n')+1:]
	return line[:len(line)-len(strings.TrimLeft(line, " \t"))]
}

// set replaces or inserts the value.
func (p tomlPosition) set(text string, key []string, value string) string {
	line := dotted(key[len(key)-1:]) + " = " + value + "\n"
	switch {
	case p.to > 0:
		return text[:p.from] + " " + value + text[p.to:]
	case len(key) == 1:
		return line + text
	case p.line > 0:
		return endLine(text[:p.line]) + p.indent + line + text[p.line:]
	case text != "":
		text = endLine(text) + "\n"
	}
	return text + "[" + dotted(key[:len(key)-1]) + "]\n  " + line
}

func endLine(text string) string {
	if strings.HasSuffix(text, "\n") {
		return text
	}
	return text + "\n"
}

// dotted formats a dotted TOML key, quoting parts where necessary.
func dotted(key []string) string {
	parts := make([]string, 0, len(key))
	for _, k := range key {
		if k == "" || strings.Trim(k, "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789_-") != "" {
			k = `"` + strings.NewReplacer(`\`, `\\`, `"`, `\"`).Replace(k) + `"`
		}
		parts = append(parts, k)
	}
	return strings.Join(parts, ".")
}
