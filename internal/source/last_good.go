package source

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"
	apiequality "k8s.io/apimachinery/pkg/api/equality"
	"k8s.io/apimachinery/pkg/types"

	"nodelet.dev/nodelet/internal/apis"
	"nodelet.dev/nodelet/internal/apis/apps"
	"nodelet.dev/nodelet/internal/apis/kruise"
	"nodelet.dev/nodelet/internal/apis/objects"
	"nodelet.dev/nodelet/internal/pod"
)

// lastGoodStore is what a source holds of each origin: the newest good version of every
// object. It does no I/O. The goroutine of Run owns it.
type lastGoodStore struct {
	source  string
	origins map[string]*origin
	// owner is the origin that delivers an object in the last set; it keeps the
	// object while it holds it, however the files are named.
	owner map[id]string
	// admitted are the workloads of the last set.
	admitted     map[apps.Key]apps.Object
	podAPIAccess bool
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
	h := &lastGoodStore{source: source, origins: map[string]*origin{}, owner: map[id]string{}, admitted: map[apps.Key]apps.Object{}}
	for name, good := range lastGood {
		o := h.origin(name)
		for _, value := range good {
			i := id{kind: apis.KindOf(value), key: pod.KeyOf(value)}
			if i.kind == apis.KindNamespace {
				i.key.Namespace = "" // see addNamespace
			}
			if apis.TemplateOf(value) != nil {
				if strings.Contains(i.key.Namespace+i.key.Name, "/") {
					continue // an earlier release stored Jobs whose names escape the log directory
				}
				h.admitted[apps.KeyOf(value)] = value
			}
			o.items[i] = item{id: i, value: value}
			h.owner[i] = name
		}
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
	o.items, o.skipped, o.problems, o.unknown = next, now.skipped, problems, now.unknown
}

// fail notes that an origin exists and could not be read.
func (h *lastGoodStore) fail(name, reason, message string) {
	o := h.origin(name)
	p := objects.Problem{Origin: name, Reason: reason, Message: message}
	if len(o.items) > 0 {
		p.KeptLastGood = true
		p.Message += "; the last good version stays in force"
	}
	o.problems, o.unknown = []objects.Problem{p}, true
}

// forget drops an origin that is gone.
func (h *lastGoodStore) forget(name string) { delete(h.origins, name) }

// set builds the whole set from what is held, and settles who owns an object
// that several origins hold.
func (h *lastGoodStore) set(extra ...objects.Problem) objects.Set {
	s := objects.Set{Source: h.source, Problems: slices.Clone(extra)}
	names := slices.Sorted(maps.Keys(h.origins))
	owner := map[id]string{}
	for _, name := range names {
		for i := range h.origins[name].items {
			if _, taken := owner[i]; !taken {
				owner[i] = name
			}
			if h.owner[i] == name {
				owner[i] = name
			}
		}
	}
	h.owner = owner
	for _, name := range names {
		o := h.origins[name]
		s.Problems = append(s.Problems, o.problems...)
		if o.unknown {
			s.Unknown = append(s.Unknown, name)
		}
		for _, it := range o.items {
			if h.controlled(it) {
				s.Problems = append(s.Problems, objects.Problem{
					Origin: name, Line: it.line, Reason: apis.ReasonSkipped, Message: fmt.Sprintf("%s: %s: %s", name, it.id, skippedControlled),
				})
				continue
			}
			if owner[it.id] == name || it.kind == apis.KindNamespace {
				addItem(&s, it)
				continue
			}
			s.Problems = append(s.Problems, h.duplicate(name, it)...)
		}
	}
	sortSet(&s)
	h.limit(&s)
	_, conflicts := objects.NamespaceLabels(s.Objects)
	all := objects.Append(objects.Append(slices.Clip(s.Objects), s.Pods...), s.Workloads...)
	s.Problems = slices.Concat(s.Problems, conflicts, Review(all, h.podAPIAccess))
	slices.SortFunc(s.Problems, compareProblems)
	s.Problems = slices.Compact(s.Problems)
	return s
}

// duplicate returns the problem of an item whose name another origin holds.
func (h *lastGoodStore) duplicate(origin string, it item) []objects.Problem {
	owner := h.owner[it.id]
	if other, isPassive := it.value.(*apis.Passive); isPassive {
		used, _ := h.origins[owner].items[it.id].value.(*apis.Passive)
		return PassiveConflict(used, other)
	}
	return []objects.Problem{{
		Origin: origin, Line: it.line, Object: it.key, Kind: it.kind, Field: "metadata.name", Reason: objects.ReasonDuplicate,
		Message: fmt.Sprintf("cannot use %s of %s: %s already holds one of this name", it.id, origin, owner),
	}}
}

func addItem(s *objects.Set, it item) {
	switch o := it.value.(type) {
	case *corev1.Pod:
		s.Pods = append(s.Pods, o)
	case *kruise.SidecarSet:
		s.SidecarSets = append(s.SidecarSets, o)
	case objects.Object:
		if objects.IsData(o) {
			s.Objects = append(s.Objects, o)
		} else {
			s.Workloads = append(s.Workloads, o)
		}
	}
}

func sortSet(s *objects.Set) {
	slices.SortFunc(s.Pods, objects.Compare)
	slices.SortFunc(s.Objects, objects.Compare)
	slices.SortFunc(s.SidecarSets, objects.Compare)
	slices.SortFunc(s.Workloads, func(a, b apps.Object) int {
		return cmp.Compare(apps.KeyOf(a).String(), apps.KeyOf(b).String())
	})
}
