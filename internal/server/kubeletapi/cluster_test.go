package kubeletapi

import (
	"context"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/json"
	"io"
	"math/big"
	"net/http"
	"net/http/httptest"
	"net/url"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	authenticationv1 "k8s.io/api/authentication/v1"
	authorizationv1 "k8s.io/api/authorization/v1"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/serializer"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/client-go/rest"

	"nodelet.dev/nodelet/internal/apis/agentapi"
	"nodelet.dev/nodelet/internal/apis/config"
	"nodelet.dev/nodelet/internal/apis/kubeclient"
	"nodelet.dev/nodelet/internal/node"
	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/server"
	"nodelet.dev/nodelet/internal/telemetry/events"
)

// fakeAPIServer is a fake API server that authenticates one token and allows the granted requests.
type fakeAPIServer struct {
	t       *testing.T
	codecs  serializer.CodecFactory
	granted map[string]bool // as in "get metrics"

	mu            sync.Mutex // guards the fields below
	down          bool
	tokens        int // number of TokenReviews
	accessReviews []authorizationv1.SubjectAccessReviewSpec
}

func newFakeAPIServer(t *testing.T, granted ...string) (*fakeAPIServer, *kubeclient.Client) {
	t.Helper()
	scheme := runtime.NewScheme()
	require.NoError(t, authenticationv1.AddToScheme(scheme))
	require.NoError(t, authorizationv1.AddToScheme(scheme))
	c := &fakeAPIServer{t: t, codecs: serializer.NewCodecFactory(scheme), granted: map[string]bool{}}
	for _, what := range granted {
		c.granted[what] = true
	}
	s := httptest.NewServer(c)
	t.Cleanup(s.Close)
	client, err := kubeclient.New(&rest.Config{Host: s.URL}, "test")
	require.NoError(t, err)
	return c, client
}

func (c *fakeAPIServer) setDown(down bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.down = down
}

func (c *fakeAPIServer) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.down {
		http.Error(w, "shutting down", http.StatusInternalServerError)
		return
	}
	body, err := io.ReadAll(r.Body)
	if err != nil {
		c.t.Error(err)
	}
	review, _, err := c.codecs.UniversalDeserializer().Decode(body, nil, nil)
	if err != nil {
		c.t.Error(err)
	}
	switch review := review.(type) {
	case *authenticationv1.TokenReview:
		c.tokens++
		if review.Spec.Token == "alice's" {
			review.Status = authenticationv1.TokenReviewStatus{
				Authenticated: true, User: authenticationv1.UserInfo{Username: "alice", Groups: []string{"dev"}, Extra: map[string]authenticationv1.ExtraValue{"a": {"b"}}},
			}
		}
	case *authorizationv1.SubjectAccessReview:
		c.accessReviews = append(c.accessReviews, review.Spec)
		review.Status.Allowed = c.granted[review.Spec.ResourceAttributes.Verb+" "+review.Spec.ResourceAttributes.Subresource]
		review.Spec.Groups = []string{"echo"} // must not leak into the cached UserInfo, which concurrent requests share
	}
	w.Header().Set("Content-Type", "application/json")
	if err := json.NewEncoder(w).Encode(review); err != nil {
		c.t.Error(err)
	}
}

// fakeAgent has a cluster pod, a static pod, and two pods with similar names.
type fakeAgent struct {
	server.Agent
	runtime *url.URL

	logRequest    agentapi.LogRequest
	streamRequest agentapi.StreamRequest
}

func (*fakeAgent) Live() error { return nil }

