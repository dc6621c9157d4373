package kubeclient

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	coordinationv1 "k8s.io/api/coordination/v1"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/client-go/rest"
)

// Each group uses its own API path, and JSON responses are accepted too.
func TestPaths(t *testing.T) {
	var paths []string
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		paths = append(paths, r.URL.Path)
		w.Header().Set("Content-Type", "application/json")
		_, err := w.Write([]byte(`{"metadata": {"name": "edge"}}`))
		require.NoError(t, err)
	}))
	defer server.Close()
	c, err := New(&rest.Config{Host: server.URL}, "nodelet/test")
	require.NoError(t, err)
	var pod corev1.Pod
	require.NoError(t, c.Core.Get().Namespace("shop").Resource("pods").Name("edge").Do(t.Context()).Into(&pod))
	require.Equal(t, "edge", pod.Name)
	var lease coordinationv1.Lease
	require.NoError(t, c.Coordination.Get().Namespace("kube-node-lease").Resource("leases").Name("edge").Do(t.Context()).Into(&lease))
	require.Equal(t, "edge", lease.Name)
	require.Equal(t, []string{"/api/v1/namespaces/shop/pods/edge", "/apis/coordination.k8s.io/v1/namespaces/kube-node-lease/leases/edge"}, paths)
}

func TestLoad(t *testing.T) {
	_, err := Load("/nowhere")
	require.EqualError(t, err, "cannot use kubeconfig /nowhere: stat /nowhere: no such file or directory")
}

func TestObserve(t *testing.T) {
	server := httptest.NewServer(http.NotFoundHandler())
	defer server.Close()
	c, err := New(&rest.Config{Host: server.URL}, "nodelet/test")
	require.NoError(t, err)
	var seen []string
	c.Observe(func(host, method string, code int, _ time.Duration) {
		seen = append(seen, fmt.Sprintf("%s http://%s %d", method, host, code))
	})
	require.Error(t, c.Core.Get().Resource("nodes").Do(t.Context()).Error())
	server.Close()
	require.Error(t, c.Coordination.Post().Resource("leases").Do(t.Context()).Error())
	require.Equal(t, []string{"GET " + server.URL + " 404", "POST " + server.URL + " 0"}, seen)
}
