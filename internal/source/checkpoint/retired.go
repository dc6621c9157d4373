package checkpoint

import (
	"slices"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/klog/v2"

	"nodelet.dev/nodelet/internal/apis/objects"
	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/store"
)

const (
	// retiredSource sorts behind all other sources, so a declared object of the same name wins.
	retiredSource = "~~retired"
	noteRetired   = "RetiredObject"
)

// retiredObject is a ConfigMap or Secret that was removed from the manifests while pods still use it.
type retiredObject struct {
	ConfigMap *corev1.ConfigMap `json:"configMap,omitempty"`
	Secret    *corev1.Secret    `json:"secret,omitempty"`
	// Served means that a superseded revision needs the object. If its users' manifests still name it, its removal
	// takes effect as in a cluster. It is kept even so, because the new manifest may arrive a moment later, in another
	// file.
	Served bool `json:"served,omitempty"`
}

func noteKey(ref objects.Ref) string { return string(ref.Kind) + "/" + ref.String() }

func (s *Store) loadRetired() {
	s.retired = map[objects.Ref]retiredObject{}
	notes, err := store.Notes[retiredObject](noteRetired).Load(s.disk)
	if err != nil {
		klog.ErrorS(err, "Cannot load the objects of old revisions")
	}
	for _, r := range notes {
		switch {
		case r.ConfigMap != nil:
			s.retired[objects.Ref{Kind: objects.ConfigMap, NamespacedName: pod.KeyOf(r.ConfigMap)}] = r
		case r.Secret != nil:
			s.retired[objects.Ref{Kind: objects.Secret, NamespacedName: pod.KeyOf(r.Secret)}] = r
		}
	}
	s.serveRetired()
}

// retire keeps the needed objects that a new set no longer has. It must run before the set replaces the previous one.
func (s *Store) retire(from string, declared map[objects.Ref]objects.Object, needed objects.Needed) (changed []objects.Ref) {
	for ref, users := range needed.Objects {
		if declared[ref] != nil {
			continue
		}
		r, known := s.retired[ref]
		if !known {
			if r = s.cachedFrom(from, ref); r == (retiredObject{}) {
				continue
			}
		}
		if r.Served = visibleToPods(users, r.Served); r != s.retired[ref] {
			s.retired[ref] = r
			if err := s.disk.Async().PutNote(noteRetired, noteKey(ref), r); err != nil {
				klog.ErrorS(err, "Cannot store an object of an old revision", "object", noteKey(ref))
			}
		}
	}
	return s.serveRetired()
}

// removesConfigMapOrSecret reports whether a change removes a ConfigMap or a Secret without replacing it.
func removesConfigMapOrSecret(removed, added []objects.Object) bool {
	stays := byRef(added)
	for ref := range byRef(removed) {
		if stays[ref] == nil && (ref.Kind == objects.ConfigMap || ref.Kind == objects.Secret) {
			return true
		}
	}
	return false
}

// cachedFrom returns the object that pods get now, if it came from the source.
func (s *Store) cachedFrom(from string, ref objects.Ref) retiredObject {
	key := pod.ObjectKey{NamespacedName: ref.NamespacedName}
	if o, ok := s.cache.ConfigMap(key); ok && ref.Kind == objects.ConfigMap && o.Annotations[pod.SourceAnnotation] == from {
		return retiredObject{ConfigMap: o}
	}
	if o, ok := s.cache.Secret(key); ok && ref.Kind == objects.Secret && o.Annotations[pod.SourceAnnotation] == from {
		return retiredObject{Secret: o}
	}
	return retiredObject{}
}

// visibleToPods reports whether pods can use a retired object. While its users have no manifest, the previous result holds.
func visibleToPods(users []objects.User, was bool) bool {
	return slices.ContainsFunc(users, func(u objects.User) bool { return u.Superseded }) ||
		was && !slices.ContainsFunc(users, func(u objects.User) bool { return u.Use == objects.InManifest })
}

// DropUnused forgets the retired objects that are known not to be needed. It calls list only if there are retired objects.
func (s *Store) DropUnused(list func() objects.Needed) {
	if len(s.retired) == 0 {
		return
	}
	if needed := list(); needed.ObjectsComplete() {
		s.dropRetired(func(ref objects.Ref) bool { return needed.Objects[ref] == nil })
	}
}

func (s *Store) dropRetired(drop func(objects.Ref) bool) {
	var keys []string
	for ref := range s.retired {
		if drop(ref) {
			keys = append(keys, noteKey(ref))
			delete(s.retired, ref)
		}
	}
	if err := s.disk.Async().SaveNotes(noteRetired, nil, keys); err != nil {
		klog.ErrorS(err, "Cannot forget the objects of old revisions")
	}
	s.serveRetired()
}

func (s *Store) serveRetired() (changed []objects.Ref) {
	var all []objects.Object
	for _, r := range s.retired {
		if r.Served && r.ConfigMap != nil {
			all = append(all, r.ConfigMap)
		}
		if r.Served && r.Secret != nil {
			all = append(all, r.Secret)
		}
	}
	return s.cache.Replace(retiredSource, all...)
}
