package podmanager

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"

	"nodelet.dev/nodelet/internal/pod"
)

// A reconstructed orphan has the stop settings of its newest containers, and its sidecars in start order.
func TestReconstruct(t *testing.T) {
	hook, err := pod.EncodeHandler(&corev1.LifecycleHandler{Sleep: &corev1.SleepAction{Seconds: 3}})
	require.NoError(t, err)
	o := pod.Observation{
		Sandboxes: []pod.Sandbox{{ID: "s", UID: "u", Key: types.NamespacedName{Namespace: "shop", Name: "web"}, GraceSeconds: 7}},
		Containers: []pod.Container{
			{ID: "m1", Name: "main", Kind: pod.KindNormal, Attempt: 1, Image: "new", PreStop: hook, CreatedAt: time.Unix(9, 0)},
			{ID: "m0", Name: "main", Kind: pod.KindNormal, Image: "old", CreatedAt: time.Unix(3, 0)},
			{ID: "b", Name: "b", Kind: pod.KindSidecar, CreatedAt: time.Unix(2, 0)},
			{ID: "a", Name: "a", Kind: pod.KindSidecar, CreatedAt: time.Unix(1, 0)},
		},
	}
	p := reconstruct("u", o)
	require.EqualValues(t, 7, *p.Spec.TerminationGracePeriodSeconds)
	require.Equal(t, []string{"a", "b"}, []string{p.Spec.InitContainers[0].Name, p.Spec.InitContainers[1].Name})
	require.Len(t, p.Spec.Containers, 1)
	require.Equal(t, "new", p.Spec.Containers[0].Image)
	require.EqualValues(t, 3, p.Spec.Containers[0].Lifecycle.PreStop.Sleep.Seconds)
}
