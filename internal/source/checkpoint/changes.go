package checkpoint

import (
	"slices"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/klog/v2"

	"nodelet.dev/nodelet/internal/apis"
	"nodelet.dev/nodelet/internal/apis/objects"
	"nodelet.dev/nodelet/internal/pod"
)

// Changes describes the effect of a new set.
type Changes struct {
	// Objects are the changes that can affect a pod. A ServiceAccount counts as changed if one of its pull secrets did.
	Objects []objects.Ref
	// Network is set if Services, endpoints, NetworkPolicies or Namespaces may have changed, and Storage if claims, volumes or their
	// users may have.
	Network, Storage bool
}

// classify sets Network and Storage from the differences between two sets of a local source.
func (c *Changes) classify(before, after *objects.Set) {
	changed := slices.Concat(objects.Diff(before.Objects, after.Objects))
	changed = objects.Append(changed, slices.Concat(objects.Diff(before.Pods, after.Pods))...)
	changed = objects.Append(changed, slices.Concat(objects.Diff(before.Workloads, after.Workloads))...)
	c.Storage = c.Storage || !slices.Equal(before.SidecarSets, after.SidecarSets) || !slices.Equal(before.Problems, after.Problems)
	for _, o := range changed {
		switch apis.KindOf(o) {
		case apis.KindService, apis.KindEndpoints, apis.KindEndpointSlice, apis.KindNetworkPolicy, apis.KindNamespace:
			c.Network = true
		case apis.KindPersistentVolume, apis.KindPersistentVolumeClaim:
			c.Storage = true
		default:
			c.Storage = c.Storage || objects.UsesClaims(o)
		}
	}
}

// accountsUsing returns the ServiceAccounts that have one of the objects as a pull secret.
func (s *Store) accountsUsing(changed []objects.Ref) (accounts []objects.Ref) {
	if !slices.ContainsFunc(changed, func(r objects.Ref) bool { return r.Kind == objects.Secret }) {
		return nil
	}
	for _, o := range s.cache.List(apis.KindServiceAccount) {
		key := pod.KeyOf(o)
		isChanged := func(secret corev1.LocalObjectReference) bool {
			name := types.NamespacedName{Namespace: key.Namespace, Name: secret.Name}
			return slices.Contains(changed, objects.Ref{Kind: objects.Secret, NamespacedName: name})
		}
		if account := s.cache.ServiceAccount(key); account != nil && slices.ContainsFunc(account.ImagePullSecrets, isChanged) {
			accounts = append(accounts, objects.Ref{Kind: apis.KindServiceAccount, NamespacedName: key})
		}
	}
	return accounts
}

// savedSet is the last set that was written to the state file.
type savedSet struct {
	source  string
	objects []objects.Object
}

// save persists the changed objects of a set. The file and HTTP sources share storage keys, so all objects are compared
// if the previous save came from the other source.
func (s *Store) save(set objects.Set) {
	cluster, list := set.Source == pod.ClusterSource, set.Objects
	if cluster && s.RedactSecrets {
		list = redactSecrets(list)
	}
	list = objects.Append(objects.Append(slices.Clip(list), set.SidecarSets...), set.Workloads...)
	before, next := s.saved[cluster], savedSet{set.Source, list}
	known := before.source == set.Source
	if !known {
		before.objects = nil
	}
	removed, added := objects.Diff(before.objects, list)
	if known && len(removed)+len(added) == 0 {
		return
	}
	put, drop := map[string]map[string][]byte{}, map[string][]string{}
	for _, kind := range storedKinds() {
		put[kind] = map[string][]byte{}
	}
	encode(put, added)
	for _, o := range removed {
		if kind, key := storedKey(o); put[kind][key] == nil {
			drop[kind] = append(drop[kind], key)
		}
	}
	for kind := range put {
		var err error
		if known {
			err = s.disk.Async().UpdateObjects(storageKind(kind, set.Source), set.Source, put[kind], drop[kind])
		} else {
			err = s.disk.Async().ReplaceObjects(storageKind(kind, set.Source), set.Source, put[kind])
		}
		if err != nil {
			klog.ErrorS(err, "Cannot store objects", "kind", kind, "source", set.Source)
			next.source = "" // the next set is compared in full
		}
	}
	s.saved[cluster] = next
}

func byRef(list []objects.Object) map[objects.Ref]objects.Object {
	out := make(map[objects.Ref]objects.Object, len(list))
	for _, o := range list {
		out[objects.RefOf(o)] = o
	}
	return out
}
