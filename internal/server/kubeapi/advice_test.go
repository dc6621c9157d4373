package kubeapi

import (
	"net/http"
	"net/http/httptest"
	"testing"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/pod"
)

// nodelet delete works only for an object in a local manifest.
func TestAdviceForDelete(t *testing.T) {
	q := request{
		Request: httptest.NewRequest(http.MethodDelete, "/", nil), kind: &kind{name: "PersistentVolumeClaim"}, namespace: "shop", name: "data",
	}
	for _, c := range []struct{ source, origin, advice string }{
		{"file", "/m/db.yaml", "`nodelet delete persistentvolumeclaim/data -n shop`"},
		{"StatefulSet", "/m/db.yaml", "`nodelet claims delete shop/data`"},
		{"http", "https://example.test/db.yaml", "change the manifest at that URL"},
	} {
		claim := &corev1.PersistentVolumeClaim{}
		claim.Annotations = map[string]string{pod.SourceAnnotation: c.source, pod.OriginAnnotation: c.origin}
		require.Contains(t, adviceFor(q, claim), c.advice)
	}
}

func TestAdviceForCreateToken(t *testing.T) {
	q := request{Request: httptest.NewRequest(http.MethodPost, "/", nil), kind: &kind{name: "ServiceAccount"}, subresource: "token"}
	account := &corev1.ServiceAccount{}
	account.Annotations = map[string]string{pod.OriginAnnotation: "/m/login.yaml"}
	require.Contains(t, adviceFor(q, account), "tokens are issued only to pods")
}
