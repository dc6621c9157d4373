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

// references follows the ConfigMaps and Secrets that pods refer to, each by a watch of its own: a node may read no
// others. It belongs to one goroutine.
type references struct {
	client  *kubeclient.Client
	parts   *sync.WaitGroup
	wake    func()
	watches map[objects.Ref]*watch
}

// referencesOf returns the objects that a pod refers to and that are read by a watch.
func referencesOf(p *corev1.Pod) map[objects.Ref]bool {
	configMaps, secrets, _ := apis.References(p)
	for name := range pod.IssuedSources(p) {
		delete(secrets, name) // the issuer requests it
	}
	out := map[objects.Ref]bool{}
	for name := range configMaps {
		out[refTo(objects.ConfigMap, p.Namespace, name)] = true
	}
	for name := range secrets {
		out[refTo(objects.Secret, p.Namespace, name)] = true
	}
	return out
}

func refTo(kind objects.Kind, namespace, name string) objects.Ref {
	ref := objects.Ref{Kind: kind}
	ref.Namespace, ref.Name = namespace, name
	return ref
}

// follow begins to follow what is wanted now, and ends the rest.
func (r *references) follow(ctx context.Context, wanted map[objects.Ref]bool) {
	for ref, w := range r.watches {
		if !wanted[ref] {
			w.stop()
			delete(r.watches, ref)
		}
	}
	for ref := range wanted {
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
		r.watches[ref] = startWatch(ctx, r.parts, q, r.wake)
	}
}

// settled reports whether it is known of all whether they are there. Of one that is not, why says why, unless the
// failure may still be transient.
func (r *references) settled(refs map[objects.Ref]bool) (settled bool, why error) {
	settled = true
	for ref := range refs {
		w := r.watches[ref]
		_, synced, failure := w.get()
		settled = settled && synced
		if !synced && failure != nil && w.failing() && (why == nil || failure.Error() < why.Error()) { // the same one each time
			why = failure
		}
	}
	return settled, why
}

// found returns the referenced objects that exist, in a stable order.
func (r *references) found() (all []objects.Object) {
	for _, w := range r.watches {
		list, _, _ := w.get()
		all = objects.Append(all, list...)
	}
	slices.SortFunc(all, objects.Compare)
	return all
}
