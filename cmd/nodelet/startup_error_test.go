package main

import (
	"context"
	"errors"
	"io"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"nodelet.dev/nodelet/internal/agent"
	"nodelet.dev/nodelet/internal/apis/config"
)

// An agent that cannot use its state file still reports, and refuses every other route with its reason.
func TestEveryRouteOfAnAgentWithoutState(t *testing.T) {
	request := serveStartupError(t, errors.New("the state file is too new"))
	reports := regexp.MustCompile(`^GET /((healthz|metrics)(/.*)?|livez|pods|events|status|sidecarsets|services)$`)
	for _, route := range append(literalRoutes(t), "POST /exec/{namespace}/{pod}/{container}", "GET /unknown") {
		code, body := request(route)
		switch {
		case reports.MatchString(route):
			require.Equal(t, http.StatusOK, code, route)
		case strings.Contains(route, " /debug/"):
			require.Contains(t, body, "in the configuration and restart nodelet", route)
		case route == "GET /readyz":
			require.Equal(t, http.StatusServiceUnavailable, code)
			require.Contains(t, body, "[-]state failed: the state file is too new")
		default:
			require.Equal(t, http.StatusServiceUnavailable, code, "%s: %s", route, body)
			require.Equal(t, "the agent is not managing pods: the state file is too new\n", body, route)
		}
	}
}

// literalRoutes returns the patterns that the source of the server spells out, because a ServeMux cannot be listed.
func literalRoutes(t *testing.T) (routes []string) {
	t.Helper()
	files, err := filepath.Glob("../../internal/server/*.go")
	require.NoError(t, err)
	literal := regexp.MustCompile(`\.Handle(?:Func)?\("([A-Z]+ /[^"]*)"`)
	for _, file := range slices.DeleteFunc(files, func(name string) bool { return strings.HasSuffix(name, "_test.go") }) {
		text, err := os.ReadFile(file)
		require.NoError(t, err)
		for _, m := range literal.FindAllStringSubmatch(string(text), -1) {
			routes = append(routes, m[1])
		}
	}
	require.Contains(t, routes, "POST /drain")
	return routes
}

// serveStartupError serves a cause until the test ends, and returns a function that sends a valid request for a route's pattern.
func serveStartupError(t *testing.T, cause error) func(route string) (code int, body string) {
	t.Helper()
	dir, err := os.MkdirTemp("", "run") //nolint:usetesting // t.TempDir is too long for a unix socket
	require.NoError(t, err)
	ready, ended := make(chan struct{}), make(chan error, 1)
	go func() {
		ended <- agent.ServeStartupError(t.Context(), config.Configuration{RunDirectory: dir}, "v1", cause, func() { close(ready) })
	}()
	select {
	case <-ready:
	case err := <-ended:
		require.NoError(t, err)
	}
	t.Cleanup(func() { require.NoError(t, errors.Join(<-ended, os.RemoveAll(dir))) })

	client := &http.Client{Transport: &http.Transport{DialContext: func(ctx context.Context, _, _ string) (net.Conn, error) {
		return new(net.Dialer).DialContext(ctx, "unix", filepath.Join(dir, agent.SocketName))
	}}}
	return func(route string) (int, string) {
		method, path, _ := strings.Cut(strings.NewReplacer("{", "", "}", "").Replace(route), " ")
		r, err := http.NewRequestWithContext(t.Context(), method, "http://agent"+path+"?command=id&output=1",
			strings.NewReader(`{"command": ["id"]}`))
		require.NoError(t, err)
		response, err := client.Do(r)
		require.NoError(t, err)
		body, err := io.ReadAll(response.Body)
		require.NoError(t, errors.Join(err, response.Body.Close()))
		return response.StatusCode, string(body)
	}
}
