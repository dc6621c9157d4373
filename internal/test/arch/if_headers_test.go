package arch

import (
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"
)

// A reader takes the statement in an if header for a part of the condition, and so overlooks that it always runs.
func TestIfHeadersHideNoStatement(t *testing.T) {
	eachGoFile(t, func(path, text string) {
		for _, line := range hiddenStatements(t, text) {
			t.Errorf("%s:%d: the condition does not test the statement before it; write two statements", path, line)
		}
	})
}

func TestHiddenStatementsAreFound(t *testing.T) {
	require.Equal(t, []int{4, 5, 6}, hiddenStatements(t, `package p; func f() {
		if err := f(); err != nil {}
		if s.n++; s.n > 1 {}
		if f(); ok {}
		if s.a = b; s.c {}
		if a := f(); ok {}
	}`))
}

// hiddenStatements returns the lines of the if statements whose condition uses nothing that their header assigns.
func hiddenStatements(t *testing.T, source string) (lines []int) {
	t.Helper()
	files := token.NewFileSet()
	f, err := parser.ParseFile(files, "", source, parser.SkipObjectResolution)
	require.NoError(t, err)
	for n := range ast.Preorder(f) {
		if s, isIf := n.(*ast.IfStmt); isIf && s.Init != nil && !usesAny(s.Cond, assignedBy(s.Init)) {
			lines = append(lines, files.Position(s.Pos()).Line)
		}
	}
	return lines
}

func assignedBy(s ast.Stmt) []ast.Expr {
	switch s := s.(type) {
	case *ast.AssignStmt:
		return s.Lhs
	case *ast.IncDecStmt:
		return []ast.Expr{s.X}
	}
	return nil
}

func usesAny(condition ast.Expr, operands []ast.Expr) bool {
	for n := range ast.Preorder(condition) {
		e, isExpr := n.(ast.Expr)
		if isExpr && slices.ContainsFunc(operands, func(o ast.Expr) bool { return types.ExprString(o) == types.ExprString(e) }) {
			return true
		}
	}
	return false
}
