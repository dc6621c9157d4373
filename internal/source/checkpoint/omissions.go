package checkpoint

import (
	"reflect"

	"k8s.io/klog/v2"

	"nodelet.dev/nodelet/internal/apis/objects"
	"nodelet.dev/nodelet/internal/store"
)

func omissionsOf(source string) store.Value[objects.Omissions] {
	return store.Value[objects.Omissions]("omissions/" + source)
}

// Omissions returns the stored omissions of a source. They are nil if they are unknown, as after an upgrade.
func (s *Store) Omissions(source string) objects.Omissions {
	stored, err := omissionsOf(source).Load(s.disk)
	if err != nil {
		klog.ErrorS(err, "Cannot load which invalid objects were omitted", "source", source)
	}
	return stored
}

// saveOmissions stores the omissions of a local source, if they differ from those of its previous set.
func (s *Store) saveOmissions(previous, set *objects.Set) {
	if set.Omissions == nil || reflect.DeepEqual(previous.Omissions, set.Omissions) {
		return
	}
	if err := omissionsOf(set.Source).Save(s.disk.Async(), set.Omissions); err != nil {
		klog.ErrorS(err, "Cannot store which invalid objects were omitted", "source", set.Source)
	}
}
