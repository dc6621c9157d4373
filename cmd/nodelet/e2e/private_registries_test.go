package e2e

import (
	"encoding/pem"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"nodelet.dev/nodelet/internal/test/needs"
	"nodelet.dev/nodelet/internal/test/testenv"
)

// guideExamples returns the code blocks of one language in the guide on images.
func guideExamples(t *testing.T, language string) []string {
	t.Helper()
	return fencedBlocks(editedFile(t, "../../../docs/container-images.md"), language)
}

// tunnelTo is an HTTP proxy that connects every tunnel to one address.
func tunnelTo(address string) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		server, err := new(net.Dialer).DialContext(r.Context(), "tcp", address)
		if err != nil {
			return
		}
		defer func() { _ = server.Close() }()
		client, _, err := http.NewResponseController(w).Hijack()
		if err != nil {
			return
		}
		defer func() { _ = client.Close() }()
		_, _ = io.WriteString(client, "HTTP/1.1 200 OK\r\n\r\n")
		go func() { _, _ = io.Copy(client, server) }()
		_, _ = io.Copy(server, client)
	}
}

// TestRealPrivateRegistryExamples follows the guide. All HTTPS goes through its proxy example, to a registry with a login.
func TestRealPrivateRegistryExamples(t *testing.T) {
	needs.Isolation(t)
	forEachRuntime(t, func(t *testing.T, c *testenv.Containerd, bin string) {
		t.Helper()
		const host, image = "registry.example.com", "registry.example.com/app:1"
		n, r, hosts := newNode(t, bin, c.Endpoint()), testenv.StartDebianRegistry(t), t.TempDir()
		r.Push("app:1", busybox(t, "1"))
		secure := httptest.NewTLSServer(http.HandlerFunc(func(w http.ResponseWriter, req *http.Request) {
			if user, password, _ := req.BasicAuth(); user != "shop" || password != "secret" {
				w.Header().Set("WWW-Authenticate", `Basic realm="test"`)
				w.WriteHeader(http.StatusUnauthorized)
				return
			}
			r.ServeHTTP(w, req)
		}))
		t.Cleanup(secure.Close)
		proxy := httptest.NewServer(tunnelTo(secure.Listener.Addr().String()))
		t.Cleanup(proxy.Close)
		unit := strings.Replace(guideExamples(t, "ini")[0], "http://proxy.example.com:3128", proxy.URL, 1)
		env := strings.Fields(strings.NewReplacer("[Service]", "", "Environment=", "").Replace(unit))
		require.NoError(t, c.Reconfigure(t.Context(), testenv.Settings{HostsDir: hosts, Env: append(env, "https_proxy=", "no_proxy=")}))

		write := func(path, text string) {
			require.NoError(t, os.MkdirAll(filepath.Dir(path), 0o700))
			require.NoError(t, os.WriteFile(path, []byte(text), 0o600))
		}
		login, hostsFile := filepath.Join(n.dir, "config.json"), filepath.Join(hosts, host, "hosts.toml")
		n.configure("registryConfigFiles: [" + login + "]\n")
		failure := func() string {
			return requireExit(t, exitFailure, bin, "images", "pull", image, "--runtime-endpoint", n.endpoint, "--config", n.config())
		}
		examples := guideExamples(t, "toml")
		require.Len(t, examples, 3)
		require.Contains(t, failure(), "is not trusted: name its CA in /etc/containerd/certs.d/"+host+"/hosts.toml")

		write(filepath.Join(hosts, host, "ca.crt"), string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: secure.Certificate().Raw})))
		write(hostsFile, examples[0])
		require.Contains(t, failure(), "no credentials for registry "+host)
		require.Contains(t, failure(), "add credentials for "+host+" to "+login+" ")
		write(login, guideExamples(t, "json")[0])
		n.images("pull", image)

		write(hostsFile, strings.ReplaceAll(examples[0], host, r.Address()))
		require.Contains(t, failure(), "speaks plain HTTP")
		write(hostsFile, strings.ReplaceAll(examples[1], host, r.Address()))
		n.images("pull", image)

		write(hostsFile, strings.ReplaceAll(examples[2], "mirror.example.com", r.Address()))
		n.start()
		n.apply("app", podWithImage("app", image, "Always"))
		n.awaitReady("app")
	})
}
