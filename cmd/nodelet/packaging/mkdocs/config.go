package main

import (
	"encoding/json"
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"io/fs"
	"reflect"
	"strings"

	"sigs.k8s.io/yaml"

	"nodelet.dev/nodelet/cmd/nodelet/internal/manual"
	"nodelet.dev/nodelet/internal/apis/config"
)

// field is a configuration field. In a list, a struct's fields follow the struct.
type field struct {
	path    string // such as logging.format
	name    string // Go field name
	kind    string // human-readable type
	doc     string
	value   any // default value, or nil
	group   bool
	live    bool // applied on reload
	pointer bool // unset differs from the zero value
}

// inList reports whether the field belongs to the entries of a list, like runtimeClasses[].name.
func (f field) inList() bool { return strings.Contains(f.path, "[]") }

// configFields reads the fields of config.Configuration, with the comments in the
// source of the package and the values of config.Default.
func configFields(source string) ([]field, error) {
	types, err := structTypes(source)
	if err != nil {
		return nil, err
	}
	text, err := json.Marshal(config.Default())
	if err != nil {
		return nil, fmt.Errorf("cannot encode the defaults: %w", err)
	}
	var defaults map[string]any
	if err := json.Unmarshal(text, &defaults); err != nil {
		return nil, fmt.Errorf("cannot decode the defaults: %w", err)
	}
	fields := fieldsOf(types, "Configuration", "", defaults)
	if len(fields) == 0 {
		return nil, fmt.Errorf("cannot find the type Configuration in %s: pass the directory of package config", source)
	}
	return withYAMLNames(fields), nil
}

// withYAMLNames replaces Go field names in the comments with their YAML keys.
func withYAMLNames(fields []field) []field {
	keys := map[string]string{}
	for _, f := range fields {
		if f.name != strings.ToUpper(f.name) { // URL is also a word
			keys[f.name] = f.path[strings.LastIndexByte(f.path, '.')+1:]
		}
	}
	for i := range fields {
		words := strings.Fields(fields[i].doc)
		for j, word := range words {
			bare := strings.TrimRight(word, ".,;:")
			if key, ok := keys[bare]; ok {
				words[j] = key + word[len(bare):]
			}
		}
		fields[i].doc = strings.Join(words, " ")
	}
	return fields
}

// structTypes returns a package's struct types by name.
func structTypes(dir string) (map[string]*ast.StructType, error) {
	isSource := func(f fs.FileInfo) bool { return !strings.HasSuffix(f.Name(), "_test.go") }
	packages, err := parser.ParseDir(token.NewFileSet(), dir, isSource, parser.ParseComments) //nolint:staticcheck // one package without build tags
	if err != nil {
		return nil, fmt.Errorf("cannot read the source of package config: %w", err)
	}
	types := map[string]*ast.StructType{}
	for _, p := range packages {
		ast.Inspect(p, func(n ast.Node) bool {
			if t, ok := n.(*ast.TypeSpec); ok {
				if s, ok := t.Type.(*ast.StructType); ok {
					types[t.Name.Name] = s
				}
			}
			return true
		})
	}
	return types, nil
}

func fieldsOf(types map[string]*ast.StructType, name, prefix string, defaults map[string]any) []field {
	s := types[name]
	if s == nil {
		return nil
	}
	var out []field
	doc := ""
	for _, f := range s.Fields.List {
		if len(f.Names) == 0 || f.Tag == nil {
			continue // the embedded TypeMeta
		}
		tag := reflect.StructTag(strings.Trim(f.Tag.Value, "`"))
		key, _, _ := strings.Cut(tag.Get("json"), ",")
		// A field without a comment shares that of the previous field.
		if f.Doc != nil {
			doc = strings.Join(strings.Fields(f.Doc.Text()), " ")
		}
		one := field{path: prefix + key, name: f.Names[0].Name, kind: kindOf(f.Type), doc: doc, value: defaults[key]}
		inner := fieldsOf(types, typeName(f.Type), one.path+".", mapOf(defaults[key]))
		one.group = len(inner) > 0
		one.live = tag.Get("live") == "true"
		_, one.pointer = f.Type.(*ast.StarExpr)
		if list, ok := f.Type.(*ast.ArrayType); ok {
			inner = fieldsOf(types, typeName(list.Elt), one.path+"[].", nil)
		}
		out = append(append(out, one), inner...)
	}
	return out
}

