package source

import (
	"bytes"
	"cmp"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"
	"time"

	"k8s.io/apimachinery/pkg/util/sets"

	"nodelet.dev/nodelet/internal/apis"
	"nodelet.dev/nodelet/internal/apis/objects"
)

// An edit is accepted whole or not at all (INV-25). An origin is rejected if it adds an invalid object to objects that are in force,
// or if an invalid object may be a new version of an object that is in force. A rejected origin applies none of its content. It keeps
// in force the objects that it may define, even after the file that defined them has gone.
//
// Only a first install is accepted without its invalid objects, which then hold back no later edit; see omissions.go.

const (
	// deliveryWindow is how long after the arrival of a new, invalid file the removal of another counts as part of the same delivery.
	deliveryWindow = time.Second
	// keptNamesMax is how many objects the message of a rejected origin names.
	keptNamesMax = 5
	// reasonImmutable is the reason of the problem that an immutable field was changed.
	reasonImmutable = "Immutable"
)

// invalidContent is what is known about the content of an origin that has an invalid object.
type invalidContent struct {
	arrivedAt time.Time
	// isNew means that the origin had no objects, so it may be another one under a new name.
	isNew bool
	// named are all objects that could be identified, and broken the invalid ones among them.
	named, broken sets.Set[id]
	// renamedKinds are the kinds of the broken objects that are new, and may be known ones under another name.
	renamedKinds sets.Set[string]
	// addsInvalid means that the content has an invalid object or document that the accepted content did not have.
	addsInvalid bool
	// incomplete means that a document could not be identified. guessedNames then has the names in the text.
	incomplete   bool
	guessedNames sets.Set[string]
	// brokenHook means that a migration cannot run. Like one that fails, it must stop the upgrade.
	brokenHook bool
	// problems do not say yet what stays in force.
	problems []objects.Problem
	// rejectsAll means that the whole origin is rejected. Otherwise only its invalid objects are.
	rejectsAll bool
}

// findInvalid returns nil if the next content of an origin has no invalid object.
func (s *lastGoodStore) findInvalid(name string, content *parsedManifest) *invalidContent {
	if len(content.broken) == 0 && !content.incomplete {
		return nil
	}
	c := &invalidContent{
		arrivedAt: s.now, isNew: len(s.origin(name).items) == 0,
		named: content.named(), broken: sets.New(content.broken...), renamedKinds: sets.New[string](),
		incomplete: content.incomplete, guessedNames: content.guessedNames, brokenHook: content.brokenHook, problems: content.problems,
	}
	for i := range c.broken {
		if !s.omissions.has(i) && s.lastGood(i) == nil {
			c.renamedKinds.Insert(kindFamily(i.Kind))
		}
	}
	addsDocument := c.incomplete && !s.omissions.byOrigin[name].Unidentified
	c.addsInvalid = (len(c.renamedKinds) > 0 || addsDocument) && !s.omissions.unknown.Has(name)
	return c
}

// kindFamily treats all kinds that run pods as one, because a release may turn a Deployment into a StatefulSet.
func kindFamily(kind string) string {
	if apis.WorkloadKind(kind) != "" {
		return apis.KindPod
	}
	return kind
}

// mayBe reports whether an invalid object may be a version of i. related means that the content replaces the origin of i.
func (c *invalidContent) mayBe(i id, related bool) bool {
	if c.named.Has(i) {
		return c.broken.Has(i)
	}
	return c.guessedNames.Has(i.Name) || related && (c.incomplete || c.renamedKinds.Has(kindFamily(i.Kind)))
}

// mustRejectAll reports whether an origin adds an invalid object to objects that are in force, or whether an invalid object may be a
// new version of an object that is in force, or is a hook of a workload that is in force.
func (s *lastGoodStore) mustRejectAll(name string, c *invalidContent) bool {
	replaced := sets.New(name) // a renamed or merged file replaces those whose objects it has
	for i := range c.named {
		if !s.isShared(i) {
			replaced.Insert(s.owner[i])
		}
	}
	for i, owner := range s.owner {
		isHeldBack := c.addsInvalid || c.brokenHook && apis.WorkloadKind(i.Kind) != ""
		if c.mayBe(i, replaced.Has(owner)) || isHeldBack && replaced.Has(owner) {
			return true
		}
	}
	return false
}

func (s *lastGoodStore) isShared(i id) bool { return apis.IsShared(i.Kind, s.lastGood(i)) }

