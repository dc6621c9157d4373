package e2e

import (
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	v1 "github.com/google/go-containerregistry/pkg/v1"
	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/client-go/util/cert"

	"nodelet.dev/nodelet/internal/test/needs"
	"nodelet.dev/nodelet/internal/test/testenv"
)

// The addresses of the node, and of the other machine of the simulated LAN, which runs Pebble and the clients.
const (
	siteIPv4, siteIPv6 = "192.0.2.1", "2001:db8::1"
	pebbleIP           = "192.0.2.2"
)

// site returns an application that serves one line behind a Service.
func site(service string, port int, text string) string {
	return fmt.Sprintf(`
apiVersion: v1
kind: Service
metadata: {name: %[1]s}
spec: {selector: {app: %[1]s}, ports: [{port: %[2]d, targetPort: 8000}]}
---
apiVersion: v1
kind: Pod
metadata: {name: %[1]s, labels: {app: %[1]s}}
spec:
  containers:
  - name: main
    image: nodelet.local/busybox:1
    command: [sh, -c, "trap exit TERM; echo %[3]s > /tmp/index.html; httpd -f -p 8000 -h /tmp & wait"]
`, service, port, text)
}

// startOnLAN runs a server on the other machine until the test ends.
func startOnLAN(t *testing.T, env []string, command ...string) {
	t.Helper()
	var log strings.Builder
	cmd := exec.CommandContext(t.Context(), "ip", append([]string{"netns", "exec", "lan"}, command...)...)
	cmd.Env, cmd.Stdout, cmd.Stderr = env, &log, &log
	require.NoError(t, cmd.Start())
	t.Cleanup(func() {
		_ = cmd.Wait() // the test's context has killed it
		if t.Failed() {
			t.Logf("log of %s:\n%s", command[0], tail(log.String(), 40))
		}
	})
}

// startPebble starts an ACME server whose DNS resolves every name to the node. It returns the certificate of the server's own
// endpoint, and the root of the certificates that it issues.
func startPebble(t *testing.T, programs string) (endpoint, root string) {
	t.Helper()
	certificate, key, err := cert.GenerateSelfSignedCertKey(pebbleIP, nil, nil)
	require.NoError(t, err)
	dir := t.TempDir()
	config := fmt.Sprintf(`{"pebble": {"listenAddress": "%[1]s:14000", "managementListenAddress": "%[1]s:15000",
		"certificate": "%[2]s/cert.pem", "privateKey": "%[2]s/key.pem", "httpPort": 80, "tlsPort": 443}}`, pebbleIP, dir)
	for name, text := range map[string][]byte{"cert.pem": certificate, "key.pem": key, "config.json": []byte(config)} {
		require.NoError(t, os.WriteFile(filepath.Join(dir, name), text, 0o600))
	}
	startOnLAN(t, nil, filepath.Join(programs, "pebble-challtestsrv"), "-defaultIPv4", siteIPv4, "-defaultIPv6", siteIPv6,
		"-dns01", "127.0.0.1:8053", "-management", "127.0.0.1:8055", "-http01", "", "-https01", "", "-tlsalpn01", "")
	// By default, Pebble delays validations and rejects valid nonces at random.
	startOnLAN(t, []string{"PEBBLE_VA_NOSLEEP=1", "PEBBLE_WFE_NONCEREJECT=0"},
		filepath.Join(programs, "pebble"), "-config", filepath.Join(dir, "config.json"), "-dnsserver", "127.0.0.1:8053")
	management := remoteClient{t: t, namespace: lanNamespace, address: pebbleIP + ":15000", ca: string(certificate)}
	started := testenv.Poll(time.Minute, 100*time.Millisecond, func() (ok bool) {
		root, ok = strings.CutPrefix(management.get("https://"+pebbleIP+"/roots/0"), "200 ")
		return ok
	})
	require.True(t, started, root)
	return string(certificate), root
}

// servedCertificates returns the serial number of each host's certificate. From the other machine, it checks that the certificate
// is valid, and that the host serves its text over IPv4 and IPv6.
func servedCertificates(t *testing.T, root string, texts map[string]string) map[string]string {
	t.Helper()
	roots := x509.NewCertPool()
	require.True(t, roots.AppendCertsFromPEM([]byte(root)))
	serials := map[string]string{}
	for host, text := range texts {
		for _, ip := range []string{siteIPv4, siteIPv6} {
			client := remoteClient{t: t, namespace: lanNamespace, address: net.JoinHostPort(ip, "443"), ca: root}
			var got string
			testenv.Poll(time.Minute, 100*time.Millisecond, func() bool { got = client.get("https://" + host); return got == "200 "+text+"\n" })
			require.Equal(t, "200 "+text+"\n", got, "%s at %s", host, ip)
		}
		var conn net.Conn
		var err error
		inNetns(t, lanNamespace, func() { conn, err = net.DialTimeout("tcp", siteIPv4+":443", 10*time.Second) })
		require.NoError(t, err)
		secure := tls.Client(conn, &tls.Config{RootCAs: roots, ServerName: host})
		require.NoError(t, secure.HandshakeContext(t.Context()))
		serials[host] = secure.ConnectionState().PeerCertificates[0].SerialNumber.String()
		_ = secure.Close()
	}
	return serials
}

