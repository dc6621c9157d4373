package source

import (
	"cmp"
	"maps"
	"slices"

	"k8s.io/apimachinery/pkg/util/sets"

	"nodelet.dev/nodelet/internal/apis/objects"
)

// omissions remembers the invalid objects without which the content of each origin was accepted. The objects in force do not show
// whether such an object is old or has come with a rejected edit, so the agent stores this record.
type omissions struct {
	byOrigin objects.Omissions
	// unknown has the origins that were accepted by an earlier nodelet version, which stored no omissions. That version rejected no
	// edit for a new invalid object, so the invalid objects of the first content count as old.
	unknown sets.Set[string]
}

// restore takes the omissions that the previous agent has stored, which are nil if it has stored none.
func (o *omissions) restore(stored objects.Omissions) {
	if stored != nil {
		o.byOrigin, o.unknown = maps.Clone(stored), nil
	}
}

// record notes what is invalid in the content of an origin that has just been accepted. c is nil if nothing is.
func (o *omissions) record(name string, c *invalidContent) {
	delete(o.unknown, name)
	delete(o.byOrigin, name)
	if c == nil {
		return
	}
	omission := objects.Omission{Unidentified: c.incomplete}
	for i := range c.broken {
		omission.Objects = append(omission.Objects, objects.Ref(i))
	}
	slices.SortFunc(omission.Objects, func(a, b objects.Ref) int { return cmp.Compare(a.String(), b.String()) })
	o.byOrigin[name] = omission
}

// has reports whether some origin was accepted without an object. The origin does not matter, because files are renamed.
func (o *omissions) has(i id) bool {
	for _, omission := range o.byOrigin {
		if slices.Contains(omission.Objects, objects.Ref(i)) {
			return true
		}
	}
	return false
}
