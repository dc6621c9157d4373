package arch

import (
	"go/ast"
	"go/types"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// go doc shows an alias of an internal type without its fields, so the comment must name them. It may refer to another alias for the
// details, or say that fields are not for callers.
func TestAliasesDescribeTheirTypes(t *testing.T) {
	type alias struct{ name, target, doc string }
	var aliases []alias
	members := map[string][]string{} // by package name and type
	eachSourceFile(t, func(pkg string, f *ast.File) {
		for n := range ast.Preorder(f) {
			decl, ok := n.(*ast.GenDecl)
			if !ok {
				continue
			}
			for _, s := range decl.Specs {
				switch spec, ok := s.(*ast.TypeSpec); {
				case !ok || !spec.Name.IsExported():
				case strings.HasPrefix(pkg, "internal/"):
					members[filepath.Base(pkg)+"."+spec.Name.Name] = exportedMembers(spec.Type)
				case spec.Assign.IsValid() && !strings.HasPrefix(pkg, "cmd/"):
					aliases = append(aliases, alias{pkg + "." + spec.Name.Name, types.ExprString(spec.Type), decl.Doc.Text() + spec.Doc.Text()})
				}
			}
		}
	})
	require.NotEmpty(t, aliases)
	for _, a := range aliases {
		words := regexp.MustCompile(`\w+`).FindAllString(a.doc, -1)
		missing := slices.DeleteFunc(slices.Clone(members[a.target]), func(name string) bool { return slices.Contains(words, name) })
		isPartial := len(missing) < len(members[a.target]) && regexp.MustCompile(`See \[|The other fields are for`).MatchString(a.doc)
		if len(missing) > 0 && !isPartial && !strings.Contains(a.doc, "opaque") {
			t.Errorf("the comment of %s does not name %q", a.name, missing)
		}
	}
}

// exportedMembers returns the named fields of a struct, or the methods of an interface.
func exportedMembers(typ ast.Expr) (names []string) {
	var fields []*ast.Field
	switch typ := typ.(type) {
	case *ast.StructType:
		fields = typ.Fields.List
	case *ast.InterfaceType:
		fields = typ.Methods.List
	}
	for _, f := range fields {
		for _, name := range f.Names {
			if name.IsExported() {
				names = append(names, name.Name)
			}
		}
	}
	return names
}

// Other modules cannot import internal packages, so a signature that names such a type tells them nothing.
func TestPublicSignaturesNameAliases(t *testing.T) {
	// The deprecated function Deletion returns this type, for which no release had an alias.
	withoutAlias := map[string][]string{"podworkers": {"pod.Stop"}}
	found := map[string][]string{}
	eachSourceFile(t, func(pkg string, f *ast.File) {
		if !slices.Contains([]string{"runtime", "runtime/convert", "pleg", "probes", "podworkers"}, pkg) {
			return
		}
		if names := internalTypesInSignatures(f); len(names) > 0 {
			found[pkg] = append(found[pkg], names...)
		}
	})
	require.Equal(t, withoutAlias, found, "use an alias of types.go instead of the internal type")
}

// internalTypesInSignatures returns the internal types that the exported functions, fields and methods of a file name.
func internalTypesInSignatures(f *ast.File) (names []string) {
	isInternal := map[string]bool{}
	for _, i := range f.Imports {
		isInternal[filepath.Base(strings.Trim(i.Path.Value, `"`))] = strings.Contains(i.Path.Value, module+"internal/")
	}
	ast.FileExports(f)
	ast.Inspect(f, func(n ast.Node) bool {
		switch n := n.(type) {
		case *ast.BlockStmt, *ast.ValueSpec:
			return false
		case *ast.FuncDecl:
			return n.Recv == nil || ast.IsExported(strings.TrimPrefix(types.ExprString(n.Recv.List[0].Type), "*"))
		case *ast.TypeSpec:
			return !n.Assign.IsValid()
		case *ast.SelectorExpr:
			if isInternal[types.ExprString(n.X)] {
				names = append(names, types.ExprString(n))
			}
		}
		return true
	})
	return names
}
