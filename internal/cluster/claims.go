package cluster

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/component-helpers/storage/ephemeral"

	"nodelet.dev/nodelet/internal/apis/claims"
	"nodelet.dev/nodelet/internal/apis/kubeclient"
	"nodelet.dev/nodelet/internal/apis/pv"
	"nodelet.dev/nodelet/internal/pod"
)

// claimRetry is the polling period for an unbound claim. A bound claim is not read again.
const claimRetry = 3 * time.Second

// volumeRetry is the polling period for an invalid PersistentVolume, which an administrator may correct.
const volumeRetry = 30 * time.Second

// claimsOf returns the fetch functions for a pod's PersistentVolumeClaims, keyed by pod.ResolvedClaimName.
func claimsOf(client *kubeclient.Client, p *corev1.Pod) fetchFuncs[*corev1.PersistentVolumeClaim] {
	out := fetchFuncs[*corev1.PersistentVolumeClaim]{}
	for i := range p.Spec.Volumes {
		v := &p.Spec.Volumes[i]
		name, _, ok := pod.ClaimOf(p, v)
		if !ok {
			continue
		}
		if key := (types.NamespacedName{Namespace: p.Namespace, Name: pod.PerPodClaimName(p, name)}); out[key] == nil || v.Ephemeral != nil {
			out[key] = func(ctx context.Context) (*corev1.PersistentVolumeClaim, time.Time, error) {
				return resolveClaim(ctx, client, p, name, v.Ephemeral != nil)
			}
		}
	}
	return out
}

// resolveClaim returns a claim whose annotations describe its volume, or why it cannot be mounted, and when to read it again.
func resolveClaim(
	ctx context.Context, client *kubeclient.Client, p *corev1.Pod, name string, mustOwn bool,
) (out *corev1.PersistentVolumeClaim, refreshAt time.Time, _ error) {
	annotations := map[string]string{pod.SourceAnnotation: pod.ClusterSource}
	out = &corev1.PersistentVolumeClaim{
		Namespace: p.Namespace, Name: pod.PerPodClaimName(p, name), Annotations: annotations,
	}
	claim, volume, err := readClaim(ctx, client, types.NamespacedName{Namespace: p.Namespace, Name: name})
	if err == nil && mustOwn {
		if ownerErr := ephemeral.VolumeIsForPod(p, claim); ownerErr != nil {
			err = unboundError(ownerErr.Error())
		}
	}
	if unbound, is := errors.AsType[unboundError](err); is {
		annotations[pod.VolumeProblemAnnotation] = string(unbound)
		return out, time.Now().Add(claimRetry), nil
	}
	if err != nil {
		return nil, refreshAt, err
	}
	v := claims.VolumeOf(volume)
	out.Spec.VolumeName = volume.Name
	for annotation, value := range map[string]string{
		pod.VolumePathAnnotation: v.Path, pod.VolumeOptionsAnnotation: v.Options, pv.GroupAnnotation: v.Group,
		pod.VolumeProblemAnnotation: unmountableReason(volume),
	} {
		if value != "" {
			annotations[annotation] = value
		}
	}
	annotations[pod.VolumeTypeAnnotation] = v.Type
	if _, err := v.GroupID(); err != nil || v.Path != "" && annotations[pod.VolumeProblemAnnotation] != "" {
		refreshAt = time.Now().Add(volumeRetry)
	}
	return out, refreshAt, nil
}

// unmountableReason returns why a PersistentVolume cannot be mounted, or "".
func unmountableReason(v *corev1.PersistentVolume) string {
	switch s := v.Spec; {
	case s.CSI != nil, s.NFS != nil:
	case s.HostPath == nil && s.Local == nil:
		return fmt.Sprintf("PersistentVolume %s has an unsupported type; nodelet supports csi, nfs, hostPath and local", v.Name)
	case len(s.MountOptions) > 0:
		return fmt.Sprintf("PersistentVolume %s: spec.mountOptions (%.200s) are not supported; "+
			"mount the file system with these options on the node, and remove them from the volume", v.Name, strings.Join(s.MountOptions, ","))
	}
	return ""
}

// unboundError explains why a claim has no volume.
type unboundError string

func (e unboundError) Error() string { return string(e) }

// readClaim returns a bound claim and its volume.
func readClaim(
	ctx context.Context, client *kubeclient.Client, key types.NamespacedName,
) (*corev1.PersistentVolumeClaim, *corev1.PersistentVolume, error) {
	claim, volume := &corev1.PersistentVolumeClaim{}, &corev1.PersistentVolume{}
	switch err := client.Core.Get().Namespace(key.Namespace).Resource("persistentvolumeclaims").Name(key.Name).Do(ctx).Into(claim); {
	case apierrors.IsNotFound(err):
		return nil, nil, unboundError(fmt.Sprintf("PersistentVolumeClaim %s not found", key))
	case err != nil:
		return nil, nil, fmt.Errorf("cannot read PersistentVolumeClaim %s: %w", key, err)
	case claim.Status.Phase != corev1.ClaimBound || claim.Spec.VolumeName == "":
		return nil, nil, unboundError(fmt.Sprintf("PersistentVolumeClaim %s is not bound yet", key))
	}
	if err := client.Core.Get().Resource("persistentvolumes").Name(claim.Spec.VolumeName).Do(ctx).Into(volume); err != nil {
		return nil, nil, fmt.Errorf("cannot read PersistentVolume %s of claim %s: %w", claim.Spec.VolumeName, key, err)
	}
	if ref := volume.Spec.ClaimRef; ref != nil && ref.UID != claim.UID {
		return nil, nil, unboundError(fmt.Sprintf("PersistentVolume %s of claim %s is bound to another claim, with UID %q",
			volume.Name, key, ref.UID))
	}
	return claim, volume, nil
}
