package sim

import (
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"nodelet.dev/nodelet/internal/controller"
	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/podmanager"
	"nodelet.dev/nodelet/internal/test/needs"
)

// TestDefaultSeedsSendEveryEvent replays default seeds until they have covered everything, so it depends on no other test.
func TestDefaultSeedsSendEveryEvent(t *testing.T) {
	needs.Long(t)
	t.Parallel()
	missing, clusterPodRan := managerEvents(t), false
	require.Contains(t, missing, eventName[podmanager.Tick]())
	runScenario := func(number uint64, with func(*simulation, uint64)) {
		failure, w := simulate(number, with)
		require.Empty(t, failure)
		missing = slices.DeleteFunc(missing, func(event string) bool { return w.sentEvents[event] })
		for _, p := range w.oracle.pods {
			clusterPodRan = clusterPodRan || len(p.runs) > 0 && pod.FromCluster(p.pod)
		}
	}
	for i := uint64(0); i < min(commandSeeds, clusterSeeds) && (len(missing) > 0 || !clusterPodRan); i++ {
		runScenario(firstSeed+i, withCommands)
		runScenario(firstSeed+i, withCluster)
		runScenario(firstSeed+i, withUpdates(t))
		runScenario(firstSeed+i, withReleases(t))
		runScenario(firstSeed+i, withDataRollbacks(t))
	}
	require.Empty(t, missing, "no default seed sends these events")
	require.True(t, clusterPodRan, "no default seed runs a cluster pod")
}

// eventName returns the key of an event in simulation.sentEvents.
func eventName[E podmanager.Event]() string { return reflect.TypeFor[E]().Name() }

// managerEvents returns the names of the events of the pod manager and the controllers. Reflection cannot list them.
func managerEvents(t *testing.T) (names []string) {
	t.Helper()
	for dir, method := range map[string]string{"podmanager": "apply", "controller": "handle"} {
		paths, err := filepath.Glob("../../" + dir + "/*.go")
		require.NoError(t, err)
		for _, path := range slices.DeleteFunc(paths, func(path string) bool { return strings.HasSuffix(path, "_test.go") }) {
			file, err := parser.ParseFile(token.NewFileSet(), path, nil, parser.SkipObjectResolution)
			require.NoError(t, err)
			for _, decl := range file.Decls {
				if f, ok := decl.(*ast.FuncDecl); ok && f.Recv != nil && f.Name.Name == method {
					names = append(names, types.ExprString(f.Recv.List[0].Type))
				}
			}
		}
	}
	require.Contains(t, names, eventName[controller.RestartWorkload]())
	return slices.DeleteFunc(names, func(name string) bool { return name == eventName[podmanager.ControllerEvent]() })
}
