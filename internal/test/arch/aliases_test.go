package arch

import (
	"go/ast"
	"go/types"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// Other modules cannot import internal packages, so a signature that names such a type tells them nothing.
func TestPublicSignaturesNameAliases(t *testing.T) {
	found := map[string][]string{}
	eachSourceFile(t, func(pkg string, f *ast.File) {
		if !slices.Contains([]string{"runtime", "runtime/convert", "pleg", "probes", "podworkers"}, pkg) {
			return
		}
		if names := internalTypesInSignatures(f); len(names) > 0 {
			found[pkg] = append(found[pkg], names...)
		}
	})
	require.Empty(t, found, "use an alias of types.go instead of the internal type")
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
