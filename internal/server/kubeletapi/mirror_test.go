package kubeletapi

import (
	"context"
	"testing"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"

	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/server"
)

// similarNames has local and cluster pods with similar names.
type similarNames struct{ server.Kubelet }

func (similarNames) Pods(context.Context) *corev1.PodList {
	list := &corev1.PodList{}
	for source, names := range map[string][]string{"file": {"etcd", "db", "late"}, "api": {"etcd", "web"}} {
		for _, name := range names {
			list.Items = append(list.Items, corev1.Pod{
				Namespace: "shop", Name: name, UID: types.UID(source + "-uid"), Annotations: map[string]string{pod.SourceAnnotation: source},
			})
		}
	}
	return list
}

func bound(key types.NamespacedName) bool { return key.Name == "late-edge" }

func TestRequestsDoNotCrossBetweenLocalAndClusterPods(t *testing.T) {
	a := clusterAgent{Kubelet: similarNames{}, node: "edge", isBoundToNode: bound}
	for requested, want := range map[string]string{
		"etcd": "api-uid", "etcd-edge": "etcd", "web": "web", "db-edge": "db", "db": "", "web-edge": "", "late-edge": "",
	} {
		got, err := a.resolve(t.Context(), "shop", requested)
		require.Equal(t, want, got, requested)
		require.Equal(t, want == "", err != nil, requested)
	}
}