func mapOf(value any) map[string]any {
	if m, ok := value.(map[string]any); ok {
		return m
	}
	return nil // no nested defaults
}

// typeName returns the name of a package-local type, dereferencing a pointer.
func typeName(t ast.Expr) string {
	if p, ok := t.(*ast.StarExpr); ok {
		t = p.X
	}
	if id, ok := t.(*ast.Ident); ok {
		return id.Name
	}
	return ""
}

func kindOf(t ast.Expr) string {
	switch t := t.(type) {
	case *ast.StarExpr:
		return kindOf(t.X)
	case *ast.ArrayType:
		return "list of " + kindOf(t.Elt)
	case *ast.MapType:
		return "map of " + kindOf(t.Key) + " to " + kindOf(t.Value)
	case *ast.SelectorExpr:
		return strings.ToLower(t.Sel.Name)
	case *ast.Ident:
		switch t.Name {
		case "int32", "int64", "int", "float64":
			return "number"
		case "bool", "string":
			return t.Name
		}
	}
	return "object"
}

// configPage returns the page nodelet.yaml(5).
func configPage(fields []field) string {
	p := manual.NewManPage("nodelet.yaml", 5, "configuration of nodelet")
	p.Section("SYNOPSIS")
	p.Paragraph(manual.Italic("/etc/nodelet/config.yaml") + ", " + manual.Italic("/etc/nodelet/config.d/*.yaml"))
	p.Section("DESCRIPTION")
	p.Prose("The configuration of nodelet-run(8) is YAML and begins with\n\n  " +
		"apiVersion: " + config.APIVersion + "\n  kind: " + config.Kind + `

Drop-ins in config.d override the file, in name order. Environment variables and flags override both.
nodelet config view prints the result. Field names follow KubeletConfiguration where the meaning is the same.
An unknown field is an error.`)
	p.Section("FIELDS")
	for _, f := range fields {
		text := f.doc
		if f.value != nil && !f.group {
			text += " Default: " + inlineYAML(f.value) + "."
		}
		p.Item(manual.Bold(f.path)+" ("+manual.Escape(f.kind)+")", text)
	}
	p.Section("SEE ALSO")
	p.Paragraph(manual.Bold("nodelet") + "(8), " + manual.Bold("nodelet-run") + "(8), " + manual.Bold("nodelet-config-view") + "(8)")
	return p.Roff()
}

// inlineYAML formats a value as single-line YAML.
func inlineYAML(value any) string {
	text, err := json.Marshal(value)
	if err != nil {
		return fmt.Sprint(value)
	}
	if s, ok := value.(string); ok {
		plain, err := yaml.Marshal(s)
		if line := strings.TrimSpace(string(plain)); err == nil && !strings.Contains(line, "\n") {
			return line
		}
	}
	return string(text)
}

// configExample returns a configuration file with every default commented out.
func configExample(fields []field) string {
	var out strings.Builder
	fmt.Fprintf(&out, "# The configuration of nodelet. A line such as #field: value shows a\n"+
		"# default. See nodelet.yaml(5), and nodelet config view for the effective values.\n"+
		"apiVersion: %s\nkind: %s\n", config.APIVersion, config.Kind)
	last := ""
	for _, f := range fields {
		if f.inList() {
			continue
		}
		depth := strings.Repeat("  ", strings.Count(f.path, "."))
		if f.doc != last && f.doc != "" {
			out.WriteString("\n" + wrap(f.doc, depth+"# "))
			last = f.doc
		}
		name := f.path[strings.LastIndexByte(f.path, '.')+1:]
		switch {
		case f.group && f.value != nil:
			out.WriteString(depth + "#" + name + ":\n")
		case f.value != nil:
			out.WriteString(depth + "#" + name + ": " + inlineYAML(f.value) + "\n")
		default:
			out.WriteString(depth + "# " + name + " (" + f.kind + ")\n")
		}
	}
	return out.String()
}

// wrap wraps text at 80 columns, and prefixes each line.
func wrap(text, prefix string) string {
	var out strings.Builder
	line := ""
	for word := range strings.FieldsSeq(text) {
		if line != "" && len(prefix)+len(line)+1+len(word) > 80 {
			out.WriteString(prefix + line + "\n")
			line = ""
		}
		if line != "" {
			line += " "
		}
		line += word
	}
	return out.String() + prefix + line + "\n"
}
