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
	// checkPeriod is how often Run checks whether renewal is due, since addresses and the clock can change. It also
	// limits the request rate under a wrong clock.
	checkPeriod = time.Minute
	// retryAfter is the delay after a failed renewal.
	retryAfter   = 10 * time.Minute
	maxFileBytes = 1 << 20
)

// Certificate is a node certificate that the cluster signs. It is stored with its key in one file, so that readers such
// as client-go can reload both atomically.
type Certificate struct {
	// OnRenewalFailure, if set before Run, is called for each failed renewal.
	OnRenewalFailure func()

	node        string
	file        string // the certificate and its key, in PEM
	nextKey     string // the key file of the pending request
	signer      string
	usage       certificatesv1.KeyUsage
	hosts       func() []string // nil for a client certificate
	checkPeriod time.Duration
	current     atomic.Pointer[keyPair]
}

// keyPair is a key pair with its renewal time.
type keyPair struct {
	tls.Certificate
	renewAt time.Time
}

// currentSuffix is the file name suffix of the current key pair.
const currentSuffix = "-current.pem"

const clientName = "kubelet-client"

const servingName = "kubelet-server"

// clientDir returns the directory of a kubeconfig's client certificate, or "" if that is not a file which this package
// can rotate.
func clientDir(config *rest.Config) string {
	if config.CertFile != config.KeyFile || filepath.Base(config.CertFile) != clientName+currentSuffix {
		return ""
	}
	return filepath.Dir(config.CertFile)
}

// NewClient returns the node's client certificate, <dir>/kubelet-client-current.pem.
func NewClient(dir, nodeName string) *Certificate {
	return newCertificate(dir, nodeName, clientName, certificatesv1.KubeAPIServerClientKubeletSignerName,
		certificatesv1.UsageClientAuth, nil)
}

// NewServing returns the node's serving certificate, <dir>/kubelet-server-current.pem. It is renewed when the names and
// addresses from hosts change.
func NewServing(dir, nodeName string, hosts func() []string) *Certificate {
	return newCertificate(dir, nodeName, servingName, certificatesv1.KubeletServingSignerName, certificatesv1.UsageServerAuth, hosts)
}

func newCertificate(dir, node, name, signer string, usage certificatesv1.KeyUsage, hosts func() []string) *Certificate {
	c := &Certificate{
		node: node, file: filepath.Join(dir, name+currentSuffix), nextKey: filepath.Join(dir, name+"-next.key"),
		signer: signer, usage: usage, hosts: hosts, checkPeriod: checkPeriod,
	}
	data, err := readlimit.File(c.file, maxFileBytes)
	if err == nil {
		err = c.activate(data)
	}
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		klog.ErrorS(err, "Cannot load the node's certificate; requesting a new one", "path", c.file)
	}
	return c
}

// activate activates a PEM key pair.
func (c *Certificate) activate(data []byte) error {
	loaded, err := tls.X509KeyPair(data, data)
	if err != nil {
		return err
	}
	// Jitter keeps nodes that joined together from renewing together.
	life := loaded.Leaf.NotAfter.Sub(loaded.Leaf.NotBefore)
	part := time.Duration((0.7 + 0.2*rand.Float64()) * float64(life))
	c.current.Store(&keyPair{Certificate: loaded, renewAt: loaded.Leaf.NotBefore.Add(part)})
	return nil
}

// needsRenewal reports whether the certificate must be renewed.
func (c *Certificate) needsRenewal() bool {
	p := c.current.Load()
	if c.hosts != nil {
		hosts := normalizeHosts(c.hosts())
		if len(hosts) == 0 {
			return false // a serving certificate needs at least one name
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

// GetCertificate implements tls.Config.GetCertificate.
func (c *Certificate) GetCertificate(*tls.ClientHelloInfo) (*tls.Certificate, error) {
	if p := c.current.Load(); p != nil {
		return &p.Certificate, nil
	}
	return nil, fmt.Errorf("the cluster has not signed the certificate %s of node %s yet", filepath.Base(c.file), c.node)
}

// Run renews the certificate at 70 to 90% of its lifetime until ctx is done. client is for certificates.k8s.io.
func (c *Certificate) Run(ctx context.Context, client rest.Interface) {
	for {
		wait := c.checkPeriod
		if c.needsRenewal() {
			if err := c.request(ctx, client); err != nil && ctx.Err() == nil {
				klog.ErrorS(err, "Cannot renew a certificate of the node", "path", c.file, "nextTryIn", retryAfter)
				wait = retryAfter
				if c.OnRenewalFailure != nil {
					c.OnRenewalFailure()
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
	return normalizeHosts(out)
}

func normalizeHosts(hosts []string) []string {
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
