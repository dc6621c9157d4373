package cluster

import (
	"context"
	"crypto"
	"crypto/ecdsa"
	"crypto/ed25519"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/rsa"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"strings"
	"time"

	certificatesv1 "k8s.io/api/certificates/v1"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/client-go/util/keyutil"

	"nodelet.dev/nodelet/internal/host"
	"nodelet.dev/nodelet/internal/pod"
)

const (
	requestsResource = "podcertificaterequests"
	// A new request is polled signerPolls times at signerPoll intervals, because most signers answer at once.
	signerPolls = 10
	signerPoll  = 300 * time.Millisecond
	// deniedRetry is the retry delay after a signer denies a request. The kubelet never retries.
	deniedRetry = 10 * time.Minute
	// minRenewal keeps a wrong clock from flooding the signer.
	minRenewal = time.Minute
)

// podCertificate is the state of one podCertificate projection. Only the in-flight fetch accesses it.
type podCertificate struct {
	request string            // the name of the pending PodCertificateRequest
	key     []byte            // of that request, in PEM
	current map[string][]byte // the last issued key and chain
}

// advance creates a request or checks the pending one. The previous certificate stays in use until there is a new one.
func (c *podCertificate) advance(
	ctx context.Context, i *issuer, p *corev1.Pod, s *corev1.PodCertificateProjection,
) (projectionContent, error) {
	polls := 1
	if c.request == "" {
		polls = signerPolls
		if err := c.create(ctx, i, p, s); err != nil {
			return projectionContent{}, fmt.Errorf("cannot request a certificate of signer %s for pod %s: %w", s.SignerName, pod.KeyOf(p), err)
		}
	}
	for {
		var r certificatesv1.PodCertificateRequest
		err := i.client.Certificates.Get().Namespace(p.Namespace).Resource(requestsResource).Name(c.request).Do(ctx).Into(&r)
		if err != nil {
			if apierrors.IsNotFound(err) { // the cluster removes old requests
				c.request = ""
			}
			return projectionContent{}, fmt.Errorf("cannot read the PodCertificateRequest of pod %s: %w", pod.KeyOf(p), err)
		}
		out := c.observe(&r)
		if polls--; c.request == "" || polls == 0 || !host.Sleep(ctx, signerPoll) {
			out.data = c.current
			return out, nil
		}
	}
}

// observe applies the status of the pending request, and clears it once the signer has decided.
func (c *podCertificate) observe(r *certificatesv1.PodCertificateRequest) projectionContent {
	for _, condition := range r.Status.Conditions {
		switch condition.Type {
		case certificatesv1.PodCertificateRequestConditionTypeIssued:
			chain := strings.Join(certificateBlocks(r.Status.CertificateChain), "")
			c.request, c.current = "", map[string][]byte{pod.PrivateKeyKey: c.key, pod.CertificatesKey: []byte(chain)}
			refreshAt := time.Now().Add(minRenewal)
			if at := r.Status.BeginRefreshAt; at != nil && at.After(refreshAt) {
				refreshAt = at.Time
			}
			return projectionContent{refreshAt: refreshAt}
		case certificatesv1.PodCertificateRequestConditionTypeDenied, certificatesv1.PodCertificateRequestConditionTypeFailed:
			c.request, c.current = "", nil // a running pod keeps its files, and gets a warning
			return unavailable(deniedRetry, "signer %s refused PodCertificateRequest %s: %s: %s",
				r.Spec.SignerName, pod.KeyOf(r), condition.Reason, condition.Message)
		}
	}
	return unavailable(missingRetry, "signer %s has not answered PodCertificateRequest %s yet", r.Spec.SignerName, pod.KeyOf(r))
}

// create generates a key and submits a PodCertificateRequest for it.
func (c *podCertificate) create(ctx context.Context, i *issuer, p *corev1.Pod, s *corev1.PodCertificateProjection) error {
	var account corev1.ServiceAccount
	var node corev1.Node
	err := errors.Join(
		i.client.Core.Get().Namespace(p.Namespace).Resource("serviceaccounts").Name(p.Spec.ServiceAccountName).Do(ctx).Into(&account),
		i.client.Core.Get().Resource("nodes").Name(p.Spec.NodeName).Do(ctx).Into(&node))
	if err != nil {
		return err
	}
	key, csr, err := newKey(s.KeyType)
	if err != nil {
		return err
	}
	r := &certificatesv1.PodCertificateRequest{
		Namespace: p.Namespace, GenerateName: "req-",
		OwnerReferences: []metav1.OwnerReference{{APIVersion: "v1", Kind: "Pod", Name: p.Name, UID: p.UID}},
		Spec: certificatesv1.PodCertificateRequestSpec{
			SignerName: s.SignerName, PodName: p.Name, PodUID: p.UID, ServiceAccountName: account.Name, ServiceAccountUID: account.UID,
			NodeName: types.NodeName(node.Name), NodeUID: node.UID, MaxExpirationSeconds: s.MaxExpirationSeconds,
			StubPKCS10Request: csr, UnverifiedUserAnnotations: s.UserAnnotations,
		},
	}
	var created certificatesv1.PodCertificateRequest // decoding into r would write to the pod's annotations
	if err := i.client.Certificates.Post().Namespace(p.Namespace).Resource(requestsResource).Body(r).Do(ctx).Into(&created); err != nil {
		return err
	}
	c.request, c.key = created.Name, key
	return nil
}

// newKey returns a private key in PEM, and an empty PKCS #10 request that proves its possession.
func newKey(keyType string) (keyPEM, csr []byte, err error) {
	var key crypto.Signer
	switch keyType {
	case "RSA3072":
		key, err = rsa.GenerateKey(rand.Reader, 3072)
	case "RSA4096":
		key, err = rsa.GenerateKey(rand.Reader, 4096)
	case "ECDSAP256":
		key, err = ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	case "ECDSAP384":
		key, err = ecdsa.GenerateKey(elliptic.P384(), rand.Reader)
	case "ECDSAP521":
		key, err = ecdsa.GenerateKey(elliptic.P521(), rand.Reader)
	case "ED25519":
		_, key, err = ed25519.GenerateKey(rand.Reader)
	default:
		err = fmt.Errorf("unsupported keyType %q", keyType)
	}
	if err != nil {
		return nil, nil, err
	}
	der, err := x509.MarshalPKCS8PrivateKey(key)
	if err != nil {
		return nil, nil, err
	}
	csr, err = x509.CreateCertificateRequest(rand.Reader, &x509.CertificateRequest{}, key)
	return pem.EncodeToMemory(&pem.Block{Type: keyutil.PrivateKeyBlockType, Bytes: der}), csr, err
}
