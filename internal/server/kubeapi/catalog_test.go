package kubeapi

import (
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"golang.org/x/net/websocket"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"nodelet.dev/nodelet/internal/apis"
	"nodelet.dev/nodelet/internal/server/kubeapi/access"
)

func TestCustomResourcesAreServedPerCRD(t *testing.T) {
	const path = "/apis/example.com/v1/namespaces/shop/peas"
	a := newFakeAgent(t.Context(), append(parseStoredOnly(t, `---
{apiVersion: apiextensions.k8s.io/v1, kind: CustomResourceDefinition, metadata: {name: peas.example.com}, spec: {group: example.com,
  names: {kind: Pod, plural: peas}, versions: [{name: v1beta1, served: true}, {name: v1, served: true}, {name: v2}]}}
---
{apiVersion: example.com/v1beta1, kind: Pod, metadata: {name: a, namespace: shop}, spec: {size: 9007199254740993}}
`), newPod("a", "web"))...)
	require.Equal(t, "v1", decode[metav1.APIGroup](t, a.get("/apis/example.com")).PreferredVersion.Version)
	require.Equal(t, "peas", decode[metav1.APIResourceList](t, a.get("/apis/example.com/v1beta1")).APIResources[0].Name)
	o := decode[apis.StoredOnlyObject](t, a.get(path+"/a"))
	require.Equal(t, `example.com/v1 {"size":9007199254740993}`, o.APIVersion+" "+string(o.Fields["spec"]))
	require.Equal(t, corev1.PodRunning, decode[corev1.Pod](t, a.get(podsPath+"/a")).Status.Phase)
	require.Equal(t, http.StatusForbidden, a.do(access.User{View: true}, http.MethodGet, path, "", nil).Code)
	a.set()
	require.Equal(t, http.StatusNotFound, a.get(path).Code)
	require.Equal(t, http.StatusOK, a.get("/apis/policy/v1/poddisruptionbudgets").Code)
}

func TestWebSocketWatch(t *testing.T) {
	a := newFakeAgent(t.Context(), newPod("a", "web"))
	ended := make(chan struct{})
	s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) { a.ServeHTTP(w, r); close(ended) }))
	defer s.Close()
	conn, err := websocket.Dial(strings.Replace(s.URL, "http", "ws", 1)+podsPath+"?watch=1", "base64.binary.k8s.io", s.URL)
	require.NoError(t, err)
	for _, want := range []string{"ADDED", "DELETED"} {
		var event metav1.WatchEvent
		require.NoError(t, websocket.JSON.Receive(conn, &event))
		require.Equal(t, want, event.Type)
		a.set()
	}
	require.NoError(t, conn.Close())
	<-ended
}
