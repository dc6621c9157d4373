package source

import (
	"slices"
	"strings"

	apiequality "k8s.io/apimachinery/pkg/api/equality"
	"k8s.io/apimachinery/pkg/types"

	"nodelet.dev/nodelet/internal/apis"
	"nodelet.dev/nodelet/internal/apis/objects"
	"nodelet.dev/nodelet/internal/pod"
)

// lastGoodStore is what a source holds of each origin: the newest good version of every
// object. It does no I/O. The goroutine of Run owns it.
type lastGoodStore struct {
	source  string
	origins map[string]*origin
	// troubled are the origins with problems or notes.
	troubled map[string]*origin
	// holders are the sorted origins of each object, and skipped counts the origins that skip it.
	holders map[id][]string
	skipped map[id]int
	// changed are the objects that the next set must resolve again. shrank means that one of them has left an origin.
	changed map[id]bool
	shrank  bool

	assembly
}

type origin struct {
	items    map[id]item
	skipped  []id
	problems []objects.Problem
	unknown  bool
}

// newHeld returns what a source holds that delivered some objects from each origin before
// the agent was started again.
func newHeld(source string, lastGood map[string][]objects.Object) *lastGoodStore {
	h := &lastGoodStore{
		source: source, origins: map[string]*origin{}, troubled: map[string]*origin{},
		holders: map[id][]string{}, skipped: map[id]int{}, changed: map[id]bool{}, assembly: newAssembly(),
	}
	for name, good := range lastGood {
		o := &origin{items: map[id]item{}}
		for _, value := range good {
			i := id{kind: apis.KindOf(value), key: pod.KeyOf(value)}
			if i.kind == apis.KindNamespace {
				i.key.Namespace = "" // see addNamespace
			}
			if apis.TemplateOf(value) != nil {
				if strings.Contains(i.key.Namespace+i.key.Name, "/") {
					continue // an earlier release stored Jobs whose names escape the log directory
				}
				h.budget.stored[i] = value
			}
			o.items[i] = item{id: i, value: value}
			h.owner[i] = name
		}
		h.put(name, o)
	}
	return h
}

func (h *lastGoodStore) origin(name string) *origin {
	o, ok := h.origins[name]
	if !ok {
		o = &origin{items: map[id]item{}}
		h.origins[name] = o
	}
	return o
}

// replace takes over what an origin holds now. Of objects that are broken the
// last good version stays; when something broken has no name, everything that
// is missing may be it, and stays.
func (h *lastGoodStore) replace(name string, now parsed) {
	o := h.origin(name)
	next := map[id]item{}
	for _, it := range slices.Concat(now.items, now.passive, o.dueHooks(&now)) {
		if old, ok := o.items[it.id]; ok && apiequality.Semantic.DeepEqual(old.value, it.value) {
			it.value = old.value // share: equal sets then compare by pointer
		}
		next[it.id] = it
	}
	keep := func(i id) {
		if old, ok := o.items[i]; ok {
			if _, again := next[i]; !again {
				next[i] = old
			}
		}
	}
	for _, i := range now.broken {
		keep(i)
	}
	if now.unknown {
		for i := range o.items {
			keep(i)
		}
	}
	problems := slices.Concat(now.problems, o.holdInstallHooks(name, next))
	for i := range problems {
		p := &problems[i]
		_, kept := o.items[id{kind: p.Kind, key: p.Object}]
		if p.Object == (types.NamespacedName{}) {
			kept = now.unknown && len(o.items) > 0
		}
		if kept && p.Reason != objects.ReasonDuplicate && p.Reason != reasonMore && !p.Note() {
			p.KeptLastGood = true
			p.Message += "; the last good version stays in force"
		}
	}
	h.put(name, &origin{items: next, skipped: now.skipped, problems: problems, unknown: now.unknown})
}

// fail notes that an origin exists and could not be read.
func (h *lastGoodStore) fail(name, message string) {
	o := h.origin(name)
	p := objects.Problem{Origin: name, Reason: "Unreadable", Message: message}
	if len(o.items) > 0 {
		p.KeptLastGood = true
		p.Message += "; the last good version stays in force"
	}
	o.problems, o.unknown, h.troubled[name] = []objects.Problem{p}, true, o
}

// forget drops an origin that is gone.
func (h *lastGoodStore) forget(name string) {
	h.put(name, &origin{})
	delete(h.origins, name)
}

// put replaces an origin and updates the indexes.
func (h *lastGoodStore) put(name string, next *origin) {
	before := h.origin(name)
	for i := range before.items {
		if _, stays := next.items[i]; stays {
			continue
		}
		if h.holders[i] = slices.DeleteFunc(h.holders[i], func(other string) bool { return other == name }); len(h.holders[i]) == 0 {
			delete(h.holders, i)
		}
		h.changed[i], h.shrank = true, true
	}
	for i := range next.items {
		if at, found := slices.BinarySearch(h.holders[i], name); !found {
			h.holders[i] = slices.Insert(h.holders[i], at, name)
		}
		h.changed[i] = true
	}
	for _, i := range before.skipped {
		if h.skipped[i]--; h.skipped[i] == 0 {
			delete(h.skipped, i)
		}
	}
	for _, i := range next.skipped {
		h.skipped[i]++
	}
	h.origins[name] = next
	if delete(h.troubled, name); len(next.problems) > 0 || next.unknown {
		h.troubled[name] = next
	}
}
