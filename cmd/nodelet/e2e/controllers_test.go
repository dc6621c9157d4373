package e2e

import (
	"encoding/base64"
	"fmt"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	v1 "github.com/google/go-containerregistry/pkg/v1"
	"github.com/stretchr/testify/require"
	"k8s.io/client-go/util/cert"

	"nodelet.dev/nodelet/internal/test/needs"
	"nodelet.dev/nodelet/internal/test/testenv"
)

// withController installs testdata/PROGRAM.yaml on a node with podAPIAccess, with an image of that program.
func withController(t *testing.T, program string, test func(t *testing.T, n *node)) {
	t.Helper()
	dir := os.Getenv("E2E_APPLICATIONS")
	if dir == "" {
		t.Skip("run it with make test-interop")
	}
	withSimulatedLAN(t, func(t *testing.T, c *testenv.Containerd, n *node) {
		t.Helper()
		image, err := testenv.ImageWithPrograms(t.Context(), "1", filepath.Join(dir, program))
		require.NoError(t, err)
		require.NoError(t, c.Import(t.Context(), map[string]v1.Image{"nodelet.local/" + program + ":1": image}))
		importImageTwo(t, c)
		chart, err := os.ReadFile("testdata/" + program + ".yaml")
		require.NoError(t, err)
		n.configure("podAPIAccess: true\n")
		n.start()
		n.apply(program, string(chart))
		n.awaitReady(program + "-0")
		defer func() { t.Log(tail(n.output("logs", program+"/"+program+"-0"), 30)) }()
		test(t, n)
		p := n.awaitReady(program + "-0")
		require.Zero(t, restarts(&p, program))
	})
}

// TestInteropTraefikChart: another machine reaches an Ingress and an IngressRoute over HTTP and HTTPS, and no request
// fails while the backend is updated in place or replaced.
func TestInteropTraefikChart(t *testing.T) {
	needs.Isolation(t)
	withController(t, "traefik", func(t *testing.T, n *node) {
		t.Helper()
		certificate, key, err := cert.GenerateSelfSignedCertKey("ingress.test", nil, []string{"route.test"})
		require.NoError(t, err)
		routes, err := os.ReadFile("testdata/traefik-routes.yaml")
		require.NoError(t, err)
		ingress := fencedBlocks(editedFile(t, "../../../docs/ingress.md", "shop.example.com", "ingress.test"), "yaml")[0]
		routes = append([]byte(ingress+"---\n"), routes...)
		encode := base64.StdEncoding.EncodeToString
		routes = fmt.Appendf(routes, "data: {tls.crt: %s, tls.key: %s}\n", encode(certificate), encode(key))
		require.NoError(t, os.WriteFile(filepath.Join(n.manifests, "routes.yaml"), routes, 0o600)) // n.apply would replace OUT in the key
		deploy := func(image, version string) {                                                    // as in a cluster, the hook covers Traefik's throttling of updates
			n.apply("web", webService+"---"+webServers(image, version)+"        lifecycle: {preStop: {sleep: {seconds: 3}}}\n")
		}
		requests := 0
		failures := func() (out []string) {
			for scheme, port := range map[string]string{"http://": "80", "https://": "443"} {
				client := remoteClient{t: t, namespace: lanNamespace, address: "192.0.2.1:" + port, ca: string(certificate)}
				for _, host := range []string{"ingress.test", "route.test"} {
					requests++
					if got := client.get(scheme + host); !strings.HasPrefix(got, "200 web-") {
						out = append(out, scheme+host+": "+got)
					}
				}
			}
			return out
		}
		deploy(imageOne, "1")
		n.awaitReady("web-0")
		n.awaitReady("web-1")
		testenv.Poll(30*time.Second, 100*time.Millisecond, func() bool { return len(failures()) == 0 })
		for _, version := range []string{"1", "2"} { // the first rollout changes only the image, so it is in place
			deploy(imageTwo, version)
			n.eventually("the rollout completes", func() bool {
				pods, updated := n.pods(), 0
				require.Empty(t, failures(), "version %s", version)
				for _, p := range pods {
					if p.Labels["app"] == "web" && isReady(&p) && statusOf(&p, "server").Image == imageTwo && p.Spec.Containers[0].Env[0].Value == version {
						updated++
					}
				}
				return updated == 2 && len(pods) == 3
			})
		}
		t.Logf("%d requests", requests)
		require.NotRegexp(t, "(?i)ingress status|forbidden|failed to (list|watch)", n.output("logs", "traefik/traefik-0"))
	})
}

// TestInteropPrometheusChart: in-cluster discovery finds each role's targets, and they are up with verified certificates.
func TestInteropPrometheusChart(t *testing.T) {
	needs.Isolation(t)
	withController(t, "prometheus", func(t *testing.T, n *node) {
		t.Helper()
		client := remoteClient{t: t, namespace: lanNamespace, address: "192.0.2.1:9090"}
		queries := []string{`container_memory_working_set_bytes{container="prometheus"} > 0`}
		for _, job := range []string{"pods", "services", "endpoints", "apiservers", "nodes", "cadvisor"} {
			queries = append(queries, fmt.Sprintf("min(up{job=%q}) == 1", job))
		}
		for _, query := range queries {
			found := testenv.Poll(time.Minute, 200*time.Millisecond, func() bool {
				return strings.Contains(client.get("http://prometheus/api/v1/query?query="+url.QueryEscape(query)), `"value"`)
			})
			require.True(t, found, "%s\n%s", query, client.get("http://prometheus/api/v1/targets?state=active"))
		}
	})
}
