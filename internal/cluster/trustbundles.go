package cluster

import (
	"bytes"
	"context"
	"encoding/pem"
	"fmt"
	"time"

	certificatesv1 "k8s.io/api/certificates/v1"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/fields"
	"k8s.io/apimachinery/pkg/util/sets"
	"k8s.io/client-go/util/cert"

	"nodelet.dev/nodelet/internal/pod"
)

const (
	// trustBundleRefresh is how often trust bundles are listed again. The kubelet refreshes its volumes about as often.
	trustBundleRefresh = time.Minute
	// missingRetry is how often content that a pod waits for is requested again.
	missingRetry = 5 * time.Second
	// maxTrustBytes limits the file of one projection. A store of all public roots has about 0.2 MiB.
	maxTrustBytes = 4 << 20
)

// trustBundle returns the trust anchors that a projection selects.
func (i *issuer) trustBundle(ctx context.Context, s *corev1.ClusterTrustBundleProjection) (projectionContent, error) {
	bundles, selection, err := i.listBundles(ctx, s)
	switch {
	case apierrors.IsNotFound(err):
		return unavailable(trustBundleRefresh, "the API server does not serve ClusterTrustBundles of certificates.k8s.io/v1"), nil
	case err != nil:
		return projectionContent{}, fmt.Errorf("cannot list ClusterTrustBundles: %w", err)
	case len(bundles) == 0 && (s.Optional == nil || !*s.Optional):
		return unavailable(missingRetry, "no ClusterTrustBundle has %s", selection), nil
	}
	anchors := sets.New[string]()
	for _, b := range bundles {
		anchors.Insert(certificateBlocks(b.Spec.TrustBundle)...)
	}
	var file bytes.Buffer
	for _, anchor := range sets.List(anchors) { // sorted, so that an unchanged selection rewrites nothing
		file.WriteString(anchor)
	}
	if file.Len() > maxTrustBytes {
		return unavailable(trustBundleRefresh, "the ClusterTrustBundles with %s have more than %d MiB", selection, maxTrustBytes>>20), nil
	}
	return projectionContent{data: map[string][]byte{pod.CertificatesKey: file.Bytes()}, refreshAt: time.Now().Add(trustBundleRefresh)}, nil
}

// listBundles also describes the selection. It lists even a single name, so that NotFound means that the API is missing.
func (i *issuer) listBundles(
	ctx context.Context, s *corev1.ClusterTrustBundleProjection,
) (bundles []certificatesv1.ClusterTrustBundle, selection string, err error) {
	request := i.client.Certificates.Get().Resource("clustertrustbundles")
	switch {
	case s.Name != nil:
		selection = fmt.Sprintf("the name %q", *s.Name)
		request.Param("fieldSelector", fields.OneTermEqualSelector("metadata.name", *s.Name).String())
	case s.SignerName == nil || s.LabelSelector == nil:
		return nil, "been selected: without a labelSelector, a signerName matches nothing", nil
	default:
		selector, err := metav1.LabelSelectorAsSelector(s.LabelSelector)
		if err != nil {
			return nil, "", err
		}
		selection = fmt.Sprintf("the signer %q and the labels %q", *s.SignerName, selector)
		request.Param("fieldSelector", fields.OneTermEqualSelector("spec.signerName", *s.SignerName).String())
		request.Param("labelSelector", selector.String())
	}
	var list certificatesv1.ClusterTrustBundleList
	err = request.Do(ctx).Into(&list)
	return list.Items, selection, err
}

// certificateBlocks returns the PEM blocks of a text, without headers and the text between them.
func certificateBlocks(text string) (blocks []string) {
	for block, rest := pem.Decode([]byte(text)); block != nil; block, rest = pem.Decode(rest) {
		blocks = append(blocks, string(pem.EncodeToMemory(&pem.Block{Type: cert.CertificateBlockType, Bytes: block.Bytes})))
	}
	return blocks
}
