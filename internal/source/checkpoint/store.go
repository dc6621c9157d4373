package checkpoint

import (
	"encoding/json"
	"errors"
	"maps"
	"slices"

	corev1 "k8s.io/api/core/v1"
	schedulingv1 "k8s.io/api/scheduling/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/klog/v2"

	"nodelet.dev/nodelet/internal/apis"
	"nodelet.dev/nodelet/internal/apis/apps"
	"nodelet.dev/nodelet/internal/apis/kruise"
	"nodelet.dev/nodelet/internal/apis/objects"
	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/store"
)

// storedSource is the pseudo-source of the objects loaded from disk, which restarting pods need before the sources have
// synced. It sorts after all real sources, so they take precedence.
const storedSource = "~stored"

// Store caches and persists the non-pod objects of all sources. It is not safe for concurrent use.
type Store struct {
	// RedactSecrets keeps the cluster's Secrets off the disk.
	RedactSecrets bool

	disk  *store.Store
	cache *objects.Cache
	// retainedClaims are the defaulted claims from volumeClaimTemplates. They outlive their pods and their StatefulSet.
	retainedClaims map[types.NamespacedName]objects.Object
	// localSets holds the latest desired state of each source except the cluster, which binds its own claims.
	localSets map[string]objects.Set
	retired   map[objects.Ref]retiredObject // removed from the manifests, but still used by pods
	// versions has the retained versions of ConfigMaps, and whether each was unused at the last check.
	versions map[types.NamespacedName]bool
	// Sources never modify an object after sending it, so changes are detected by comparing pointers with these.
	lastObjects map[string][]objects.Object // by source
	saved       map[bool]savedSet           // by whether the source is the cluster
}

// claimTemplateSource is the pseudo-source of the retained claims.
const claimTemplateSource = "StatefulSet"

// Open loads the stored objects into cache.
func Open(disk *store.Store, cache *objects.Cache) *Store {
	s := &Store{
		disk: disk, cache: cache, retainedClaims: map[types.NamespacedName]objects.Object{}, localSets: map[string]objects.Set{},
		lastObjects: map[string][]objects.Object{}, saved: map[bool]savedSet{},
	}
	stored := load[objects.Object](disk, storedOnlyKind)
	for _, kind := range apis.Kinds() {
		if objects.IsNonWorkload(apis.New(kind)) {
			stored = append(stored, defaulted(load[objects.Object](disk, kind))...)
		}
	}
	for _, c := range objects.OfType[*corev1.PersistentVolumeClaim](stored) {
		if c.Annotations[pod.SourceAnnotation] == claimTemplateSource {
			s.retainedClaims[pod.KeyOf(c)] = c
		}
	}
	cache.Replace(claimTemplateSource, slices.Collect(maps.Values(s.retainedClaims))...)
	cache.Replace(storedSource, stored...)
	s.loadRetired()
	s.loadVersions()
	return s
}

// Whitelist returns the ConfigMap that lists the annotations which SidecarSets may set, or nil.
func (s *Store) Whitelist() *corev1.ConfigMap {
	key := types.NamespacedName{Namespace: kruise.ConfigNamespace, Name: kruise.ConfigName}
	out, _ := s.cache.ConfigMap(pod.ObjectKey{NamespacedName: key})
	return out
}

// PriorityClasses returns the PriorityClasses of all sources.
func (s *Store) PriorityClasses() []*schedulingv1.PriorityClass { return s.cache.PriorityClasses() }

// NamespaceLabels returns the labels of the Namespace manifests. The stored ones apply until their source has synced.
func (s *Store) NamespaceLabels() map[string]map[string]string {
	current := slices.DeleteFunc(s.cache.List(apis.KindNamespace), func(o objects.Object) bool {
		_, synced := s.localSets[o.GetAnnotations()[pod.SourceAnnotation]]
		return synced
	})
	for _, set := range s.localSets {
		current = objects.Append(current, objects.OfType[*corev1.Namespace](set.Objects)...)
	}
	labels, _ := objects.NamespaceLabels(current) // the sources report conflicts
	return labels
}

// Services returns the Services that this node proxies, with their defaults. A cluster has its own proxy.
func (s *Store) Services() []*corev1.Service { return s.cache.LocalServices() }

// SidecarSets returns the stored SidecarSets.
func SidecarSets(disk *store.Store) []*kruise.SidecarSet {
	return load[*kruise.SidecarSet](disk, kruise.Kind)
}

// defaulted returns copies with API defaults applied.
func defaulted[T runtime.Object](list []T) []T {
	out := make([]T, 0, len(list))
	for _, o := range list {
		if full, ok := apis.DefaultObject(o).(T); ok {
			out = append(out, full)
		}
	}
	return out
}

// storageKind returns the storage kind for a source. The cluster's objects are separate, because they may share names with
// local ones.
func storageKind(kind, from string) string {
	if from == pod.ClusterSource {
		return "cluster/" + kind
	}
	return kind
}

// load returns the stored objects of a kind that pass all filters. Undecodable ones are logged and skipped.
func load[T objects.Object](disk *store.Store, kind string, filters ...func(store.Object) bool) []T {
	stored, err := disk.Objects(kind)
	ofCluster, clusterErr := disk.Objects(storageKind(kind, pod.ClusterSource))
	if err := errors.Join(err, clusterErr); err != nil {
		klog.ErrorS(err, "Cannot load stored objects", "kind", kind)
	}
	var list []T
	for _, s := range append(stored, ofCluster...) {
		if slices.ContainsFunc(filters, func(is func(store.Object) bool) bool { return !is(s) }) {
			continue
		}
		o := newStored(kind)
		if err := json.Unmarshal(s.Raw, o); err != nil {
			klog.ErrorS(err, "Cannot decode a stored object", "kind", kind, "object", s.Key)
			continue
		}
		if typed, ok := o.(T); ok {
			list = append(list, typed)
		}
	}
	return list
}

