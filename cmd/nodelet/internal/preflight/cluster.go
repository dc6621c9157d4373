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
	// renewWithin is how long before its end a certificate that nobody replaces is warned of.
	renewWithin = 14 * 24 * time.Hour
	// certificateMax is more than the certificates of a node and their key take.
	certificateMax = 1 << 20
	// clockMax is by how much clocks may differ before certificates and tokens fail.
	clockMax = time.Minute
	// nodeUser begins the name of the user that a node is for its cluster.
	nodeUser = "system:node:"
)

// membership looks whether the machine can be a node of the cluster that the configuration names.
func membership(ctx context.Context, m Machine, c *config.Configuration) []Result {
	const name = "kubeconfig"
	if !c.Joins() {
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
	access, err := kubeclient.Load(m.path(c.Kubeconfig))
	if err != nil {
		return []Result{fail(name, "copy that of a kubelet, or make one with kubeadm", "%v", err)}
	}
	certificates.Credentials{Dir: m.path(c.CertDir()), Rotate: c.RotateCertificates}.UseRenewed(access)
	r := clientCertificate(m.Now, access, node)
	if r.Status == Fail {
		return []Result{r}
	}
	return append([]Result{r}, apiServer(ctx, m.Now, access, node)...)
}

// clientCertificate looks as whom the node comes to its cluster.
func clientCertificate(now time.Time, access *rest.Config, node string) Result {
	const name = "kubeconfig"
	text := access.CertData
	if len(text) == 0 && access.CertFile != "" {
		var err error
		if text, err = readlimit.File(access.CertFile, certificateMax); err != nil {
			return fail(name, "correct client-certificate in it", "cannot read its certificate: %v", err)
		}
	}
	if len(text) == 0 {
		return ok(name, "a user without a certificate, for %s", access.Host)
	}
	block, _ := pem.Decode(text)
	if block == nil {
		return fail(name, "make a new one", "its certificate is not in PEM format")
	}
	cert, err := x509.ParseCertificate(block.Bytes)
	if err != nil {
		return fail(name, "make a new one", "cannot read its certificate: %v", err)
	}
	user, until := cert.Subject.CommonName, cert.NotAfter.UTC().Format(time.DateOnly)
	const renew = "renew it: kubeadm kubeconfig user, or --bootstrap-kubeconfig with a new token"
	switch {
	case now.After(cert.NotAfter):
		return fail(name, renew, "its certificate has expired on %s", until)
	case now.Before(cert.NotBefore):
		return fail(name, "set the clock of this machine", "its certificate is valid only from %s on", cert.NotBefore.UTC().Format(time.DateTime))
	case strings.HasPrefix(user, nodeUser) && user != nodeUser+node:
		return fail(name, "set nodeName to "+strings.TrimPrefix(user, nodeUser)+", or take the kubeconfig of this node",
			"it is that of node %s, and this is %s", strings.TrimPrefix(user, nodeUser), node)
	case strings.HasPrefix(user, nodeUser) && !slices.Contains(cert.Subject.Organization, "system:nodes"):
		return fail(name, "make a new one", "its user %s is not in group system:nodes", user)
	case cert.NotAfter.Sub(now) < renewWithin:
		return warn(name, renew+"; or set rotateCertificates: true", "its certificate expires on %s", until)
	}
	return ok(name, "%s until %s, for %s", user, until, access.Host)
}

// apiServer asks the API server for the node, and for the time.
func apiServer(ctx context.Context, now time.Time, access *rest.Config, node string) []Result {
	const name = "API server"
	client, err := rest.HTTPClientFor(access)
	if err != nil {
		return []Result{fail(name, "correct the kubeconfig", "cannot connect: %v", err)}
	}
	defer client.CloseIdleConnections()
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, strings.TrimSuffix(access.Host, "/")+"/api/v1/nodes/"+node, http.NoBody)
	if err != nil {
		return []Result{fail(name, "correct its address in the kubeconfig", "cannot use its address: %v", err)}
	}
	asked := time.Now()
	response, err := client.Do(request)
	if err != nil {
		if e, ok := errors.AsType[*url.Error](err); ok {
			err = e.Err
		}
		fix := "look whether it runs, and whether a firewall is between: curl -k " + access.Host + "/healthz"
		if _, unknown := errors.AsType[x509.UnknownAuthorityError](err); unknown {
			fix = "correct certificate-authority in the kubeconfig"
		}
		return []Result{fail(name, fix, "cannot reach %s: %v", access.Host, err)}
	}
	defer func() { _ = response.Body.Close() }() // nothing of it is read
	out := []Result{answer(response.StatusCode, access.Host, node)}
	if theirs, err := http.ParseTime(response.Header.Get("Date")); err == nil {
		if off := now.Add(time.Since(asked)).Sub(theirs); off.Abs() > clockMax {
			out = append(out, fail("cluster time", "set the clock, and keep it with systemd-timesyncd or chrony",
				"the clock of this machine is %s from that of the API server: certificates and tokens can fail", off.Round(time.Second)))
		}
	}
	return out
}

func answer(code int, host, node string) Result {
	const name = "API server"
	switch code {
	case http.StatusOK:
		return ok(name, "%s knows node %s", host, node)
	case http.StatusNotFound:
		return ok(name, "%s answers; node %s will be registered", host, node)
	case http.StatusUnauthorized:
		return fail(name, "renew the credentials of the kubeconfig", "%s does not know the user of the kubeconfig", host)
	case http.StatusForbidden:
		return fail(name, "take a kubeconfig of user "+nodeUser+node, "%s does not let the user of the kubeconfig read node %s", host, node)
	}
	return fail(name, "look at its log", "%s answered %s", host, fmt.Sprint(code, " ", http.StatusText(code)))
}
