package arch

import (
	"go/ast"
	"go/types"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

type size struct{ fields, methods int }

// limit applies to every type without a ceiling.
var limit = size{fields: 15, methods: 25}

// ceilings are the types that exceed the limit; 0 means that the limit applies. Ceilings only decrease, except
// that a type which mirrors an API (configuration, CRI, metrics, stored state) grows with that API.
var ceilings = map[string]size{
	"internal/apis/agentapi.Status":          {17, 0},
	"internal/apis/apps.Status":              {16, 0},
	"internal/apis/config.Configuration":     {100, 39},
	"internal/images.Manager":                {0, 26},
	"internal/pod.Container":                 {26, 0},
	"internal/pod.ContainerRecord":           {21, 0},
	"internal/pod.Record":                    {21, 0},
	"internal/podmanager.Manager":            {0, 44},
	"internal/podmanager/sidecarset.decider": {0, 30},
	"internal/podsync.Syncer":                {0, 41},
	"internal/podsync/plan.builder":          {0, 110},
	"internal/podsync/status.generator":      {0, 33},
	"internal/store.file":                    {16, 0},
	"internal/telemetry/metrics.Metrics":     {29, 0},
	"internal/test/testenv.Containerd":       {0, 26},
	"pleg.PLEG":                              {22, 0},
	"runtime.Client":                         {20, 85},
	"runtime.Options":                        {38, 0},
	"runtime/conformance.suite":              {0, 33},
	"runtime/convert.ContainerInput":         {17, 0},
	"runtime/convert.Node":                   {17, 0},
	"runtime/fakecri.Process":                {24, 0},
	"runtime/fakecri.Server":                 {22, 105},
	"runtime/fakecri.container":              {16, 0},
	"runtime/fakecri.shell":                  {0, 27},
}

func TestTypesStayWithinTheirCeilings(t *testing.T) {
	fields, methods := map[string]int{}, map[string]int{}
	eachSourceFile(t, func(pkg string, f *ast.File) {
		for n := range ast.Preorder(f) {
			switch n := n.(type) {
			case *ast.FuncDecl:
				if n.Recv != nil {
					methods[pkg+"."+strings.TrimPrefix(types.ExprString(n.Recv.List[0].Type), "*")]++
				}
			case *ast.TypeSpec:
				if s, ok := n.Type.(*ast.StructType); ok {
					fields[pkg+"."+n.Name.Name] = s.Fields.NumFields()
				}
			}
		}
	})
	large := map[string]size{}
	for name, n := range fields {
		if n > limit.fields {
			large[name] = size{fields: n}
		}
	}
	for name, n := range methods {
		if n > limit.methods {
			large[name] = size{large[name].fields, n}
		}
	}
	require.Equal(t, ceilings, large, "split a type that grew, and lower the ceiling of one that shrank")
}
