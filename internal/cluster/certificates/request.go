package certificates

import (
	"context"
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/hex"
	"encoding/pem"
	"errors"
	"fmt"
	"net"
	"os"
	"slices"
	"time"

	certificatesv1 "k8s.io/api/certificates/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/util/wait"
	"k8s.io/client-go/rest"
	"k8s.io/client-go/util/cert"
	"k8s.io/client-go/util/keyutil"
	"k8s.io/klog/v2"

	"nodelet.dev/nodelet/internal/host/atomicfile"
)

const (
	resource      = "certificatesigningrequests"
	submitTimeout = 30 * time.Second
)

// request obtains a new certificate, waiting until it is signed or denied. If ctx is done first, the next call resumes
// the same CertificateSigningRequest.
func (c *Certificate) request(ctx context.Context, client rest.Interface) error {
	var reported string // the last error or message; each is logged once
	// Back off to about 30 seconds, because approval may be manual.
	return wait.Backoff{Duration: time.Second, Factor: 1.5, Jitter: 0.1, Steps: 9}.DelayFunc().Until(ctx, true, false,
		func(ctx context.Context) (bool, error) {
			key, _, err := keyutil.LoadOrGenerateKeyFile(c.nextKey)
			if err != nil {
				return false, fmt.Errorf("cannot generate a key for node %s: %w", c.node, err)
			}
			csr, err := c.signingRequest(key)
			if err != nil {
				return false, err
			}
			signed, err := submit(ctx, client, csr)
			if refused, ok := errors.AsType[*refusedError](err); ok {
				return false, errors.Join(refused, os.Remove(c.nextKey)) // a new key yields a new request name
			}
			switch {
			case err != nil && ctx.Err() == nil && err.Error() != reported:
				reported = err.Error()
				klog.ErrorS(err, "Cannot request a certificate for the node; trying again", "node", c.node)
			case err == nil && signed == nil && reported != csr.Name:
				reported = csr.Name
				klog.InfoS("Waiting until a certificate for the node is approved. If the cluster does not do that by itself, run: "+
					"kubectl certificate approve "+csr.Name, "node", c.node, "signer", c.signer)
			}
			if err != nil || signed == nil {
				return false, nil //nolint:nilerr // it is logged, and tried again
			}
			return true, c.save(signed, key)
		})
}

// refusedError means that a request was denied or failed.
type refusedError struct{ name, reason, message string }

func (e *refusedError) Error() string {
	return fmt.Sprintf("CertificateSigningRequest %s was refused: %s: %s", e.name, e.reason, e.message)
}

// submit ensures that a CertificateSigningRequest exists, and returns the PEM certificate, or nil if it is not signed
// yet.
func submit(ctx context.Context, client rest.Interface, csr *certificatesv1.CertificateSigningRequest) ([]byte, error) {
	ctx, cancel := context.WithTimeout(ctx, submitTimeout)
	defer cancel()
	var r certificatesv1.CertificateSigningRequest
	err := client.Get().Resource(resource).Name(csr.Name).Do(ctx).Into(&r)
	if apierrors.IsNotFound(err) { // new, or garbage collected after a day without approval
		err = client.Post().Resource(resource).Body(csr).Do(ctx).Into(&r)
	}
	if err != nil {
		return nil, err
	}
	for _, condition := range r.Status.Conditions {
		if condition.Type == certificatesv1.CertificateDenied || condition.Type == certificatesv1.CertificateFailed {
			return nil, &refusedError{r.Name, condition.Reason, condition.Message}
		}
	}
	return r.Status.Certificate, nil
}

// signingRequest builds the request. Its name is derived from the key and the hosts, so a restarted agent finds it
// again.
func (c *Certificate) signingRequest(keyPEM []byte) (*certificatesv1.CertificateSigningRequest, error) {
	var names []string
	var ips []net.IP
	if c.hosts != nil {
		for _, h := range normalizeHosts(c.hosts()) {
			if ip := net.ParseIP(h); ip != nil {
				ips = append(ips, ip)
			} else {
				names = append(names, h)
			}
		}
	}
	key, err := keyutil.ParsePrivateKeyPEM(keyPEM)
	if err != nil {
		return nil, fmt.Errorf("cannot read the key %s: %w", c.nextKey, err)
	}
	subject := &pkix.Name{CommonName: nodeUser + c.node, Organization: []string{"system:nodes"}}
	text, err := cert.MakeCSR(key, subject, names, ips)
	if err != nil {
		return nil, fmt.Errorf("cannot create a certificate signing request for node %s: %w", c.node, err)
	}
	block, _ := pem.Decode(text)
	parsed, err := x509.ParseCertificateRequest(block.Bytes)
	if err != nil {
		return nil, fmt.Errorf("cannot create a certificate signing request for node %s: %w", c.node, err)
	}
	digest := sha256.Sum256(parsed.RawTBSCertificateRequest) // the signature differs each time
	return &certificatesv1.CertificateSigningRequest{
		Name: "node-csr-" + hex.EncodeToString(digest[:16]),
		Spec: certificatesv1.CertificateSigningRequestSpec{
			Request: text, SignerName: c.signer, Usages: []certificatesv1.KeyUsage{certificatesv1.UsageDigitalSignature, c.usage},
		},
	}, nil
}

// save stores and activates a new certificate.
func (c *Certificate) save(signed, key []byte) error {
	data := slices.Concat(signed, []byte("\n"), key)
	_, err := tls.X509KeyPair(data, data)
	if err == nil {
		err = atomicfile.Replace(c.file, data, 0o600)
	}
	if err == nil {
		err = c.activate(data)
	}
	if err != nil {
		return fmt.Errorf("cannot store the new certificate of node %s: %w", c.node, err)
	}
	klog.InfoS("The node has a new certificate", "path", c.file, "expires", c.current.Load().Leaf.NotAfter)
	return os.Remove(c.nextKey)
}
