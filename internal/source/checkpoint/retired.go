package checkpoint

import (
	"encoding/json"
	"slices"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/klog/v2"

	"nodelet.dev/nodelet/internal/apis"
	"nodelet.dev/nodelet/internal/apis/apps"
	"nodelet.dev/nodelet/internal/apis/objects"
	"nodelet.dev/nodelet/internal/pod"
)

const (
	// retiredSource sorts behind all other sources, so a declared object of the same name wins.
	retiredSource = "~~retired"
	noteRetired   = "RetiredObject"
)

// References are the workloads whose pods use each ConfigMap and Secret.
type References = map[objects.Ref][]apps.Key

// retired is a ConfigMap or Secret that has left the manifests while the pods of a workload use it.
type retired struct {
	ConfigMap *corev1.ConfigMap `json:"configMap,omitempty"`
	Secret    *corev1.Secret    `json:"secret,omitempty"`
	// Served says that an old revision needs the object. If templates still name it, its removal takes effect as in a
	// cluster. It is kept even so, because the new template may arrive a moment later, in another file.
	Served bool `json:"served,omitempty"`
}

func noteKey(ref objects.Ref) string { return string(ref.Kind) + "/" + ref.String() }

func (s *Store) loadRetired() {
	s.retired = map[objects.Ref]retired{}
	notes, err := s.disk.LoadNotes(noteRetired)
	if err != nil {
		klog.ErrorS(err, "Cannot load the objects of old revisions")
	}
	for key, raw := range notes {
		var r retired
		switch err := json.Unmarshal(raw, &r); {
		case err != nil:
			klog.ErrorS(err, "Cannot read an object of an old revision", "object", key)
		case r.ConfigMap != nil:
			s.retired[objects.Ref{Kind: objects.ConfigMap, NamespacedName: pod.KeyOf(r.ConfigMap)}] = r
		case r.Secret != nil:
			s.retired[objects.Ref{Kind: objects.Secret, NamespacedName: pod.KeyOf(r.Secret)}] = r
		}
	}
	s.serveRetired()
}

// retire keeps the objects in use that a new set no longer has. It must run before the set replaces the previous one.
func (s *Store) retire(from string, declared map[objects.Ref]objects.Object, used References) (changed []objects.Ref) {
	for ref, owners := range used {
		if declared[ref] != nil {
			continue
		}
		r, known := s.retired[ref]
		if !known {
			if r = s.heldFrom(from, ref); r == (retired{}) {
				continue
			}
		}
		if r.Served = s.superseded(ref, owners, r.Served); r != s.retired[ref] {
			s.retired[ref] = r
			if err := s.disk.Soon().PutNote(noteRetired, noteKey(ref), r); err != nil {
				klog.ErrorS(err, "Cannot store an object of an old revision", "object", noteKey(ref))
			}
		}
	}
	return s.serveRetired()
}

// heldFrom returns the object that pods get now, if it came from the source.
func (s *Store) heldFrom(from string, ref objects.Ref) retired {
	key := pod.ObjectKey{NamespacedName: ref.NamespacedName}
	if o, ok := s.held.ConfigMap(key); ok && ref.Kind == objects.ConfigMap && o.Annotations[pod.SourceAnnotation] == from {
		return retired{ConfigMap: o}
	}
	if o, ok := s.held.Secret(key); ok && ref.Kind == objects.Secret && o.Annotations[pod.SourceAnnotation] == from {
		return retired{Secret: o}
	}
	return retired{}
}

// superseded reports whether the template of one of the owners no longer names an object. If no source has delivered
// an owner yet, the answer stays what it was.
func (s *Store) superseded(ref objects.Ref, owners []apps.Key, was bool) bool {
	for name := range s.standalone {
		for _, o := range s.standalone[name].Workloads {
			if !slices.Contains(owners, apps.KeyOf(o)) {
				continue
			}
			configMaps, secrets, _ := apis.References(&corev1.Pod{Spec: apis.TemplateOf(o).Spec})
			if ref.Kind == objects.ConfigMap && !configMaps[ref.Name] || ref.Kind == objects.Secret && !secrets[ref.Name] {
				return true
			}
			was = false
		}
	}
	return was
}

// DropUnused forgets the retired objects that no workload uses any more.
func (s *Store) DropUnused(references func() References) {
	if len(s.retired) > 0 {
		used := references()
		s.dropRetired(func(ref objects.Ref) bool { return used[ref] == nil })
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
	if err := s.disk.Soon().SaveNotes(noteRetired, nil, keys); err != nil {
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
	return s.held.Replace(retiredSource, all...)
}
