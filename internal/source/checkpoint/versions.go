package checkpoint

import (
	"slices"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/klog/v2"

	"nodelet.dev/nodelet/internal/apis/objects"
	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/pod/values"
	"nodelet.dev/nodelet/internal/store"
)

// When a local ConfigMap is edited or removed, its data is retained under a [pod.VersionedName] until no container and no
// revision refers to that version.

const versionEntryKind = "ConfigMapVersion"

func (s *Store) loadVersions() {
	entries, err := store.Collection[*corev1.ConfigMap](versionEntryKind).Load(s.disk)
	if err != nil {
		klog.ErrorS(err, "Cannot load the ConfigMaps of old revisions")
	}
	s.versions = map[types.NamespacedName]bool{}
	for _, version := range entries {
		if version != nil {
			s.versions[pod.KeyOf(version)] = false
			s.cache.PutVersion(version)
		}
	}
}

// retainVersions retains the ConfigMaps that an update of a source replaces. It must run before the update is cached.
func (s *Store) retainVersions(from string, removed, added []objects.Object, firstSync bool) {
	next := byRef(added)
	affected := slices.Concat(removed, added)
	if firstSync { // the stored objects may have been removed while no agent ran
		for _, o := range s.cache.List(objects.ConfigMap) {
			if o.GetAnnotations()[pod.SourceAnnotation] == from {
				affected = append(affected, o)
			}
		}
	}
	for ref := range byRef(affected) {
		current, exists := s.cache.ConfigMap(pod.ObjectKey{NamespacedName: ref.NamespacedName})
		replacement, _ := next[ref].(*corev1.ConfigMap)
		if ref.Kind == objects.ConfigMap && exists && values.Version(current) != values.Version(replacement) {
			s.retainVersion(current)
		}
	}
}

func (s *Store) retainVersion(of *corev1.ConfigMap) {
	version := &corev1.ConfigMap{Data: of.Data, BinaryData: of.BinaryData}
	version.Namespace = of.Namespace
	version.Name = pod.VersionedName(of.Name, values.Version(of))
	key := pod.KeyOf(version)
	s.versions[key] = false
	s.cache.PutVersion(version)
	if err := s.disk.Async().PutEntry(versionEntryKind, key.String(), version); err != nil {
		klog.ErrorS(err, "Cannot store a ConfigMap of an old revision", "configMap", key)
	}
}

// dropUnusedVersions drops the versions that are unused for the second time in a row. The first time, a container that
// was just created from one may not have been reported yet.
func (s *Store) dropUnusedVersions(needed objects.InUse) {
	var dropped []string
	for key, wasUnused := range s.versions {
		unused := needed.Objects[objects.Ref{Kind: objects.ConfigMap, NamespacedName: key}] == nil
		s.versions[key] = unused
		if unused && wasUnused {
			delete(s.versions, key)
			s.cache.DropVersion(key)
			dropped = append(dropped, key.String())
		}
	}
	if err := s.disk.Async().SaveEntries(versionEntryKind, nil, dropped); err != nil {
		klog.ErrorS(err, "Cannot forget the ConfigMaps of old revisions")
	}
}