func (*fakeAgent) Pods(context.Context) *corev1.PodList {
	newPod := func(source, name string, running bool) corev1.Pod {
		p := corev1.Pod{
			Namespace: "shop", Name: name, UID: types.UID("uid-" + name), Annotations: map[string]string{pod.SourceAnnotation: source},
		}
		p.Spec.Containers = []corev1.Container{{Name: "app"}}
		if running {
			p.Status.ContainerStatuses = []corev1.ContainerStatus{{
				Name: "app", Image: "busybox", ContainerID: "containerd://c-" + name, State: corev1.ContainerState{Running: &corev1.ContainerStateRunning{}},
			}}
		}
		return p
	}
	return &corev1.PodList{Items: []corev1.Pod{newPod("api", "web", true), newPod("file", "db", true), newPod("api", "x-edge", false), newPod("file", "x", false)}}
}

func (a *fakeAgent) Logs(q agentapi.LogRequest) (agentapi.LogStream, error) {
	a.logRequest = q
	return func(_ context.Context, w io.Writer, _ func() error) error {
		_, err := io.WriteString(w, "hello\n")
		return err
	}, nil
}

func (a *fakeAgent) Stream(_ context.Context, q agentapi.StreamRequest) (server.StreamTarget, error) {
	a.streamRequest = q
	if a.runtime == nil {
		return server.StreamTarget{}, agentapi.NewStatusError(http.StatusNotFound, "no such pod")
	}
	return server.StreamTarget{URL: a.runtime}, nil
}

func staticHandler(text string) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { _, _ = io.WriteString(w, text) })
}

func (*fakeAgent) Metrics() http.Handler      { return staticHandler("a_metric 1\n") }
func (*fakeAgent) ProbeMetrics() http.Handler { return staticHandler("a_probe 1\n") }

func options(a server.Agent, client *kubeclient.Client, c config.Configuration) Options {
	return Options{
		Config: config.NewCurrent(c), NodeInfo: node.Info{Name: "edge"}, HostIPs: func() []string { return []string{"127.0.0.1"} }, Agent: a, Cluster: client,
		Events: events.NewLog("nodelet", "edge"), Stats: fakeStats{}, IsBoundToNode: bound,
	}
}

// doRequest sends a request with a bearer token.
func doRequest(t *testing.T, h http.Handler, token, method, path string) (code int, body string) {
	t.Helper()
	r := httptest.NewRequestWithContext(t.Context(), method, path, http.NoBody)
	if token != "" {
		r.Header.Set("Authorization", "Bearer "+token)
	}
	w := httptest.NewRecorder()
	h.ServeHTTP(w, r)
	return w.Code, w.Body.String()
}

// authority signs certificates.
type authority struct {
	t    *testing.T
	cert *x509.Certificate
	key  *ecdsa.PrivateKey
}

func newAuthority(t *testing.T) *authority {
	t.Helper()
	a := &authority{t: t}
	c := a.sign(&x509.Certificate{Subject: pkix.Name{CommonName: "ca"}, IsCA: true, BasicConstraintsValid: true, KeyUsage: x509.KeyUsageCertSign})
	a.cert, a.key = c.Leaf, c.PrivateKey.(*ecdsa.PrivateKey)
	return a
}

// client returns a certificate of a user.
func (a *authority) client(user string, groups ...string) tls.Certificate {
	return a.sign(&x509.Certificate{
		Subject: pkix.Name{CommonName: user, Organization: groups}, ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth},
	})
}

func (a *authority) sign(c *x509.Certificate) tls.Certificate {
	a.t.Helper()
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	require.NoError(a.t, err)
	c.SerialNumber, c.NotBefore, c.NotAfter = big.NewInt(time.Now().UnixNano()), time.Now().Add(-time.Hour), time.Now().Add(time.Hour)
	parent, signer := a.cert, a.key
	if parent == nil {
		parent, signer = c, key
	}
	der, err := x509.CreateCertificate(rand.Reader, c, parent, key.Public(), signer)
	require.NoError(a.t, err)
	leaf, err := x509.ParseCertificate(der)
	require.NoError(a.t, err)
	return tls.Certificate{Certificate: [][]byte{der}, PrivateKey: key, Leaf: leaf}
}
