package services

import (
	"slices"
	"strconv"
	"testing"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
)

func selecting(namespace string, selector map[string]string) Service {
	return Service{Service: &corev1.Service{Namespace: namespace, Spec: corev1.ServiceSpec{Selector: selector}}}
}

func TestSelectorIndexAgreesWithSelects(t *testing.T) {
	labelSets := []map[string]string{
		nil, {"app": "a"}, {"app": "b"}, {"app": ""}, {"tier": "a"}, {"app": "a", "tier": "a"}, {"app": "a", "tier": "b", "zone": "c"},
	}
	var list []Service
	var pods []*corev1.Pod
	for _, namespace := range []string{"one", "two"} {
		for _, set := range labelSets {
			external := selecting(namespace, set)
			external.Spec.Type = corev1.ServiceTypeExternalName
			list = append(list, selecting(namespace, set), selecting(namespace, set), external)
			pods = append(pods, &corev1.Pod{Namespace: namespace, Labels: set})
		}
	}
	index := NewSelectorIndex(list)
	for _, p := range pods {
		var want []int
		for i := range list {
			if list[i].Selects(p) {
				want = append(want, i)
			}
		}
		require.Equal(t, want, slices.Sorted(index.Selecting(p)), "%s %v", p.Namespace, p.Labels)
	}
}

func TestSharedLabelsAddNoCandidates(t *testing.T) {
	var list []Service
	for i := range 200 {
		list = append(list, selecting("default", map[string]string{"component": "web", "instance": strconv.Itoa(i), "name": "shop"}))
	}
	require.Len(t, NewSelectorIndex(list).byLabel, len(list), "each Service has its own label")
}