// keepDeparted gives the objects that have left their origin, and that no other defines, to an invalid origin that may have
// them now. Those that the same edit has dropped stay too.
func (s *lastGoodStore) keepDeparted() {
	departed := s.departed
	s.departed = map[string][]item{}
	for _, from := range slices.Sorted(maps.Keys(departed)) {
		byHeir, first := map[string][]item{}, ""
		for _, it := range departed[from] {
			if s.isDefined(it) {
				continue
			}
			heir := s.heirOf(it.id, from)
			byHeir[heir] = append(byHeir[heir], it)
			if heir != "" && !s.isShared(it.id) {
				first = min(cmp.Or(first, heir), heir)
			}
		}
		if first != "" {
			byHeir[first] = append(byHeir[first], byHeir[""]...)
		}
		delete(byHeir, "")
		for heir, items := range byHeir {
			next := *s.origins[heir]
			next.inherit(items)
			s.omissions.record(heir, nil) // it was no first install after all
			s.rejectAll(heir, &next)
		}
	}
}

// heirOf returns an invalid origin that may define an object which has left another, or "". One that names it is preferred.
func (s *lastGoodStore) heirOf(i id, from string) (heir string) {
	for _, name := range slices.Sorted(maps.Keys(s.withProblems)) {
		switch c := s.withProblems[name].invalid; {
		case c == nil, name == from:
		case c.named.Has(i):
			return name
		case c.mayBe(i, c.isNew && s.now.Sub(c.arrivedAt) < deliveryWindow):
			heir = cmp.Or(heir, name)
		}
	}
	return heir
}

// confirmRemovals lets the objects go that a command has removed from an origin, whatever an invalid origin may define.
func (s *lastGoodStore) confirmRemovals(name string) {
	delete(s.departed, name)
	s.vanished = slices.DeleteFunc(s.vanished, func(f vanishedFile) bool { return f.name == name })
}

// rejectAll stores an origin whose whole content is rejected, and adds to its errors which objects stay in force.
func (s *lastGoodStore) rejectAll(name string, o *origin) {
	suffix := "; the last good version stays in force"
	var kept []string
	for i := range o.items {
		if !o.invalid.broken.Has(i) {
			kept = append(kept, i.String())
		}
	}
	if slices.Sort(kept); len(kept) > keptNamesMax {
		kept = append(kept[:keptNamesMax], fmt.Sprintf("and %d more", len(kept)-keptNamesMax))
	}
	if len(kept) > 0 {
		suffix += " for the whole manifest, including " + strings.Join(kept, ", ")
	}
	o.invalid.rejectsAll, o.problems = true, slices.Clone(o.invalid.problems)
	for i := range o.problems {
		p := &o.problems[i]
		if p.Reason != objects.ReasonDuplicate && p.Reason != reasonOmittedErrors && !p.IsInformational() {
			p.KeptLastGood = p.Kind != apis.KindPersistentVolume || s.lastGood(id{Kind: p.Kind, NamespacedName: p.Object}) != nil
			p.Message += suffix
		}
	}
	s.put(name, o)
}

// rejectedVolumes returns a problem for each new PersistentVolume of rejected content. Without that problem, the volume's claim
// would bind to an empty local directory instead of staying pending.
func (s *lastGoodStore) rejectedVolumes(name string, items []item) (out []objects.Problem) {
	for _, it := range items {
		if it.Kind == apis.KindPersistentVolume && s.lastGood(it.id) == nil {
			out = append(out, objects.Problem{
				Origin: name, Line: it.line, Object: it.NamespacedName, Kind: it.Kind, Reason: "HeldBack",
				Message: fmt.Sprintf("%s: %s waits until the manifest is corrected", name, it.id),
			})
		}
	}
	return out
}

// rejectForbiddenUpdates marks the objects as broken that change an immutable field of their last good version.
func (s *lastGoodStore) rejectForbiddenUpdates(name string, content *parsedManifest) {
	for _, it := range content.items {
		before := s.lastGood(it.id)
		if before == nil || !apis.HasImmutableFields(before) || it.isInstallHook() { // the release stage ignores the change of such a hook
			continue
		}
		for _, e := range apis.ValidateUpdate(apis.DefaultObject(before), apis.DefaultObject(it.value)) {
			content.broken = append(content.broken, it.id)
			content.report(objects.Problem{
				Origin: name, Line: it.line, Object: it.NamespacedName, Kind: it.Kind, Field: e.Field, Reason: reasonImmutable,
				Message: fmt.Sprintf("%s: cannot accept %s: %s", name, it.id, e.Error()),
			})
		}
	}
}

var nameField = regexp.MustCompile(`(?:^|[\s{,"])name"?:\s*["']?([a-z0-9][a-z0-9.-]*)`)

// guessNames returns the first name in each document of a text that cannot be parsed.
func guessNames(data []byte) sets.Set[string] {
	names := sets.New[string]()
	for document := range bytes.SplitSeq(data, []byte("\n---")) {
		if match := nameField.FindSubmatch(document); match != nil {
			names.Insert(string(match[1]))
		}
	}
	return names
}
