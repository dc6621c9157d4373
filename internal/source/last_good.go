package source

import (
	"maps"
	"slices"
	"strings"
	"time"

	corev1 "k8s.io/api/core/v1"
	apiequality "k8s.io/apimachinery/pkg/api/equality"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/util/sets"

	"nodelet.dev/nodelet/internal/apis"
	"nodelet.dev/nodelet/internal/apis/objects"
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
	// departed are the objects that have left each origin since the last set.
	departed map[string][]item
	vanished []vanishedFile // oldest first
	// now is when the origins were last read.
	now time.Time
	// pendingEdits are the origins' valid contents that checkReferences has not accepted yet.
	pendingEdits    map[string]*origin
	checkReferences ReferenceCheck
	// byTopic finds the objects that an edit may concern; see topicsOf.
	byTopic map[id]sets.Set[definition]
	// dataBytes is the size of the ConfigMaps and Secrets of all origins, and dataBytesMax its limit.
	dataBytes, dataBytesMax int
	// joinsCluster is [Checks.JoinsCluster], and survivors [Checks.Survivors].
	joinsCluster bool
	survivors    func() []*corev1.Secret

	setBuilder
}

// Checks has what a source needs to judge a manifest, besides the manifests.
type Checks struct {
	// PodAPIAccess is the podAPIAccess setting, which affects the warnings about manifests.
	PodAPIAccess bool
	// JoinsCluster is set on a node of a cluster, which ignores the address that a LoadBalancer asks for.
	JoinsCluster bool
	// CheckReferences, if set, rejects an edit that breaks a reference.
	CheckReferences ReferenceCheck
	// Survivors, if set, returns the Secrets that have survived the deletion of their applications.
	Survivors func() []*corev1.Secret
}

func (s *lastGoodStore) use(c Checks) {
	s.podAPIAccess, s.joinsCluster, s.checkReferences = c.PodAPIAccess, c.JoinsCluster, c.CheckReferences
	if c.Survivors != nil {
		s.survivors = c.Survivors
	}
}

type origin struct {
	items        map[id]item
	upgradeHooks []item
	skipped      []id
	problems     []objects.Problem
	incomplete   bool // it may define more objects than items; see [objects.Set.IncompleteOrigins]
	// invalid is nil unless the latest content has an invalid object.
	invalid *invalidContent
	// rejectedData is nil unless the latest content exceeds dataBytesMax. It then has the sizes that the content needs.
	rejectedData dataSizes
	// blockedBy are the references that a pending edit breaks, alone or together with other edits.
	blockedBy []objects.BrokenReference
}

// inherit adds the objects that an invalid origin lacks. They include upgrade hooks: without its failed hook, a release would proceed.
func (o *origin) inherit(items []item) {
	o.items, o.upgradeHooks = maps.Collect(maps.All(o.items)), slices.Clone(o.upgradeHooks)
	for _, it := range items {
		if _, has := o.items[it.id]; !has && !it.isUpgradeHook() {
			o.items[it.id] = it
		} else if it.isUpgradeHook() && !o.hasUpgradeHook(it) {
			o.upgradeHooks = append(o.upgradeHooks, it)
		}
	}
}

func (o *origin) hasUpgradeHook(hook item) bool {
	return slices.ContainsFunc(o.upgradeHooks, func(it item) bool { return it.id == hook.id })
}

// newLastGoodStore returns a store with the objects that were checkpointed before the agent restarted.
func newLastGoodStore(source string, lastGood map[string][]objects.Object) *lastGoodStore {
	s := &lastGoodStore{
		source: source, origins: map[string]*origin{}, withProblems: map[string]*origin{},
		definedIn: map[id][]string{}, skipped: map[id]int{}, changed: map[id]bool{}, departed: map[string][]item{},
		pendingEdits: map[string]*origin{}, byTopic: map[id]sets.Set[definition]{}, dataBytesMax: dataBytesMax, setBuilder: newSetBuilder(),
		survivors: func() []*corev1.Secret { return nil },
	}
	for name, good := range lastGood {
		o := &origin{items: map[id]item{}}
		for _, value := range good {
			i := id(objects.RefOf(value))
			if i.Kind == apis.KindNamespace {
				i.Namespace = "" // see addNamespace
			}
			if apis.TemplateOf(value) != nil {
				if strings.Contains(i.Namespace+i.Name, "/") {
					continue // an earlier nodelet version stored Jobs whose names escape the log directory
				}
				s.budget.checkpointed[i] = value
			}
			o.items[i] = item{id: i, value: value}
			s.owner[i] = name
		}
		s.put(name, o)
	}
	return s
}

func (s *lastGoodStore) origin(name string) *origin {
	o, ok := s.origins[name]
	if !ok {
		o = &origin{items: map[id]item{}}
		s.origins[name] = o
	}
	return o
}

// lastGood returns the version of an object that is in force, from whichever origin, or nil.
func (s *lastGoodStore) lastGood(i id) runtime.Object {
	if delivered := s.byID[i]; len(delivered) > 0 {
		return delivered[0]
	}
	if o := s.origins[s.owner[i]]; o != nil { // it is restored, and no set has been built yet
		return o.items[i].value
	}
	return nil
}

