package kubeclient

import (
	"fmt"
	"net/http"
	"sync/atomic"

	authenticationv1 "k8s.io/api/authentication/v1"
	authorizationv1 "k8s.io/api/authorization/v1"
	certificatesv1 "k8s.io/api/certificates/v1"
	coordinationv1 "k8s.io/api/coordination/v1"
	corev1 "k8s.io/api/core/v1"
	nodev1 "k8s.io/api/node/v1"
	storagev1 "k8s.io/api/storage/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/apimachinery/pkg/runtime/serializer"
	"k8s.io/client-go/rest"
	"k8s.io/client-go/tools/clientcmd"
)

// The kubelet's default kubeAPIQPS and kubeAPIBurst.
const (
	requestsPerSecond = 50
	requestsBurst     = 100
)

// Client has a REST client for each group of the API. Its methods are safe for concurrent use.
type Client struct {
	// Host is the URL of the API server.
	Host string

	Core           rest.Interface // v1: pods, nodes, events, ConfigMaps, Secrets, Services
	Coordination   rest.Interface // Leases
	Certificates   rest.Interface // CertificateSigningRequests
	Authentication rest.Interface // TokenReviews
	Authorization  rest.Interface // SubjectAccessReviews
	Node           rest.Interface // RuntimeClasses
	Storage        rest.Interface // CSIDrivers, CSINodes, VolumeAttachments

	observer atomic.Pointer[Observer]
}

// Load reads a kubeconfig. Certificates that it names as files are read again when they change.
func Load(path string) (*rest.Config, error) {
	c, err := clientcmd.BuildConfigFromFlags("", path)
	if err != nil {
		return nil, fmt.Errorf("cannot use kubeconfig %s: %w", path, err)
	}
	return c, nil
}

// New returns a Client. Nothing is sent before it is used.
func New(config *rest.Config, userAgent string) (*Client, error) {
	c := rest.CopyConfig(config)
	c.UserAgent, c.QPS, c.Burst = userAgent, requestsPerSecond, requestsBurst
	c.ContentType, c.AcceptContentTypes = runtime.ContentTypeProtobuf, runtime.ContentTypeProtobuf+","+runtime.ContentTypeJSON
	scheme, err := NewScheme()
	if err != nil {
		return nil, err
	}
	c.WarningHandler = rest.NoWarnings{} // an older API server warns of each field that it does not know
	c.NegotiatedSerializer = serializer.NewCodecFactory(scheme).WithoutConversion()
	out := &Client{Host: c.Host}
	c.Wrap(func(next http.RoundTripper) http.RoundTripper { return observedTransport{next, &out.observer} })
	transport, err := rest.HTTPClientFor(c) // all groups share its connections
	if err != nil {
		return nil, fmt.Errorf("cannot create a client for %s: %w", c.Host, err)
	}
	for _, group := range []struct {
		version schema.GroupVersion
		client  *rest.Interface
	}{
		{corev1.SchemeGroupVersion, &out.Core},
		{coordinationv1.SchemeGroupVersion, &out.Coordination},
		{certificatesv1.SchemeGroupVersion, &out.Certificates},
		{authenticationv1.SchemeGroupVersion, &out.Authentication},
		{authorizationv1.SchemeGroupVersion, &out.Authorization},
		{nodev1.SchemeGroupVersion, &out.Node},
		{storagev1.SchemeGroupVersion, &out.Storage},
	} {
		groupConfig := rest.CopyConfig(c)
		groupConfig.GroupVersion, groupConfig.APIPath = &group.version, "/apis"
		if group.version.Group == corev1.GroupName {
			groupConfig.APIPath = "/api"
		}
		if *group.client, err = rest.RESTClientForConfigAndClient(groupConfig, transport); err != nil {
			return nil, fmt.Errorf("cannot create a client for %s: %w", c.Host, err)
		}
	}
	return out, nil
}

// NewScheme returns a scheme with the API groups of a [Client]. The scheme of client-go would link every API group.
func NewScheme() (*runtime.Scheme, error) {
	scheme := runtime.NewScheme()
	metav1.AddToGroupVersion(scheme, schema.GroupVersion{Version: "v1"})
	all := runtime.NewSchemeBuilder(corev1.AddToScheme, coordinationv1.AddToScheme, certificatesv1.AddToScheme,
		authenticationv1.AddToScheme, authorizationv1.AddToScheme, nodev1.AddToScheme, storagev1.AddToScheme)
	if err := all.AddToScheme(scheme); err != nil {
		return nil, fmt.Errorf("cannot build the API scheme: %w", err)
	}
	return scheme, nil
}
