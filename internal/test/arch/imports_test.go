package arch

import (
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"sigs.k8s.io/yaml"
)

const (
	module = "nodelet.dev/nodelet/"
	root   = "../../../"
)

// layers maps each top-level folder to its layer. A package imports only from its own folder and from lower layers.
var layers = map[string]int{
	"cmd": 8, "test": 8,
	"agent":      7,
	"controller": 6,
	"podmanager": 5,
	"podworkers": 4, "server": 4, "cluster": 4,
	"source": 3, "injection": 3, "node": 3, "images": 3, "network": 3,
	"podsync": 2, "apis": 2, "store": 2, "runtime": 2, "pleg": 2, "probes": 2,
	"pod": 1, "telemetry": 1,
	"host": 0, "docs": 0,
}

func folderOf(pkg string) string {
	folder, _, _ := strings.Cut(strings.TrimPrefix(pkg, "internal/"), "/")
	return folder
}

// imports returns the imports of each package, without those of its tests.
func imports(t *testing.T) map[string][]string {
	t.Helper()
	found := map[string][]string{}
	eachSourceFile(t, func(pkg string, f *ast.File) {
		list := found[pkg]
		for _, i := range f.Imports {
			list = append(list, strings.Trim(i.Path.Value, `"`))
		}
		slices.Sort(list)
		found[pkg] = slices.Compact(list)
	})
	require.NotEmpty(t, found)
	return found
}

// dependencies returns a package and the project's packages that it imports, directly or not, in sorted order.
func dependencies(imports map[string][]string, pkg string) []string {
	found := []string{pkg}
	for i := 0; i < len(found); i++ {
		for _, path := range imports[found[i]] {
			if own, isOwn := strings.CutPrefix(path, module); isOwn && !slices.Contains(found, own) {
				found = append(found, own)
			}
		}
	}
	slices.Sort(found)
	return found
}

// eachSourceFile parses every Go file that is not a test.
func eachSourceFile(t *testing.T, visit func(pkg string, f *ast.File)) {
	t.Helper()
	eachGoFile(t, func(path, text string) {
		if !strings.HasSuffix(path, "_test.go") {
			f, err := parser.ParseFile(token.NewFileSet(), path, text, parser.SkipObjectResolution)
			require.NoError(t, err)
			visit(filepath.Dir(strings.TrimPrefix(path, root)), f)
		}
	})
}

func TestImportsPointDown(t *testing.T) {
	for pkg, list := range imports(t) {
		from := folderOf(pkg)
		require.Contains(t, layers, from, "%s is in a folder that has no layer", pkg)
		for _, i := range list {
			own, ok := strings.CutPrefix(i, module)
			if to := folderOf(own); ok && to != from && layers[to] >= layers[from] {
				t.Errorf("%s (layer %d) imports %s (layer %d)", pkg, layers[from], own, layers[to])
			}
		}
	}
}

func TestReadmeListsTheLayers(t *testing.T) {
	text, err := os.ReadFile(root + "internal/README.md")
	require.NoError(t, err)
	for folder, layer := range layers {
		require.Regexp(t, fmt.Sprintf("(?m)^\\| %d \\|[^|]*`%s`", layer, folder), string(text))
	}
}

func TestFolderDocsListTheirPackages(t *testing.T) {
	for pkg := range imports(t) {
		if parts := strings.Split(pkg, "/"); len(parts) == 3 && parts[0] == "internal" && parts[1] != "test" {
			text, err := os.ReadFile(root + filepath.Dir(pkg) + "/doc.go")
			require.NoError(t, err)
			require.Regexp(t, `(?m)^//   - .*\b`+parts[2]+`\b`, string(text))
		}
	}
}

// purityRules reads the lint rule for pure (I/O-free) packages: depguard's file patterns and denied imports.
func purityRules(t *testing.T) (files, denied []string) {
	t.Helper()
	type depguardRule struct {
		Files []string
		Deny  []struct{ Pkg string }
	}
	var config struct {
		Linters struct {
			Settings struct {
				Depguard struct{ Rules map[string]depguardRule }
			}
		}
	}
	text, err := os.ReadFile(root + ".golangci.yml")
	require.NoError(t, err)
	require.NoError(t, yaml.Unmarshal(text, &config))
	rule := config.Linters.Settings.Depguard.Rules["pure"]
	for _, d := range rule.Deny {
		denied = append(denied, d.Pkg)
	}
	return rule.Files, denied
}

// A package is pure if its imports are. This finds new pure packages, and I/O that enters through another package.
func TestLintCoversEveryPurePackage(t *testing.T) {
	files, denied := purityRules(t)
	linted := func(pkg string) bool { return slices.Contains(files, "**/"+pkg+"/*.go") }
	for pkg, list := range imports(t) {
		impure := slices.DeleteFunc(list, func(i string) bool {
			if own, ok := strings.CutPrefix(i, module); ok {
				return linted(own)
			}
			// depguard checks the other imports of a linted package.
			return linted(pkg) || !slices.ContainsFunc(denied, func(d string) bool { return strings.HasPrefix(i, d) })
		})
		if linted(pkg) != (len(impure) == 0) {
			t.Errorf("%s: in the depguard rule pure: %t; impure imports: %q", pkg, linted(pkg), impure)
		}
	}
	eachSourceFile(t, func(pkg string, f *ast.File) {
		if linted(pkg) {
			for _, use := range impureUses(f) {
				t.Errorf("%s is pure and uses %s", pkg, use)
			}
		}
	})
}

var clockFunction = regexp.MustCompile(`^(Now|Since|Until|Sleep|After|Tick|NewTimer|NewTicker)$`)

// impureUses returns the goroutines of a file, and its uses of the clock. Pure code takes now as an argument.
func impureUses(f *ast.File) (uses []string) {
	for n := range ast.Preorder(f) {
		switch n := n.(type) {
		case *ast.GoStmt:
			uses = append(uses, "a goroutine")
		case *ast.ImportSpec:
			if n.Path.Value == `"time"` && n.Name != nil {
				uses = append(uses, "another name for package time")
			}
		case *ast.SelectorExpr:
			if x, ok := n.X.(*ast.Ident); ok && x.Name == "time" && clockFunction.MatchString(n.Sel.Name) {
				uses = append(uses, "time."+n.Sel.Name)
			}
		}
	}
	return uses
}

func TestImpureUsesAreFound(t *testing.T) {
	const source = `package p; import clock "time"; func f(now time.Time) { go f(time.Now().Add(time.Second)); now.After(now) }`
	f, err := parser.ParseFile(token.NewFileSet(), "", source, 0)
	require.NoError(t, err)
	require.Equal(t, []string{"another name for package time", "a goroutine", "time.Now"}, impureUses(f))
}
