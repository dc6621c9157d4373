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

// lastGoodStore holds the latest valid version of every object, by origin (a file or URL). It does no I/O and is owned
// by Run's goroutine.
type lastGoodStore struct {
	source  string
	origins map[string]*origin
	// withProblems are the origins that have problems, including informational ones.
	withProblems map[string]*origin
	// definedIn are the sorted origins of each object, and skipped counts the origins that skip it.
	definedIn map[id][]string
	skipped   map[id]int
	// changed are the objects that the next buildSet must resolve again. anyRemoved means that one of them has left an origin.
	changed    map[id]bool
	anyRemoved bool

	setBuilder
}

type origin struct {
	items      map[id]item
	skipped    []id
	problems   []objects.Problem
	incomplete bool // it could not be parsed in full, so it may define more objects
}

// newLastGoodStore returns a store with the objects that were checkpointed before the agent restarted.
func newLastGoodStore(source string, lastGood map[string][]objects.Object) *lastGoodStore {
	h := &lastGoodStore{
		source: source, origins: map[string]*origin{}, withProblems: map[string]*origin{},
		definedIn: map[id][]string{}, skipped: map[id]int{}, changed: map[id]bool{}, setBuilder: newSetBuilder(),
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
				h.budget.checkpointed[i] = value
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

// replace sets the content of an origin. An invalid object keeps its last good version. If an invalid document has no
// name, all missing objects are kept, because it could be any of them.
func (h *lastGoodStore) replace(name string, content parsedManifest) {
	o := h.origin(name)
	next := map[id]item{}
	for _, it := range slices.Concat(content.items, content.storedOnly, o.activeUpgradeHooks(&content)) {
		if old, ok := o.items[it.id]; ok && apiequality.Semantic.DeepEqual(old.value, it.value) {
			it.value = old.value // unchanged objects keep their pointer, for cheap comparison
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
	for _, i := range content.broken {
		keep(i)
	}
	if content.incomplete {
		for i := range o.items {
			keep(i)
		}
	}
	problems := slices.Concat(content.problems, o.pinInstallHooks(name, next))
	for i := range problems {
		p := &problems[i]
		_, kept := o.items[id{kind: p.Kind, key: p.Object}]
		if p.Object == (types.NamespacedName{}) {
			kept = content.incomplete && len(o.items) > 0
		}
		if kept && p.Reason != objects.ReasonDuplicate && p.Reason != reasonOmittedErrors && !p.IsInformational() {
			p.KeptLastGood = true
			p.Message += "; the last good version stays in force"
		}
	}
	h.put(name, &origin{items: next, skipped: content.skipped, problems: problems, incomplete: content.incomplete})
}

// markUnreadable records that an origin exists but is unreadable.
func (h *lastGoodStore) markUnreadable(name, message string) {
	o := h.origin(name)
	p := objects.Problem{Origin: name, Reason: "Unreadable", Message: message}
	if len(o.items) > 0 {
		p.KeptLastGood = true
		p.Message += "; the last good version stays in force"
	}
	o.problems, o.incomplete, h.withProblems[name] = []objects.Problem{p}, true, o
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
		if h.definedIn[i] = slices.DeleteFunc(h.definedIn[i], func(other string) bool { return other == name }); len(h.definedIn[i]) == 0 {
			delete(h.definedIn, i)
		}
		h.changed[i], h.anyRemoved = true, true
	}
	for i := range next.items {
		if at, found := slices.BinarySearch(h.definedIn[i], name); !found {
			h.definedIn[i] = slices.Insert(h.definedIn[i], at, name)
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
	if delete(h.withProblems, name); len(next.problems) > 0 || next.incomplete {
		h.withProblems[name] = next
	}
}
