package source

import (
	"slices"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/util/sets"
	podutil "k8s.io/kubernetes/pkg/api/v1/pod"

	"nodelet.dev/nodelet/internal/apis"
	"nodelet.dev/nodelet/internal/apis/kruise"
	"nodelet.dev/nodelet/internal/apis/objects"
)

// The reference check builds pods, which is expensive. This file limits it to the objects and the pending edits that a change may
// concern. Selecting too many only costs time, whereas selecting too few changes the result.

// pendingChanges returns the old and new versions of the objects that the pending edit of an origin adds, changes or removes.
func (s *lastGoodStore) pendingChanges(name string) (changes []item) {
	edit := s.pendingEdits[name]
	if edit == nil {
		return nil
	}
	for i, old := range s.origin(name).items {
		if edit.items[i].value != old.value {
			changes = append(changes, old)
		}
	}
	for i, it := range edit.items {
		if s.origin(name).items[i].value != it.value {
			changes = append(changes, it, item{id: i, value: s.lastGood(i)}) // the old version may be in another origin
		}
	}
	return changes
}

// editsToRetry returns the given pending edits and those that the changes may make valid, directly or through other pending edits.
func (s *lastGoodStore) editsToRetry(changes []item, names ...string) []string {
	retry := sets.New(names...)
	for len(changes) > 0 {
		var next []item
		for name, edit := range s.pendingEdits {
			isConcerned := func(b objects.BrokenReference) bool { return s.mayRepair(changes, edit, b) }
			if !retry.Has(name) && slices.ContainsFunc(edit.blockedBy, isConcerned) {
				retry.Insert(name)
				next = append(next, s.pendingChanges(name)...)
			}
		}
		changes = next
	}
	return sets.List(retry)
}

// mayRepair reports whether some changes may repair a reference that a pending edit breaks.
func (s *lastGoodStore) mayRepair(changes []item, edit *origin, b objects.BrokenReference) bool {
	from, to := id(b.From), id(b.To)
	return slices.ContainsFunc(changes, func(it item) bool {
		switch {
		case it.id == from, it.id == to, affectsAllPods(it):
			return true
		case to.Kind == objects.Claim:
			return it.Kind == objects.Claim || it.Kind == apis.KindPersistentVolume
		case from.Kind == apis.KindNetworkPolicy:
			return kindFamily(it.Kind) == apis.KindPod
		case from.Kind == apis.KindIngress:
			return it.Kind == apis.KindService
		case from.Kind == apis.KindService:
			return it.Kind == apis.KindConfigMap || maySelect(edit.items[from].value, it) || maySelect(s.lastGood(from), it)
		}
		return false
	})
}

// scopeOf returns the objects in force that the check of some changes needs. edited are all objects of the edits.
func (s *lastGoodStore) scopeOf(edited sets.Set[id], changes []item) []item {
	ids, needsAll := edited.Clone(), slices.ContainsFunc(changes, affectsAllPods)
	add := func(topic id, keep func(item) bool) {
		for i := range s.byTopic[topic] {
			if it := s.origins[i.origin].items[i.id]; keep(it) {
				ids.Insert(i.id)
				needsAll = needsAll || topic.Kind == apis.KindSecret && affectsAllPods(it) // any pod may get that Secret with a sidecar
			}
		}
	}
	all := func(item) bool { return true }
	addSelected := func(service item) {
		add(id{Kind: apis.KindPod}, func(it item) bool { return maySelect(service.value, it) })
	}
	if sidecarSets := (id{Kind: apis.KindSidecarSet}); len(s.byTopic[sidecarSets]) > 0 {
		add(sidecarSets, all)
		add(id{Kind: apis.KindNamespace}, all) // a SidecarSet may select them by label
	}
	for _, change := range changes {
		switch kindFamily(change.Kind) {
		case apis.KindSecret:
			add(secretTopic(change.Name), all)
		case apis.KindNetworkPolicy:
			add(id{Kind: apis.KindPod}, all)
			add(id{Kind: apis.KindNamespace}, all)
		case apis.KindIngress:
			add(id{Kind: apis.KindService}, all)
		case apis.KindService:
			add(id{Kind: apis.KindIngress}, all)
			addSelected(change)
		case apis.KindPod:
			add(id{Kind: apis.KindService}, func(service item) bool {
				selects := maySelect(service.value, change)
				if selects {
					addSelected(service)
				}
				return selects
			})
		}
	}
	if needsAll {
		ids = sets.KeySet(s.definedIn)
	}
	return s.usedItems(ids)
}

func (s *lastGoodStore) idsOfTopic(topic id) sets.Set[id] {
	ids := sets.New[id]()
	for d := range s.byTopic[topic] {
		ids.Insert(d.id)
	}
	return ids
}

// usedItems returns the definitions in force of some objects.
func (s *lastGoodStore) usedItems(ids sets.Set[id]) (scope []item) {
	for i := range ids {
		if len(s.definedIn[i]) > 0 {
			scope = append(scope, s.origins[s.usedOrigin(i)].items[i])
		}
	}
	return scope
}

func affectsAllPods(it item) bool {
	return it.Kind == apis.KindSidecarSet || it.Kind == apis.KindNamespace
}

// maySelect reports whether an object is a Service that may select the pods of an item. A label that the item lacks may be generated.
func maySelect(o runtime.Object, it item) bool {
	service, isService := o.(*corev1.Service)
	if !isService || len(service.Spec.Selector) == 0 || service.Namespace != it.Namespace {
		return false
	}
	var labels map[string]string
	if p, isPod := it.value.(*corev1.Pod); isPod {
		labels = p.Labels
	} else if template := apis.TemplateOf(it.value); template != nil {
		labels = template.Labels
	} else {
		return false
	}
	for key, want := range service.Spec.Selector {
		if value, has := labels[key]; has && value != want {
			return false
		}
	}
	return true
}

// definition is an object of one origin.
type definition struct {
	origin string
	id     id
}

// indexTopics replaces the objects of an origin in byTopic.
func (s *lastGoodStore) indexTopics(name string, before, next *origin) {
	for i, it := range before.items {
		for _, topic := range topicsOf(it) {
			if s.byTopic[topic].Delete(definition{name, i}).Len() == 0 {
				delete(s.byTopic, topic)
			}
		}
	}
	for i, it := range next.items {
		for _, topic := range topicsOf(it) {
			if s.byTopic[topic] == nil {
				s.byTopic[topic] = sets.New[definition]()
			}
			s.byTopic[topic].Insert(definition{name, i})
		}
	}
}

// topicsOf returns the keys of an object in byTopic: its family of kinds, and the Secrets that its pods or sidecars name.
func topicsOf(it item) []id {
	topics := []id{{Kind: kindFamily(it.Kind)}}
	p, _ := it.value.(*corev1.Pod)
	if set, isSet := it.value.(*kruise.SidecarSet); isSet {
		p = apis.SidecarSetAsPod(set)
	} else if template := apis.TemplateOf(it.value); template != nil {
		p = &corev1.Pod{Spec: template.Spec}
	}
	if p != nil {
		podutil.VisitPodSecretNames(p, func(name string) bool { topics = append(topics, secretTopic(name)); return true })
	}
	return topics
}

// secretTopic has no namespace, because a SidecarSet names a Secret in the namespace of each pod.
func secretTopic(name string) id {
	return id{Kind: apis.KindSecret, Name: name}
}
