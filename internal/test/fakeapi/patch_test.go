package fakeapi

import (
	"testing"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/types"
)

// Lists are merged by key, and a patch with another pod UID is rejected.
func TestPatch(t *testing.T) {
	s := New(t)
	c := newClient(t, s)
	p := newPod("web", "edge")
	s.Create(p)
	patch := func(kind types.PatchType, text string) error {
		*p = corev1.Pod{}
		return c.Core.Patch(kind).Namespace("shop").Resource("pods").Name("web").SubResource("status").Body([]byte(text)).Do(t.Context()).Into(p)
	}
	require.NoError(t, patch(types.StrategicMergePatchType, `{"status": {"conditions": [{"type": "Ready", "status": "False"}]}}`))
	require.NoError(t, patch(types.StrategicMergePatchType, `{"status": {"conditions": [{"type": "Initialized", "status": "True"}]}}`))
	require.Len(t, p.Status.Conditions, 2)
	require.NoError(t, patch(types.MergePatchType, `{"status": {"conditions": null}, "spec": {"nodeName": "core"}}`))
	require.Empty(t, p.Status.Conditions)
	require.Equal(t, "edge", p.Spec.NodeName)
	require.True(t, apierrors.IsConflict(patch(types.StrategicMergePatchType, `{"metadata": {"uid": "another"}}`)))
}
