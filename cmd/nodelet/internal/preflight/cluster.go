package preflight

import (
	"context"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"os"
	"slices"
	"strings"
	"time"

	"k8s.io/client-go/rest"

	"nodelet.dev/nodelet/internal/apis/config"
	"nodelet.dev/nodelet/internal/apis/kubeclient"
	"nodelet.dev/nodelet/internal/cluster/certificates"
	"nodelet.dev/nodelet/internal/host/readlimit"
)

const (
	// renewWithin is how long before its expiry a certificate causes a warning.
	renewWithin = 14 * 24 * time.Hour
	// certificateMax limits the size of a file with the node's certificates and key.
	certificateMax = 1 << 20
	// maxClockSkew is the clock skew above which certificates and tokens may be rejected.
	maxClockSkew = time.Minute
	// nodeUserPrefix is the prefix of a node's user name.
	nodeUserPrefix = "system:node:"
)

// checkCluster checks that the host can join the configured cluster.
func checkCluster(ctx context.Context, m Machine, c *config.Configuration) []Result {
	const name = "kubeconfig"
	if !c.JoinsCluster() {
		return nil
	}
	node := c.NodeName
	if node == "" {
		var err error
		if node, err = os.Hostname(); err != nil {
			return []Result{fail(name, "set nodeName in the configuration", "cannot read the host name: %v", err)}
		}
	}
	node = strings.ToLower(node)
	if _, err := os.Stat(m.path(c.Kubeconfig)); errors.Is(err, os.ErrNotExist) && c.BootstrapKubeconfig != "" {
		return []Result{ok(name, "%s is written when the cluster has signed a certificate for this node", c.Kubeconfig)}
	}
	restConfig, err := kubeclient.Load(m.path(c.Kubeconfig))
	if err != nil {
		return []Result{fail(name, "copy a kubelet's kubeconfig, or create one with kubeadm", "%v", err)}
	}
	certificates.Credentials{Dir: m.path(c.CertDir()), Rotate: c.RotateCertificates}.UseRenewed(restConfig)
	r := checkClientCertificate(m.Now, restConfig, node)
	if r.Status == Fail {
		return []Result{r}
	}
	return append([]Result{r}, checkAPIServer(ctx, m.Now, restConfig, node)...)
}

// checkClientCertificate checks the validity period and subject of the node's client certificate.
func checkClientCertificate(now time.Time, restConfig *rest.Config, node string) Result {
	const name = "kubeconfig"
	text := restConfig.CertData
	if len(text) == 0 && restConfig.CertFile != "" {
		var err error
		if text, err = readlimit.File(restConfig.CertFile, certificateMax); err != nil {
			return fail(name, "correct client-certificate in the kubeconfig", "cannot read the client certificate: %v", err)
		}
	}
	if len(text) == 0 {
		return ok(name, "a user without a certificate, for %s", restConfig.Host)
	}
	block, _ := pem.Decode(text)
	if block == nil {
		return fail(name, "create a new kubeconfig", "the client certificate is not in PEM format")
	}
	cert, err := x509.ParseCertificate(block.Bytes)
	if err != nil {
		return fail(name, "create a new kubeconfig", "cannot read the client certificate: %v", err)
	}
	user, until := cert.Subject.CommonName, cert.NotAfter.UTC().Format(time.DateOnly)
	const renew = "renew it: kubeadm kubeconfig user, or --bootstrap-kubeconfig with a new token"
	switch {
	case now.After(cert.NotAfter):
		return fail(name, renew, "the client certificate expired on %s", until)
	case now.Before(cert.NotBefore):
		return fail(name, "set the clock of this machine", "the client certificate is valid only from %s on",
			cert.NotBefore.UTC().Format(time.DateTime))
	case strings.HasPrefix(user, nodeUserPrefix) && user != nodeUserPrefix+node:
		return fail(name, "set nodeName to "+strings.TrimPrefix(user, nodeUserPrefix)+", or use this node's kubeconfig",
			"the client certificate is for node %s, but this node is %s", strings.TrimPrefix(user, nodeUserPrefix), node)
	case strings.HasPrefix(user, nodeUserPrefix) && !slices.Contains(cert.Subject.Organization, "system:nodes"):
		return fail(name, "create a new kubeconfig", "its user %s is not in group system:nodes", user)
	case cert.NotAfter.Sub(now) < renewWithin:
		return warn(name, renew+"; or set rotateCertificates: true", "the client certificate expires on %s", until)
	}
	return ok(name, "%s until %s, for %s", user, until, restConfig.Host)
}

// checkAPIServer gets the Node to check connectivity, authorization and clock skew.
func checkAPIServer(ctx context.Context, now time.Time, restConfig *rest.Config, node string) []Result {
	const name = "API server"
	client, err := rest.HTTPClientFor(restConfig)
	if err != nil {
		return []Result{fail(name, "correct the kubeconfig", "cannot connect: %v", err)}
	}
	defer client.CloseIdleConnections()
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	request, err := http.NewRequestWithContext(ctx, http.MethodGet,
		strings.TrimSuffix(restConfig.Host, "/")+"/api/v1/nodes/"+node, http.NoBody)
	if err != nil {
		return []Result{fail(name, "correct its address in the kubeconfig", "cannot use its address: %v", err)}
	}
	start := time.Now()
	response, err := client.Do(request)
	if err != nil {
		if e, ok := errors.AsType[*url.Error](err); ok {
			err = e.Err
		}
		fix := "check that the API server is running and no firewall blocks it: curl -k " + restConfig.Host + "/healthz"
		if _, unknown := errors.AsType[x509.UnknownAuthorityError](err); unknown {
			fix = "correct certificate-authority in the kubeconfig"
		}
		return []Result{fail(name, fix, "cannot reach %s: %v", restConfig.Host, err)}
	}
	defer func() { _ = response.Body.Close() }()
	out := []Result{resultForStatus(response.StatusCode, restConfig.Host, node)}
	if serverTime, err := http.ParseTime(response.Header.Get("Date")); err == nil {
		if skew := now.Add(time.Since(start)).Sub(serverTime); skew.Abs() > maxClockSkew {
			out = append(out, fail("cluster time", "synchronize the clock with systemd-timesyncd or chrony",
				"the clock of this machine is %s from that of the API server: certificates and tokens can fail", skew.Round(time.Second)))
		}
	}
	return out
}

func resultForStatus(code int, host, node string) Result {
	const name = "API server"
	switch code {
	case http.StatusOK:
		return ok(name, "%s knows node %s", host, node)
	case http.StatusNotFound:
		return ok(name, "%s answers; node %s will be registered", host, node)
	case http.StatusUnauthorized:
		return fail(name, "renew the credentials of the kubeconfig", "%s rejected the kubeconfig's credentials", host)
	case http.StatusForbidden:
		return fail(name, "use a kubeconfig for user "+nodeUserPrefix+node, "%s does not let the user of the kubeconfig read node %s", host, node)
	}
	return fail(name, "check the API server's log", "%s answered %s", host, fmt.Sprint(code, " ", http.StatusText(code)))
}
