package objects_test

import (
	"testing"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	schedulingv1 "k8s.io/api/scheduling/v1"
	"k8s.io/apimachinery/pkg/types"

	"nodelet.dev/nodelet/internal/apis/objects"
	"nodelet.dev/nodelet/internal/pod"
)

func configMap(name, value string) *corev1.ConfigMap {
	return &corev1.ConfigMap{Namespace: "shop", Name: name, Data: map[string]string{"k": value}}
}

func secret(name, value string) *corev1.Secret {
	return &corev1.Secret{Namespace: "shop", Name: name, Data: map[string][]byte{"k": []byte(value)}}
}

// Replace swaps all objects of a source and returns the changed ones.
func TestReplace(t *testing.T) {
	cache := objects.NewCache()
	key := func(name string) types.NamespacedName { return types.NamespacedName{Namespace: "shop", Name: name} }
	localKey := func(name string) pod.ObjectKey { return pod.ObjectKey{NamespacedName: key(name)} }
	require.Equal(t, []objects.Ref{{Kind: "ConfigMap", NamespacedName: key("a")}, {Kind: "ConfigMap", NamespacedName: key("b")}, {Kind: "Secret", NamespacedName: key("s")}},
		cache.Replace("file", configMap("b", "1"), configMap("a", "1"), secret("s", "1")))
	require.Empty(t, cache.Replace("file", configMap("b", "1"), configMap("a", "1"), secret("s", "1")))
	require.Equal(t, []objects.Ref{{Kind: "ConfigMap", NamespacedName: key("a")}, {Kind: "ConfigMap", NamespacedName: key("b")}},
		cache.Replace("file", configMap("a", "2"), secret("s", "1")))
	a, ok := cache.ConfigMap(localKey("a"))
	require.True(t, ok)
	require.Equal(t, "2", a.Data["k"])
	_, ok = cache.ConfigMap(localKey("b"))
	require.False(t, ok)
	_, ok = cache.Secret(pod.ObjectKey{Namespace: "other", Name: "s"})
	require.False(t, ok)

	cache.Replace("http", configMap("a", "3"), configMap("c", "3"))
	a, _ = cache.ConfigMap(localKey("a"))
	require.Equal(t, "2", a.Data["k"], "the first source by name wins")
	_, ok = cache.ConfigMap(localKey("c"))
	require.True(t, ok)
	cache.Replace("file")
	a, _ = cache.ConfigMap(localKey("a"))
	require.Equal(t, "3", a.Data["k"])
}

// Cluster pods see only cluster objects, and local pods only local ones.
func TestCluster(t *testing.T) {
	localPod, clusterPod := &corev1.Pod{}, &corev1.Pod{}
	localPod.Namespace, clusterPod.Namespace = "shop", "shop"
	clusterPod.Annotations = map[string]string{pod.SourceAnnotation: pod.ClusterSource}
	clusterConfigMap := configMap("a", "theirs")
	clusterConfigMap.Annotations = clusterPod.Annotations

	cache := objects.NewCache()
	value := func(p *corev1.Pod) string {
		o, ok := cache.ConfigMap(pod.RefKey(p, "a"))
		if !ok {
			return ""
		}
		return o.Data["k"]
	}
	cache.Replace(pod.ClusterSource, clusterConfigMap)
	require.Equal(t, "theirs", value(clusterPod))
	require.Empty(t, value(localPod))
	cache.Replace("file", configMap("a", "ours"))
	require.Equal(t, "theirs", value(clusterPod))
	require.Equal(t, "ours", value(localPod))
	cache.Replace(pod.ClusterSource)
	require.Empty(t, value(clusterPod))
}

// If several sources declare a class, the first source by name wins.
func TestPriorityClasses(t *testing.T) {
	cache := objects.NewCache()
	class := func(name string, value int32) *schedulingv1.PriorityClass {
		return &schedulingv1.PriorityClass{Name: name, Value: value}
	}
	require.Empty(t, cache.PriorityClasses())
	require.Equal(t, []objects.Ref{{Kind: "PriorityClass", Name: "b"}}, cache.Replace("http", class("b", 1)))
	cache.Replace("file", class("b", 2), class("a", 3))
	require.Equal(t, []*schedulingv1.PriorityClass{class("a", 3), class("b", 2)}, cache.PriorityClasses())
	require.Empty(t, cache.Replace("file", class("a", 3), class("b", 2)))
	cache.Replace("file")
	require.Equal(t, []*schedulingv1.PriorityClass{class("b", 1)}, cache.PriorityClasses())
}
