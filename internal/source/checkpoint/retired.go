package checkpoint

import (
	"bytes"
	"maps"
	"slices"

	corev1 "k8s.io/api/core/v1"
	schedulingv1 "k8s.io/api/scheduling/v1"
	"k8s.io/klog/v2"

	"nodelet.dev/nodelet/internal/apis/objects"
	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/pod/values"
	"nodelet.dev/nodelet/internal/store"
)

const (
	// retiredSource is the cache source name of retiredObjects. It sorts last, so a declared object of the same name
	// wins.
	retiredSource    = "~~retired"
	retiredEntryKind = "RetiredObject"
)

// retiredObject is a ConfigMap, Secret or PriorityClass that was removed from the manifests while pods still use it. A
// removed key is a Secret with a [values.KeyName].
type retiredObject struct {
	ConfigMap     *corev1.ConfigMap           `json:"configMap,omitempty"`
	Secret        *corev1.Secret              `json:"secret,omitempty"`
	PriorityClass *schedulingv1.PriorityClass `json:"priorityClass,omitempty"`
	// Served makes the object visible to pods, because an older workload revision needs it. If a current manifest still
	// references it, it is hidden, as after a deletion in a cluster. It stays stored even then, because the updated
	// manifest may arrive a moment later, in another file.
	Served bool `json:"served,omitempty"`
}

// asList returns the object, or nothing if a later nodelet version has stored another kind.
func (r retiredObject) asList() []objects.Object {
	switch {
	case r.ConfigMap != nil:
		return []objects.Object{r.ConfigMap}
	case r.Secret != nil:
		return []objects.Object{r.Secret}
	case r.PriorityClass != nil:
		return []objects.Object{r.PriorityClass}
	}
	return nil
}

// retiredEntryKey is stored, and so must not follow how a key prints.
func retiredEntryKey(ref objects.Ref) string { return ref.Kind + "/" + ref.NamespacedName.String() }

func (s *Store) loadRetired() {
	s.retired = map[objects.Ref]retiredObject{}
	entries, err := store.Collection[retiredObject](retiredEntryKind).Load(s.disk)
	if err != nil {
		klog.ErrorS(err, "Cannot load the objects of old revisions")
	}
	for _, r := range entries {
		for ref := range byRef(r.asList()) {
			s.retired[ref] = r
		}
	}
	s.cacheRetired()
}

// retire keeps the objects that a source has removed but pods still need. It must run before the update is cached.
func (s *Store) retire(from string, declared map[objects.Ref]objects.Object, needed objects.InUse) (changed []objects.Ref) {
	for ref, users := range needed.Objects {
		if declared[ref] != nil {
			continue
		}
		if secret, key, isKey := values.SplitKeyName(ref.Name); isKey && ref.Kind == objects.Secret {
			s.retireKey(from, ref, secret, key)
			continue
		}
		r, known := s.retired[ref]
		if !known {
			if r = s.cachedFrom(from, ref); r == (retiredObject{}) {
				continue
			}
		}
		r.Served = visibleToPods(users, r.Served)
		if r != s.retired[ref] {
			s.putRetired(ref, r)
		}
	}
	return s.cacheRetired()
}

// retireKey keeps the last value of a key. It is never Served, so it stays revoked for the pods that follow the manifests.
func (s *Store) retireKey(from string, ref objects.Ref, secret, key string) {
	whole := ref
	whole.Name = secret
	last := s.cachedFrom(from, whole).Secret
	if last == nil {
		return
	}
	value, had := last.Data[key]
	if known := s.retired[ref].Secret; had && (known == nil || !bytes.Equal(known.Data[key], value)) {
		kept := &corev1.Secret{Data: map[string][]byte{key: value}}
		kept.Namespace, kept.Name = ref.Namespace, ref.Name
		s.putRetired(ref, retiredObject{Secret: kept})
	}
}

func (s *Store) putRetired(ref objects.Ref, r retiredObject) {
	s.retired[ref] = r
	if err := s.disk.Async().PutEntry(retiredEntryKind, retiredEntryKey(ref), r); err != nil {
		klog.ErrorS(err, "Cannot store an object of an old revision", "object", retiredEntryKey(ref))
	}
}