// isAccepted reports whether the latest content of an origin is in force.
func (s *lastGoodStore) isAccepted(name string) bool {
	o := s.origins[name]
	return o != nil && o.invalid == nil
}

// isDefined reports whether some origin has a version of an object.
func (s *lastGoodStore) isDefined(it item) bool {
	if it.isUpgradeHook() {
		for _, o := range s.withProblems { // such a hook has a note
			if o.hasUpgradeHook(it) {
				return true
			}
		}
	}
	return len(s.definedIn[it.id]) > 0
}

// replace sets the content of an origin, unless an invalid object or a broken reference rejects all of it; see invalid.go
// and broken_references.go.
func (s *lastGoodStore) replace(name string, content parsedManifest) {
	withdrawn := s.pendingChanges(name)
	delete(s.pendingEdits, name)
	s.rejectChanged(&content)
	s.rejectForbiddenUpdates(name, &content)
	s.rejectRegenerated(name, &content)
	o, rejected := s.origin(name), s.rejectExcessData(name, &content)
	next := &origin{problems: content.problems, incomplete: content.incomplete, invalid: s.findInvalid(name, &content), rejectedData: rejected}
	if next.invalid != nil {
		next.items, next.skipped, next.upgradeHooks = o.items, o.skipped, o.upgradeHooks
		next.inherit(s.revived(name, next.invalid))
		next.incomplete = next.incomplete || len(next.items) == 0 // its pods may be running, if the state file was lost
		next.invalid.problems = slices.Concat(content.problems, s.rejectedVolumes(name, content.items))
		s.rejectAll(name, next)
		s.acceptEdits(s.editsToRetry(withdrawn))
		return
	}
	next.items, next.skipped, next.upgradeHooks = map[id]item{}, content.skipped, content.upgradeHooks
	for _, it := range slices.Concat(content.items, content.storedOnly) {
		if old, ok := o.items[it.id]; ok && apiequality.Semantic.DeepEqual(old.value, it.value) {
			it.value = old.value // unchanged objects keep their pointer, for cheap comparison
		}
		next.items[it.id] = it
	}
	s.pendingEdits[name] = next
	s.acceptEdits(s.editsToRetry(append(withdrawn, s.pendingChanges(name)...), name))
}

// dropsObjects reports whether valid content lacks an object that only this origin defines.
func (s *lastGoodStore) dropsObjects(name string, content *parsedManifest) bool {
	named := content.named()
	for i := range s.origin(name).items {
		if !named.Has(i) && len(s.definedIn[i]) == 1 {
			return !content.incomplete
		}
	}
	return false
}

// markUnreadable records that an origin exists but is unreadable.
func (s *lastGoodStore) markUnreadable(name, message string) {
	problems := []objects.Problem{{Origin: name, Reason: objects.ReasonUnreadable, Message: message}}
	if known := s.origin(name).invalid; known == nil || !slices.Equal(known.problems, problems) {
		s.replace(name, parsedManifest{problems: problems, incomplete: true})
	}
}

// forget drops an origin that is gone.
func (s *lastGoodStore) forget(name string) {
	changes := slices.AppendSeq(s.pendingChanges(name), maps.Values(s.origin(name).items))
	s.rememberVanished(name)
	s.put(name, &origin{})
	delete(s.origins, name)
	delete(s.pendingEdits, name)
	s.acceptEdits(s.editsToRetry(changes))
}

// put replaces an origin and updates the indexes.
func (s *lastGoodStore) put(name string, next *origin) {
	before := s.origin(name)
	s.dataBytes += s.dataGrowth(name, next.dataSizes())
	s.indexTopics(name, before, next)
	for i, it := range before.items {
		if _, stays := next.items[i]; stays {
			continue
		}
		if s.definedIn[i] = slices.DeleteFunc(s.definedIn[i], func(other string) bool { return other == name }); len(s.definedIn[i]) == 0 {
			delete(s.definedIn, i)
		}
		s.changed[i], s.anyRemoved = true, true
		s.departed[name] = append(s.departed[name], it)
	}
	if dropped := slices.DeleteFunc(slices.Clone(before.upgradeHooks), next.hasUpgradeHook); len(dropped) > 0 {
		s.departed[name] = append(s.departed[name], dropped...)
	}
	for i := range next.items {
		if at, found := slices.BinarySearch(s.definedIn[i], name); !found {
			s.definedIn[i] = slices.Insert(s.definedIn[i], at, name)
		}
		s.changed[i] = true
	}
	for _, i := range before.skipped {
		if s.skipped[i]--; s.skipped[i] == 0 {
			delete(s.skipped, i)
		}
	}
	for _, i := range next.skipped {
		s.skipped[i]++
	}
	s.origins[name] = next
	delete(s.withProblems, name)
	if len(next.problems) > 0 || next.incomplete {
		s.withProblems[name] = next
	}
}
