package main

import (
	"context"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"reflect"
	"regexp"
	"strings"
	"testing"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
	"github.com/stretchr/testify/require"
	"k8s.io/apimachinery/pkg/util/sets"

	"nodelet.dev/nodelet/internal/apis/config"
	"nodelet.dev/nodelet/internal/server"
	"nodelet.dev/nodelet/internal/test/needs"
)

const surfaceFile = "testdata/surface.txt"

// TestSurface checks that no command, flag, configuration field, route or metric is ever removed.
func TestSurface(t *testing.T) {
	listed := sets.New(grepFiles(t, surfaceFile, `(.+)`)...)
	found := sets.New[string]()
	cmd := root()
	cmd.InitDefaultHelpCmd()
	cmd.InitDefaultVersionFlag()
	commandSurface(found, cmd)
	configSurface(found, "config ", reflect.TypeFor[config.Configuration]())
	routeSurface(t, found)
	// Many metrics have no sample until something happens, so a scrape would miss them.
	const metric = `(?:counters?|gauges?|histograms?)\([^"]*"([a-z]+_\w+)"`
	for _, s := range []struct{ prefix, files, pattern string }{
		{"metric ", "../../internal/telemetry/metrics/*.go", metric},
		{"metric ", "../../internal/server/kubeletapi/*.go", metric},
		{"route node ", "../../internal/server/kubeletapi/*.go", routeLiteral},
		{"route metrics ", "../../internal/server/metrics.go", routeLiteral},
		{"flag fakecri --", "../fakecri/*.go", `flags\.\w+\(&[\w.]+, "([^"]+)"`},
	} {
		for _, name := range grepFiles(t, s.files, s.pattern) {
			found.Insert(s.prefix + name)
		}
	}
	if *rewrite {
		listed = listed.Union(found)
		require.NoError(t, os.WriteFile(surfaceFile, []byte(strings.Join(sets.List(listed), "\n")+"\n"), 0o600))
	}
	require.Empty(t, sets.List(listed.Union(entriesInGitHistory(t)).Difference(found)), "users rely on these: restore them")
	require.Empty(t, sets.List(found.Difference(listed)), "these are new: run `make surface`")
}

// entriesInGitHistory returns every entry in the git history of surfaceFile, so that deleting a line cannot hide a removal.
func entriesInGitHistory(t *testing.T) sets.Set[string] {
	t.Helper()
	all := sets.New[string]()
	if _, err := os.Stat("../../.git"); err != nil {
		return all // a source archive has no history
	}
	needs.Program(t, "git", "git")
	log, err := exec.Command("git", "-c", "safe.directory=*", "log", "--patch", "--format=", "--no-color", "--", surfaceFile).CombinedOutput()
	require.NoError(t, err, "%s", log)
	for _, m := range regexp.MustCompile(`(?m)^\+(\w.*)`).FindAllSubmatch(log, -1) {
		all.Insert(string(m[1]))
	}
	return all
}

func commandSurface(found sets.Set[string], cmd *cobra.Command) {
	found.Insert("command " + cmd.CommandPath())
	for _, alias := range cmd.Aliases {
		found.Insert("command " + cmd.Parent().CommandPath() + " " + alias)
	}
	add := func(f *pflag.Flag) {
		name := "flag " + cmd.CommandPath() + " --" + f.Name
		found.Insert(name)
		if f.Shorthand != "" {
			found.Insert(name + " -" + f.Shorthand)
		}
	}
	cmd.LocalFlags().VisitAll(add)
	cmd.InheritedFlags().VisitAll(add)
	for _, sub := range cmd.Commands() {
		commandSurface(found, sub)
	}
}

func configSurface(found sets.Set[string], prefix string, typ reflect.Type) {
	switch typ.Kind() {
	case reflect.Pointer, reflect.Slice, reflect.Map:
		configSurface(found, prefix, typ.Elem())
	case reflect.Struct:
		for f := range typ.Fields() {
			if name, _, _ := strings.Cut(f.Tag.Get("json"), ","); name != "" && name != "-" {
				found.Insert(prefix + name)
				configSurface(found, prefix+name+".", f.Type)
			} else if f.Anonymous {
				configSurface(found, prefix, f.Type)
			}
		}
	default:
	}
}

const routeLiteral = `\.Handle(?:Func)?\("([A-Z]+ /[^"]*)"`

// routeSurface asks the routers which patterns they serve. A ServeMux cannot be listed, so the candidates are
// the literals in the source and the listed routes. Add a computed pattern to the list by hand.
func routeSurface(t *testing.T, found sets.Set[string]) {
	t.Helper()
	routers := map[string]*http.ServeMux{"socket": server.Handler(stubAgent{}).(*http.ServeMux), "node": http.NewServeMux()}
	server.KubeletRoutes(routers["node"], stubAgent{})
	for _, route := range append(grepFiles(t, "../../internal/server/*.go", routeLiteral), grepFiles(t, surfaceFile, `route \w+ (.+)`)...) {
		method, path, _ := strings.Cut(route, " ")
		for name, mux := range routers {
			if _, pattern := mux.Handler(httptest.NewRequest(method, path, http.NoBody)); pattern == route {
				found.Insert("route " + name + " " + route)
			}
		}
	}
}

// stubAgent is a stub with only the methods that route registration calls.
type stubAgent struct{ server.Agent }

func (stubAgent) Metrics() http.Handler         { return http.NotFoundHandler() }
func (stubAgent) ProbeMetrics() http.Handler    { return http.NotFoundHandler() }
func (stubAgent) Inspection() server.Inspection { return nil }
func (stubAgent) Debug() server.Debug {
	return server.Debug{Profiling: true, State: func(context.Context) any { return nil }}
}

// grepFiles returns the first group of each match in files other than tests.
func grepFiles(t *testing.T, glob, pattern string) (matches []string) {
	t.Helper()
	files, err := filepath.Glob(glob)
	require.NoError(t, err)
	for _, file := range files {
		if strings.HasSuffix(file, "_test.go") {
			continue
		}
		text, err := os.ReadFile(file)
		require.NoError(t, err)
		for _, m := range regexp.MustCompile(pattern).FindAllSubmatch(text, -1) {
			matches = append(matches, string(m[1]))
		}
	}
	return matches
}