// declaredLocally returns the objects and Secret keys of all local sources. An object that moves to another source is not removed.
func (s *Store) declaredLocally() map[objects.Ref]objects.Object {
	var all []objects.Object
	for _, set := range s.localSets {
		all = append(all, set.Objects...)
	}
	return withSecretKeys(all)
}

// withSecretKeys is like byRef, but also lists each Secret under the [values.KeyName] of its keys.
func withSecretKeys(list []objects.Object) map[objects.Ref]objects.Object {
	out := byRef(list)
	for _, secret := range objects.OfType[*corev1.Secret](list) {
		ref := objects.Ref{Kind: objects.Secret, NamespacedName: pod.KeyOf(secret)}
		for _, key := range slices.AppendSeq(slices.Collect(maps.Keys(secret.Data)), maps.Keys(secret.StringData)) {
			ref.Name = values.KeyName(secret.Name, key)
			out[ref] = secret
		}
	}
	return out
}

// removesRetainable reports whether a change removes a ConfigMap, Secret, Secret key or PriorityClass without replacing it.
func removesRetainable(removed, added []objects.Object) bool {
	stays := withSecretKeys(added)
	for ref := range withSecretKeys(removed) {
		if stays[ref] == nil && (ref.Kind == objects.ConfigMap || ref.Kind == objects.Secret || ref.Kind == objects.PriorityClass) {
			return true
		}
	}
	return false
}

// cachedFrom returns the cached object if it can be retained and came from the given source.
func (s *Store) cachedFrom(from string, ref objects.Ref) retiredObject {
	cached := s.cache.Get(ref.Kind, pod.ObjectKey{NamespacedName: ref.NamespacedName})
	if cached == nil || cached.GetAnnotations()[pod.SourceAnnotation] != from {
		return retiredObject{}
	}
	switch o := cached.(type) {
	case *corev1.ConfigMap:
		return retiredObject{ConfigMap: o}
	case *corev1.Secret:
		return retiredObject{Secret: o}
	case *schedulingv1.PriorityClass:
		o = objects.Copy(o)
		o.GlobalDefault = false // it is retained only for the pods that name it
		return retiredObject{PriorityClass: o}
	}
	return retiredObject{}
}

// visibleToPods reports whether pods can use a retired object, which is the case if an old workload revision needs it.
// While its users have no manifest, the previous result applies.
func visibleToPods(users []objects.Referrer, wasVisible bool) bool {
	return slices.ContainsFunc(users, func(u objects.Referrer) bool { return u.Superseded }) ||
		wasVisible && !slices.ContainsFunc(users, func(u objects.Referrer) bool { return u.Use == objects.InManifest })
}

// DropUnused forgets the retired objects and versions that are known not to be needed. It calls list only if there are any.
func (s *Store) DropUnused(list func() objects.InUse) {
	if len(s.retired) == 0 && len(s.versions) == 0 {
		return
	}
	if needed := list(); needed.ObjectsComplete() {
		s.dropUnusedVersions(needed)
		s.dropRetired(func(ref objects.Ref) bool { return needed.Objects[ref] == nil })
	}
}

func (s *Store) dropRetired(drop func(objects.Ref) bool) {
	var keys []string
	for ref := range s.retired {
		if drop(ref) {
			keys = append(keys, retiredEntryKey(ref))
			delete(s.retired, ref)
		}
	}
	if err := s.disk.Async().SaveEntries(retiredEntryKind, nil, keys); err != nil {
		klog.ErrorS(err, "Cannot forget the objects of old revisions")
	}
	s.cacheRetired()
}

func (s *Store) cacheRetired() (changed []objects.Ref) {
	var all []objects.Object
	var secrets []*corev1.Secret
	for _, r := range s.retired {
		if r.Secret != nil {
			secrets = append(secrets, r.Secret)
		}
		if r.Served {
			all = append(all, r.asList()...)
		}
	}
	s.cache.SetRemovedSecrets(secrets)
	return s.cache.Replace(retiredSource, all...)
}
