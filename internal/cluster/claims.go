package cluster

import (
	"context"
	"fmt"
	"strings"
	"time"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"nodelet.dev/nodelet/internal/apis"
	"nodelet.dev/nodelet/internal/apis/claims"
	"nodelet.dev/nodelet/internal/apis/kubeclient"
	"nodelet.dev/nodelet/internal/pod"
)

// claimRetry is how soon a claim is looked at again that has no volume yet. One that has a volume keeps it.
const claimRetry = 3 * time.Second

// volumeRetry is how soon a PersistentVolume is read again that an administrator has to correct.
const volumeRetry = 30 * time.Second

// claimsOf returns the PersistentVolumeClaims that a pod refers to.
func claimsOf(client *kubeclient.Client, p *corev1.Pod) asks[*corev1.PersistentVolumeClaim] {
	_, _, names := apis.References(p)
	out := asks[*corev1.PersistentVolumeClaim]{}
	for name := range names {
		key := types.NamespacedName{Namespace: p.Namespace, Name: name}
		out[key] = func(ctx context.Context) (*corev1.PersistentVolumeClaim, time.Time, error) {
			return findVolume(ctx, client, key)
		}
	}
	return out
}

// findVolume returns a claim that says where its volume is on the node, or why it is nowhere, and when to look again.
func findVolume(
	ctx context.Context, client *kubeclient.Client, key types.NamespacedName,
) (found *corev1.PersistentVolumeClaim, again time.Time, err error) {
	answer := func(annotation, format string, args ...any) *corev1.PersistentVolumeClaim {
		marks := map[string]string{pod.SourceAnnotation: pod.ClusterSource, annotation: fmt.Sprintf(format, args...)}
		return &corev1.PersistentVolumeClaim{ObjectMeta: metav1.ObjectMeta{Namespace: key.Namespace, Name: key.Name, Annotations: marks}}
	}
	const path, problem = pod.VolumePathAnnotation, pod.VolumeProblemAnnotation
	never, later := time.Time{}, time.Now().Add(claimRetry)
	var claim corev1.PersistentVolumeClaim
	err = client.Core.Get().Namespace(key.Namespace).Resource("persistentvolumeclaims").Name(key.Name).Do(ctx).Into(&claim)
	switch {
	case apierrors.IsNotFound(err):
		return answer(problem, "PersistentVolumeClaim %s is not there", key), later, nil
	case err != nil:
		return nil, never, fmt.Errorf("cannot read PersistentVolumeClaim %s: %w", key, err)
	case claim.Status.Phase != corev1.ClaimBound || claim.Spec.VolumeName == "":
		return answer(problem, "PersistentVolumeClaim %s has no volume yet", key), later, nil
	}
	var volume corev1.PersistentVolume
	if err := client.Core.Get().Resource("persistentvolumes").Name(claim.Spec.VolumeName).Do(ctx).Into(&volume); err != nil {
		return nil, never, fmt.Errorf("cannot read PersistentVolume %s of claim %s: %w", claim.Spec.VolumeName, key, err)
	}
	switch s := volume.Spec.PersistentVolumeSource; {
	case s.HostPath != nil, s.Local != nil:
		v := claims.VolumeOf(&volume)
		found = answer(path, "%s", v.Path)
		found.Annotations[pod.VolumeTypeAnnotation] = v.Type
		if v.Group != "" {
			found.Annotations[claims.GroupAnnotation] = v.Group
		}
		if options := volume.Spec.MountOptions; len(options) > 0 {
			found.Annotations[problem] = fmt.Sprintf("PersistentVolume %s: spec.mountOptions (%.200s) are not supported; "+
				"mount the file system with these options on the node, and remove them from the volume", volume.Name, strings.Join(options, ","))
		}
		if _, err := v.GroupID(); err != nil || found.Annotations[problem] != "" {
			again = time.Now().Add(volumeRetry)
		}
		return found, again, nil
	case s.CSI != nil:
		return answer(problem, "PersistentVolume %s is of the CSI driver %s; nodelet has only volumes of kind hostPath and local",
			volume.Name, s.CSI.Driver), never, nil
	}
	return answer(problem, "PersistentVolume %s is neither of kind hostPath nor local", volume.Name), never, nil
}