// LastGood returns the checkpointed objects by source and then by file or URL, so that a file that is broken at startup
// keeps its objects. It omits pods that belong to a workload or are being deleted.
func (s *Store) LastGood(pods []pod.Instance) map[string]map[string][]objects.Object {
	good := map[string]map[string][]objects.Object{}
	add := func(o objects.Object) {
		annotations := o.GetAnnotations()
		name, origin := annotations[pod.SourceAnnotation], annotations[pod.OriginAnnotation]
		if good[name] == nil {
			good[name] = map[string][]objects.Object{}
		}
		good[name][origin] = append(good[name][origin], o)
	}
	for _, in := range pods {
		if _, owned := apps.OwnerOf(in.Submitted); !owned && (in.Record.Stop == nil || !in.Record.Stop.Delete) {
			add(in.Submitted)
		}
	}
	for _, kind := range storedKinds() {
		if kind == apis.KindSidecarSet {
			continue
		}
		for _, o := range load[objects.Object](s.disk, kind) {
			add(o)
		}
	}
	for _, o := range defaulted(slices.DeleteFunc(load[*kruise.SidecarSet](s.disk, apis.KindSidecarSet), isInvalidSidecarSet)) {
		add(o)
	}
	return good
}

// storedKinds excludes Pod, because pods are persisted separately with their state.
func storedKinds() []string {
	return append(slices.DeleteFunc(apis.Kinds(), func(kind string) bool { return kind == apis.KindPod }), storedOnlyKind)
}

// storedOnlyKind is the storage kind of all objects that nodelet does not reconcile, such as Ingresses. Earlier
// releases do not read it.
const storedOnlyKind = "Passive"

// storedKey returns the kind and the key under which an object is stored.
func storedKey(o objects.Object) (kind, key string) {
	kind, key = apis.KindOf(o), pod.KeyOf(o).String()
	if _, ok := o.(*apis.StoredOnlyObject); ok {
		return storedOnlyKind, key + "%" + kind // no name has a percent sign
	}
	return kind, key
}

// isInvalidSidecarSet reports whether a stored SidecarSet must be ignored. Earlier nodelet versions stored them without conversion or
// validation.
func isInvalidSidecarSet(s *kruise.SidecarSet) bool {
	return s.APIVersion != kruise.V1Beta1 || len(apis.ValidateObject(apis.DefaultObject(s))) > 0
}

// Update stores the non-pod objects of a source's desired state, and forgets those that it no longer has. allSynced
// means that all other sources have synced. It returns the set as stored, and what has changed. needed must already
// reflect the set. It visits all pods, so it is called only if a removed object may still be in use.
//
// A stored object of the cluster stays until the source has read it again.
func (s *Store) Update(set objects.Set, allSynced bool, needed func() objects.InUse) (kept objects.Set, c Changes) {
	set.Objects = objects.Append(slices.Clip(set.Objects), s.storedCopies(set.Unread)...)
	previous, known := s.lastObjects[set.Source]
	removed, added := objects.Diff(previous, set.Objects)
	s.lastObjects[set.Source], c.Network = set.Objects, !known
	if set.Source != pod.ClusterSource {
		s.retainVersions(set.Source, removed, added, !known)
		before := s.localSets[set.Source]
		s.localSets[set.Source], c.Storage = set, !known
		c.classify(&before, &set)
		if !known || len(s.retired) > 0 || removesRetainable(removed, added) {
			declared := s.declaredLocally()
			c.Objects = s.retire(set.Source, declared, needed())
			defer s.dropRetired(func(ref objects.Ref) bool { return declared[ref] != nil }) // last, so that pods never miss the object
		}
	}
	if c.Storage {
		c.Objects = append(c.Objects, s.retainClaims(set.Workloads)...)
	}
	c.Objects = append(c.Objects, s.cache.Update(set.Source, removed, defaulted(added))...)
	if allSynced {
		c.Objects = append(c.Objects, s.cache.Replace(storedSource)...) // some may have been deleted while the agent was down
	}
	for i, ref := range c.Objects {
		c.Objects[i] = withoutPlaceholder(ref)
	}
	c.Objects = append(c.Objects, s.accountsUsing(c.Objects)...)
	s.save(set)
	return set, c
}

// encode adds the stored form of objects to a map by kind and key.
func encode[T objects.Object](into map[string]map[string][]byte, list []T) {
	for _, o := range list {
		kind, key := storedKey(o)
		raw, err := json.Marshal(o)
		if err != nil {
			klog.ErrorS(err, "Cannot encode an object", "kind", kind, "object", key)
			continue
		}
		into[kind][key] = raw
	}
}

// retainClaims creates and stores the claims of StatefulSets' pods, and returns the new ones.
func (s *Store) retainClaims(workloads []apps.Object) []objects.Ref {
	before := len(s.retainedClaims)
	for _, c := range templateClaims(workloads) {
		if key := pod.KeyOf(c); s.retainedClaims[key] == nil {
			s.retainedClaims[key] = c
		}
	}
	if len(s.retainedClaims) == before {
		return nil
	}
	clear(s.saved) // a declared claim may have one of these keys
	const kind = apis.KindPersistentVolumeClaim
	all, stored := slices.Collect(maps.Values(s.retainedClaims)), map[string]map[string][]byte{kind: {}}
	encode(stored, all)
	if err := s.disk.Async().ReplaceObjects(kind, claimTemplateSource, stored[kind]); err != nil {
		klog.ErrorS(err, "Cannot store the claims of StatefulSets")
	}
	return s.cache.Replace(claimTemplateSource, all...)
}
