package certificates

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io/fs"
	"math/rand/v2"
	"net"
	"path/filepath"
	"slices"
	"sync/atomic"
	"time"

	certificatesv1 "k8s.io/api/certificates/v1"
	"k8s.io/client-go/rest"
	"k8s.io/klog/v2"

	"nodelet.dev/nodelet/internal/host"
	"nodelet.dev/nodelet/internal/host/readlimit"
)

const (
	// checkEvery is how often Run looks whether a certificate is due: hosts change, and so does the clock. It is also
	// the least time between two requests, should the clock be wrong and each new certificate look old.
	checkEvery = time.Minute
	// retryAfter is how long Run waits after it got no certificate.
	retryAfter = 10 * time.Minute
	// maxFileBytes is far more than a key and a chain of certificates have.
	maxFileBytes = 1 << 20
)

// Certificate is one that the cluster signs for the node. It is kept with its key in one file, which others may read
// again when it changes, as client-go does.
type Certificate struct {
	// Failed, if set before Run, is called for each failed renewal.
	Failed func()

	node       string
	file       string // the certificate and its key, in PEM
	nextKey    string // a file with the key of a certificate that is asked for
	signer     string
	usage      certificatesv1.KeyUsage
	hosts      func() []string // nil for a certificate of a client
	checkEvery time.Duration
	current    atomic.Pointer[pair]
}

// pair is a certificate with its key, and when it is replaced.
type pair struct {
	tls.Certificate
	renewAt time.Time
}

// currentSuffix ends the names of the files that have a certificate and its key.
const currentSuffix = "-current.pem"

// clientName begins the names of the files of the client certificate.
const clientName = "kubelet-client"

// servingName begins the names of the files of the serving certificate.
const servingName = "kubelet-server"

// clientDir returns the directory of the client certificate that a kubeconfig names, "" when it names none that this
// package could have written: only such a one can be replaced.
func clientDir(config *rest.Config) string {
	if config.CertFile != config.KeyFile || filepath.Base(config.CertFile) != clientName+currentSuffix {
		return ""
	}
	return filepath.Dir(config.CertFile)
}

// NewClient returns the certificate by which the API server knows the node, <dir>/kubelet-client-current.pem.
func NewClient(dir, nodeName string) *Certificate {
	return newCertificate(dir, nodeName, clientName, certificatesv1.KubeAPIServerClientKubeletSignerName,
		certificatesv1.UsageClientAuth, nil)
}

// NewServing returns the certificate of the node's own server, <dir>/kubelet-server-current.pem. Hosts returns the host
// names and IP addresses of the node; when they change there is a new certificate.
func NewServing(dir, nodeName string, hosts func() []string) *Certificate {
	return newCertificate(dir, nodeName, servingName, certificatesv1.KubeletServingSignerName, certificatesv1.UsageServerAuth, hosts)
}

func newCertificate(dir, node, name, signer string, usage certificatesv1.KeyUsage, hosts func() []string) *Certificate {
	c := &Certificate{
		node: node, file: filepath.Join(dir, name+currentSuffix), nextKey: filepath.Join(dir, name+"-next.key"),
		signer: signer, usage: usage, hosts: hosts, checkEvery: checkEvery,
	}
	data, err := readlimit.File(c.file, maxFileBytes)
	if err == nil {
		err = c.use(data)
	}
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		klog.ErrorS(err, "Cannot use the certificate of the node; a new one is requested", "path", c.file)
	}
	return c
}

// use makes a certificate with its key, in PEM, the current one.
func (c *Certificate) use(data []byte) error {
	loaded, err := tls.X509KeyPair(data, data)
	if err != nil {
		return err
	}
	// Nodes that joined at the same time do not all come back at the same time.
	life := loaded.Leaf.NotAfter.Sub(loaded.Leaf.NotBefore)
	part := time.Duration((0.7 + 0.2*rand.Float64()) * float64(life)) //nolint:gosec // it spreads load, and guards nothing
	c.current.Store(&pair{Certificate: loaded, renewAt: loaded.Leaf.NotBefore.Add(part)})
	return nil
}

// due reports whether it is time for another certificate.
func (c *Certificate) due() bool {
	p := c.current.Load()
	if c.hosts != nil {
		hosts := sorted(c.hosts())
		if len(hosts) == 0 {
			return false // no cluster signs a serving certificate for nobody
		}
		if p != nil && !slices.Equal(hostsOf(p.Leaf), hosts) {
			return true
		}
	}
	return p == nil || !time.Now().Before(p.renewAt)
}

// NotAfter returns when the certificate expires, or the zero time if there is none.
func (c *Certificate) NotAfter() time.Time {
	if p := c.current.Load(); p != nil {
		return p.Leaf.NotAfter
	}
	return time.Time{}
}

// GetCertificate returns the current certificate, for the field of this name in a tls.Config.
func (c *Certificate) GetCertificate(*tls.ClientHelloInfo) (*tls.Certificate, error) {
	if p := c.current.Load(); p != nil {
		return &p.Certificate, nil
	}
	return nil, fmt.Errorf("the cluster has not signed the certificate %s of node %s yet", filepath.Base(c.file), c.node)
}

// Run asks for another certificate when 70 to 90 % of the life of the current one are over, until ctx ends. The
// client is that of the group certificates.k8s.io.
func (c *Certificate) Run(ctx context.Context, client rest.Interface) {
	for {
		wait := c.checkEvery
		if c.due() {
			if err := c.request(ctx, client); err != nil && ctx.Err() == nil {
				klog.ErrorS(err, "Cannot renew a certificate of the node", "path", c.file, "nextTryIn", retryAfter)
				wait = retryAfter
				if c.Failed != nil {
					c.Failed()
				}
			}
		}
		if p := c.current.Load(); p != nil && time.Until(p.renewAt) > 0 { // a short-lived one could expire between two checks
			wait = min(wait, time.Until(p.renewAt))
		}
		if !host.Sleep(ctx, wait) {
			return
		}
	}
}

// hostsOf returns the names and addresses for which a certificate is valid, in order.
func hostsOf(c *x509.Certificate) []string {
	out := slices.Clone(c.DNSNames)
	for _, ip := range c.IPAddresses {
		out = append(out, ip.String())
	}
	return sorted(out)
}

func sorted(hosts []string) []string {
	out := make([]string, 0, len(hosts))
	for _, h := range hosts {
		if ip := net.ParseIP(h); ip != nil {
			h = ip.String() // an IPv6 address has many forms
		}
		out = append(out, h)
	}
	slices.Sort(out)
	return slices.Compact(out)
}
