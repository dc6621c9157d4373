package checkpoint

import (
	"errors"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/apis"
	"nodelet.dev/nodelet/internal/apis/objects"
	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/store"
)

// ForgetCluster deletes the stored pods and objects of a cluster.
func ForgetCluster(disk *store.Store) error {
	pods, _ := disk.All() // an unreadable pod is not started either
	var failures []error
	for _, in := range pods {
		if pod.FromCluster(in.Pod) {
			failures = append(failures, disk.Async().Delete(in.UID()))
		}
	}
	for _, kind := range storedKinds() {
		failures = append(failures, disk.Async().ReplaceObjects(storageKind(kind, pod.ClusterSource), pod.ClusterSource, nil))
	}
	return errors.Join(failures...)
}

// storedCopies returns the stored ConfigMaps, Secrets and claims of the cluster that refs names, or their placeholders.
func (s *Store) storedCopies(refs map[objects.Ref]bool) (copies []objects.Object) {
	if len(refs) == 0 {
		return nil
	}
	for _, kind := range []string{objects.ConfigMap, objects.Secret, objects.Claim} {
		copies = append(copies, load[objects.Object](s.disk, kind, func(o store.Object) bool {
			return o.Origin == pod.ClusterSource && refs[withoutPlaceholder(objects.Ref{Kind: kind, NamespacedName: o.Key})]
		})...)
	}
	return copies
}

// withoutPlaceholder returns the Secret for which a placeholder stands. It returns any other reference unchanged.
func withoutPlaceholder(ref objects.Ref) objects.Ref {
	if ref.Kind == objects.Secret {
		ref.Name = strings.TrimPrefix(ref.Name, pod.UncachedSecretPrefix)
	}
	return ref
}

// RedactSecrets replaces the stored Secrets of a cluster with name-only placeholders.
func RedactSecrets(disk *store.Store) error {
	const kind = apis.KindSecret
	stored := map[string]map[string][]byte{kind: {}}
	encode(stored, redactSecrets(load[objects.Object](disk, kind, func(o store.Object) bool { return o.Origin == pod.ClusterSource })))
	return disk.Async().ReplaceObjects(storageKind(kind, pod.ClusterSource), pod.ClusterSource, stored[kind])
}

// redactSecrets replaces each Secret with a placeholder. Even annotations are dropped, because kubectl apply copies the data there.
func redactSecrets(list []objects.Object) []objects.Object {
	list = slices.Clone(list)
	for i, o := range list {
		if _, is := o.(*corev1.Secret); is {
			list[i] = &corev1.Secret{
				Namespace: o.GetNamespace(), Name: pod.UncachedSecretPrefix + strings.TrimPrefix(o.GetName(), pod.UncachedSecretPrefix),
				Annotations: map[string]string{pod.SourceAnnotation: pod.ClusterSource},
			}
		}
	}
	return list
}
