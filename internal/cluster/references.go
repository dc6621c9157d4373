package cluster

import (
	"context"
	"slices"
	"sync"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/fields"

	"nodelet.dev/nodelet/internal/apis"
	"nodelet.dev/nodelet/internal/apis/kubeclient"
	"nodelet.dev/nodelet/internal/apis/objects"
	"nodelet.dev/nodelet/internal/pod"
)

// references watches each ConfigMap and Secret that pods refer to individually, because a node may read no others. It
// is not safe for concurrent use.
type references struct {
	client  *kubeclient.Client
	wg      *sync.WaitGroup
	wake    func()
	watches map[objects.Ref]*watch
}

// referencesOf returns the objects that a pod refers to and that are read by a watch.
func referencesOf(p *corev1.Pod) map[objects.Ref]bool {
	configMaps, secrets, _ := apis.References(p)
	for name := range pod.CredentialProjections(p) {
		delete(secrets, name) // the issuer requests it
	}
	out := map[objects.Ref]bool{}
	for name := range configMaps {
		out[objects.Ref{Kind: objects.ConfigMap, Namespace: p.Namespace, Name: name}] = true
	}
	for name := range secrets {
		out[objects.Ref{Kind: objects.Secret, Namespace: p.Namespace, Name: name}] = true
	}
	return out
}

// sync starts and stops watches to match the given references.
func (r *references) sync(ctx context.Context, desired map[objects.Ref]bool) {
	for ref, w := range r.watches {
		if !desired[ref] {
			w.stop()
			delete(r.watches, ref)
		}
	}
	for ref := range desired {
		if r.watches[ref] != nil {
			continue
		}
		q := query{
			client: r.client.Core, resource: "configmaps", namespace: ref.Namespace, example: &corev1.ConfigMap{},
			selector: fields.OneTermEqualSelector("metadata.name", ref.Name),
		}
		if ref.Kind == objects.Secret {
			q.resource, q.example = "secrets", &corev1.Secret{}
		}
		r.watches[ref] = startWatch(ctx, r.wg, q, r.wake)
	}
}

// resolved reports whether all the watches have synced. If not, it also returns any persistent error.
func (r *references) resolved(refs map[objects.Ref]bool) (resolved bool, why error) {
	resolved = true
	for ref := range refs {
		w := r.watches[ref]
		_, synced, failure := w.get()
		resolved = resolved && synced
		if !synced && failure != nil && w.failing() && (why == nil || failure.Error() < why.Error()) { // pick deterministically
			why = failure
		}
	}
	return resolved, why
}

// read returns the referenced objects that exist, in a stable order, and those whose watch has not synced. It asks each watch only
// once, because an object whose watch syncs in between would be in neither result, and so count as deleted.
func (r *references) read() (existing []objects.Object, unread map[objects.Ref]bool) {
	unread = map[objects.Ref]bool{}
	for ref, w := range r.watches {
		if list, synced, _ := w.get(); synced {
			existing = objects.Append(existing, list...)
		} else {
			unread[ref] = true
		}
	}
	slices.SortFunc(existing, objects.Compare)
	return existing, unread
}
