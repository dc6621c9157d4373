package e2e

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"nodelet.dev/nodelet/internal/apis/config"
	"nodelet.dev/nodelet/internal/test/needs"
	"nodelet.dev/nodelet/internal/test/testenv"
)

const viewerBinding = `
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata: {name: viewer}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: view}
subjects: [{kind: ServiceAccount, name: viewer}]
`

func unprivilegedPod(name, fields string) string {
	return fmt.Sprintf(`---
apiVersion: v1
kind: Pod
metadata: {name: %s}
spec: {%s, terminationGracePeriodSeconds: 0, securityContext: {runAsUser: 1000},
  containers: [{name: main, image: %q, command: [sleep, infinity]}]}
`, name, fields, imageOne)
}

// lanNamespace is the network namespace that simulates another LAN host; see withSimulatedLAN.
const lanNamespace = "/run/netns/lan"

// remoteClient sends each request from a network namespace to one address, whatever host the URL names.
type remoteClient struct {
	t                             *testing.T
	namespace, address, ca, token string
}

// get returns the status code and the body, or the error.
func (c remoteClient) get(url string) string {
	var conn net.Conn
	var err error
	inNetns(c.t, c.namespace, func() { conn, err = net.DialTimeout("tcp", c.address, 10*time.Second) })
	if err != nil {
		return err.Error()
	}
	defer func() { _ = conn.Close() }()
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM([]byte(c.ca))
	r, err := http.NewRequestWithContext(c.t.Context(), http.MethodGet, url, http.NoBody)
	require.NoError(c.t, err)
	r.Header.Set("Authorization", "Bearer "+c.token)
	response, err := (&http.Client{Timeout: time.Minute, Transport: &http.Transport{
		TLSClientConfig: &tls.Config{RootCAs: roots}, DialContext: func(context.Context, string, string) (net.Conn, error) { return conn, nil },
	}}).Do(r)
	if err != nil {
		return err.Error()
	}
	defer func() { _ = response.Body.Close() }()
	body, err := io.ReadAll(response.Body)
	if err != nil {
		return err.Error()
	}
	return fmt.Sprintf("%d %s", response.StatusCode, body)
}

// TestRealPodAPI checks pods' access to the API with service account tokens: without a network, after an agent restart,
// and after the pod is deleted.
func TestRealPodAPI(t *testing.T) {
	needs.Isolation(t)
	withSimulatedLAN(t, func(t *testing.T, c *testenv.Containerd, n *node) {
		t.Helper()
		const api, viewer = "https://kubernetes.default.svc/api/v1/namespaces/default/", "serviceAccountName: viewer"
		shell := func(name, script string) string {
			out, err := n.command("exec", "--run-dir", filepath.Join(n.dir, "run"), name, "--", "sh", "-c", script).CombinedOutput()
			require.NoError(t, err, "%s", out)
			return string(out)
		}
		connect := func(name string) remoteClient {
			p := n.awaitReady(name)
			out := strings.SplitN(shell(name, `cd /var/run/secrets/kubernetes.io/serviceaccount
				echo "$(stat -fc %T .)/$(cat namespace) $KUBERNETES_SERVICE_HOST:$KUBERNETES_SERVICE_PORT $(cat token) $(cat ca.crt)"`), " ", 4)
			require.Equal(t, "tmpfs/default", out[0])
			client := remoteClient{t, "/proc/" + pidOf(t, c, containerID(&p, "main")) + "/ns/net", out[1], out[3], out[2]}
			require.Regexp(t, `^200 .*"port":10250`, client.get(api+"endpoints/kubernetes"), name)
			return client
		}
		runShell(t, "ip address flush dev lan")
		n.configure("podAPIAccess: true\nroutedAccess: " + string(config.RoutedAll) + "\n")
		n.start()
		n.apply("host", unprivilegedPod("host", viewer+", hostNetwork: true")+"---"+viewerBinding)
		host := connect("host")
		n.apply("pods", unprivilegedPod("bound", viewer)+unprivilegedPod("unbound", "serviceAccountName: default")+
			unprivilegedPod("declines", viewer+", automountServiceAccountToken: false"))
		bound := connect("bound")
		require.Regexp(t, "^403", bound.get(api+"secrets"))
		for _, name := range []string{"unbound", "declines"} {
			n.awaitReady(name)
			require.Empty(t, shell(name, "env | grep KUBERNETES; [ ! -e /var/run/secrets ]"), name)
		}

		n.kill()
		runShell(t, "ip address add 192.0.2.1/24 dev lan")
		// Watches must not depend on the LAN address. The agent recognizes a pod bridge by name, and the test's bridge
		// has a nonstandard one, so add cni0.
		runShell(t, "ip link add cni0 type bridge && ip address add 198.51.100.1/24 dev cni0 && ip link set cni0 up")
		n.start()
		n.awaitReady("bound")
		n.output("kubeconfig")
		require.Regexp(t, `kubeconfigs on 127.0.0.1:6443\n.* pods on 198.51.100.1:10250, Service `+bound.address, n.output("status"))
		require.NotContains(t, n.output("status"), "were lost")
		n.output("kubeconfig", "--disable")
		require.NotContains(t, n.output("status", "-o", "yaml"), "kubeAPI:")
		require.Regexp(t, "(?s)Issued a token.*Issued a credential.*Revoked all", n.log())
		require.Regexp(t, "^200", bound.get(api+"pods"))
		require.Regexp(t, "^200", host.get(api+"pods"))
		require.False(t, connects(t, lanNamespace, "192.0.2.1:10250"))
		require.False(t, connects(t, lanNamespace, bound.address))

		n.remove("pods")
		n.awaitGone("bound")
		host.token = bound.token
		require.Regexp(t, "^401", host.get(api+"pods"))

		n.kill()
		require.NoError(t, os.Remove(filepath.Join(n.dir, "root", "state.db")))
		n.start()
		n.awaitReady("host")
		require.Contains(t, n.output("status"), "run: nodelet restart host -n default")
	})
}