// TestInteropHTTPSGuide runs the HTTPS guide with Caddy. Its only issuer is Pebble, and the node has no route out of the simulated LAN.
func TestInteropHTTPSGuide(t *testing.T) {
	needs.Isolation(t)
	caddy, pebble := os.Getenv("E2E_CADDY"), os.Getenv("E2E_PEBBLE")
	if caddy == "" || pebble == "" {
		t.Skip("run it with make test-interop")
	}
	withSimulatedLAN(t, func(t *testing.T, c *testenv.Containerd, machine *node) {
		t.Helper()
		runShell(t, "ip address add "+siteIPv6+"/64 dev lan nodad; ip -n lan address add 2001:db8::2/64 dev eth0 nodad; ip -n lan link set lo up")
		endpoint, root := startPebble(t, pebble)
		image, err := testenv.OfficialCaddy(t.Context(), caddy, endpoint)
		require.NoError(t, err)
		require.NoError(t, c.Import(t.Context(), map[string]v1.Image{"docker.io/library/caddy:2.11": image}))
		n, page := startReader(t, machine), editedFile(t, "../../../docs/https.md")
		require.Contains(t, editedFile(t, filepath.Join(n.examples, "https", "caddy.yaml")), fencedBlocks(page, "text")[0])
		n.useIssuer("https://"+pebbleIP+":14000/dir", root)
		const shop, blog = "Welcome to the shop", "Welcome to the blog"
		n.apply("sites", site("web", 8080, shop)+"---"+site("blog", 80, blog))

		opening, _, _ := strings.Cut(page, "\n## ")
		n.followAll(opening)
		texts := map[string]string{"shop.example.com": shop, "blog.example.com": blog}
		issued := servedCertificates(t, root, texts)
		require.Equal(t, shop+"\n", n.mustRun("curl -L --proto-redir =https http://shop.example.com"), "HTTP is redirected")
		require.NotContains(t, n.mustRun("ss -Hltn"), ":2019", "the admin endpoint")

		// The pause is longer than Caddy's dial timeout of 3 seconds.
		n.mustRun("nodelet stop pod/blog")
		answer := n.mustRun("curl https://blog.example.com & sleep 5; nodelet start pod/blog > /dev/null; wait $!")
		require.Equal(t, blog+"\n", answer, "a request waits for its application")

		n.followAll(guideSection(t, page, "Add a host name"))
		require.Equal(t, issued, servedCertificates(t, root, texts), "after a restart")
		texts["www.example.com"] = shop
		issued = servedCertificates(t, root, texts)

		breakage, correction, _ := strings.Cut(guideSection(t, page, "A broken Caddyfile"), "\nCorrect the line")
		old := n.awaitReady("caddy-0")
		n.followAll(breakage)
		current := n.awaitReady("caddy-0")
		require.Equal(t, containerID(&old, "caddy"), containerID(&current, "caddy"), "the broken file has not stopped Caddy")
		require.Regexp(t, `Caddyfile:\d+.*reverse_porxy`, n.mustRun("nodelet logs job/caddy-validate"))
		require.Equal(t, issued, servedCertificates(t, root, texts), "after the failed hook")
		n.mustRun("nodelet delete pod/caddy-0")
		n.await("caddy-0", "replaced", func(p *corev1.Pod) bool { return isReady(p) && containerID(p, "caddy") != containerID(&old, "caddy") })
		require.Equal(t, issued, servedCertificates(t, root, texts), "in a new pod, while the manifest is broken")

		n.followAll(correction)
		require.Equal(t, issued, servedCertificates(t, root, texts), "after the correction")
		n.mustRun("nodelet status --problems")
	})
}

// useIssuer gives the reader a copy of the example that names an ACME directory. curl then runs on the other machine, resolves every
// name to the node, and trusts only root.
func (n *tutorialNode) useIssuer(directory, root string) {
	n.t.Helper()
	const option = "      admin off"
	manifest := editedFile(n.t, filepath.Join(n.examples, "https", "caddy.yaml"), option, "      acme_ca "+directory+"\n"+option)
	require.Contains(n.t, manifest, directory, "Caddy would use its default issuers")
	n.examples = n.t.TempDir()
	require.NoError(n.t, os.Mkdir(filepath.Join(n.examples, "https"), 0o700))
	require.NoError(n.t, os.WriteFile(filepath.Join(n.examples, "https", "caddy.yaml"), []byte(manifest), 0o600))
	require.NoError(n.t, os.WriteFile(filepath.Join(n.workDir, "root.pem"), []byte(root), 0o600))
	n.functions = fmt.Sprintf(`curl() {
		ip netns exec lan curl -sS --noproxy '*' --cacert root.pem --resolve '*:80:%[1]s' --resolve '*:443:%[1]s' "$@"
	}; `, siteIPv4+",["+siteIPv6+"]")
}
