package plan

import (
	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/pod"
)

// InPlaceUpdateFailed reports whether an in-place update failed to prepare the new container: its pull, its volumes or its
// creation. Unlike a waiting reason, the result does not change during a retry.
func InPlaceUpdateFailed(rec *pod.Record, c *corev1.Container) bool {
	cr := rec.Container(c.Name)
	if cr.Pulled.Image != c.Image || cr.Pulled.Attempt != cr.Next() {
		return cr.Failure != nil && cr.Failure.Key == pullKey(c.Image) // any other failure belongs to an earlier image
	}
	return rec.VolumesFailure != nil || cr.Failure != nil && !IsPullFailure(cr.Failure)
}
