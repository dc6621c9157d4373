package source

import (
	"maps"
	"slices"
	"time"

	"nodelet.dev/nodelet/internal/apis"
	"nodelet.dev/nodelet/internal/apis/apps"
)

// Some deliveries remove the files before they write the new ones. If a file then comes back invalid, its last good objects
// return with it. They are kept in memory only.
const (
	rememberVanishedFor = time.Hour
	// vanishedMax limits the remembered files. The one that has been absent longest is forgotten first.
	vanishedMax = 1000
)

// Recollection is what the agent remembers of a workload.
type Recollection int

const (
	// Unknown means that it is new, or that nodelet delete has removed it.
	Unknown Recollection = iota
	// SameTemplate means that its last release had the same template.
	SameTemplate
	// OtherTemplate means that it had another, so that its return is an upgrade for Helm's hooks.
	OtherTemplate
	// Succeeded means that it is a Job that has completed with this template.
	Succeeded
)

// vanishedFile has the last good objects of a file that was removed.
type vanishedFile struct {
	name  string
	items map[id]item
	at    time.Time
}

func (h *lastGoodStore) rememberVanished(name string) {
	if items := h.origin(name).items; len(items) > 0 {
		h.vanished = append(h.vanished, vanishedFile{name, items, h.now})
		h.vanished = h.vanished[max(0, len(h.vanished)-vanishedMax):]
	}
}

// pruneVanished forgets the files that have expired, or whose objects are defined again.
func (h *lastGoodStore) pruneVanished() {
	h.vanished = slices.DeleteFunc(h.vanished, func(f vanishedFile) bool {
		for i := range f.items {
			if len(h.definedIn[i]) > 0 && !h.isShared(i) {
				return true
			}
		}
		return h.now.Sub(f.at) >= rememberVanishedFor
	})
}

// revived returns the objects of the vanished files that invalid content may be a version of.
func (h *lastGoodStore) revived(name string, c *invalidContent) map[id]item {
	h.pruneVanished()
	out := map[id]item{}
	for _, f := range h.vanished {
		ids := slices.Collect(maps.Keys(f.items))
		related := f.name == name || slices.ContainsFunc(ids, func(i id) bool { return c.named.Has(i) && apis.WorkloadKind(i.kind) != "" })
		if slices.ContainsFunc(ids, func(i id) bool { return c.mayBe(i, related) || related && c.brokenHook }) && !h.isForgotten(f) {
			maps.Copy(out, f.items)
		}
	}
	maps.DeleteFunc(out, func(i id, _ item) bool { return len(h.definedIn[i]) > 0 }) // a shared one has stayed in force
	return out
}

// itemsBeforeAbsence returns the last good objects of a file, also if it is just coming back.
func (h *lastGoodStore) itemsBeforeAbsence(name string) map[id]item {
	items := h.origin(name).items
	for _, f := range slices.Backward(h.vanished) {
		if len(items) == 0 && f.name == name && !h.isForgotten(f) {
			items = f.items
		}
	}
	return items
}

// isForgotten reports whether the agent has forgotten a workload of a vanished file. Jobs and CronJobs have no revisions.
func (h *lastGoodStore) isForgotten(f vanishedFile) bool {
	for i, it := range f.items {
		o, isObject := it.value.(apps.Object)
		if isObject && h.recall != nil && apis.TemplateOf(o) != nil && i.kind != "Job" && i.kind != "CronJob" && h.recall(o) == Unknown {
			return true
		}
	}
	return false
}
