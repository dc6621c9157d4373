package objects

import (
	"maps"
	"slices"
	"sync"

	corev1 "k8s.io/api/core/v1"
	discoveryv1 "k8s.io/api/discovery/v1"
	schedulingv1 "k8s.io/api/scheduling/v1"
	apiequality "k8s.io/apimachinery/pkg/api/equality"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"nodelet.dev/nodelet/internal/pod"
)

// Kind is the kind of an object that a pod can refer to.
type Kind string

// The kinds.
const (
	ConfigMap     Kind = "ConfigMap"
	Secret        Kind = "Secret"
	Claim         Kind = "PersistentVolumeClaim"
	PriorityClass Kind = "PriorityClass"
)

// Ref names an object.
type Ref struct {
	Kind Kind
	types.NamespacedName
}

// Holder holds the newest objects of all sources. Its methods are safe for
// concurrent use; what they return is not to be changed.
type Holder struct {
	mu      sync.RWMutex // guards the maps for a few lines at a time
	sources map[string]set
}

// set is what one source holds.
type set struct {
	configMaps byKey[*corev1.ConfigMap]
	secrets    byKey[*corev1.Secret]
	claims     byKey[*corev1.PersistentVolumeClaim]
	classes    byKey[*schedulingv1.PriorityClass]
	services   byKey[*corev1.Service]
	endpoints  byKey[*corev1.Endpoints]
	slices     byKey[*discoveryv1.EndpointSlice]
}

type byKey[T metav1.Object] map[pod.ObjectKey]T

func keyed[T metav1.Object](list []T) byKey[T] {
	out := byKey[T]{}
	for _, o := range list {
		key := pod.ObjectKey{NamespacedName: pod.KeyOf(o), Cluster: o.GetAnnotations()[pod.SourceAnnotation] == pod.ClusterSource}
		out[key] = o
	}
	return out
}

// All are all objects of a source.
type All struct {
	ConfigMaps      []*corev1.ConfigMap
	Secrets         []*corev1.Secret
	Claims          []*corev1.PersistentVolumeClaim
	PriorityClasses []*schedulingv1.PriorityClass
	// Pods do not refer to Services and their endpoints, so Replace does not report their changes.
	Services       []*corev1.Service
	Endpoints      []*corev1.Endpoints
	EndpointSlices []*discoveryv1.EndpointSlice
}

// NewHolder returns a holder without objects.
func NewHolder() *Holder { return &Holder{sources: map[string]set{}} }

// Replace takes over all that a source holds, and returns what is another one
// than before, ordered by kind and name. Of two sources that hold an object of
// one name the first by name counts.
func (h *Holder) Replace(source string, all All) []Ref {
	next := set{
		keyed(all.ConfigMaps), keyed(all.Secrets), keyed(all.Claims), keyed(all.PriorityClasses), keyed(all.Services),
		keyed(all.Endpoints), keyed(all.EndpointSlices),
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	before := h.sources[source]
	h.sources[source] = next
	return slices.Concat(changed(ConfigMap, before.configMaps, next.configMaps), changed(Secret, before.secrets, next.secrets),
		changed(Claim, before.claims, next.claims), changed(PriorityClass, before.classes, next.classes))
}

func changed[T metav1.Object](kind Kind, before, after byKey[T]) []Ref {
	var refs []Ref
	for key, o := range after {
		if old, known := before[key]; !known || !apiequality.Semantic.DeepEqual(old, o) {
			refs = append(refs, Ref{kind, key.NamespacedName})
		}
	}
	for key := range before {
		if _, still := after[key]; !still {
			refs = append(refs, Ref{kind, key.NamespacedName})
		}
	}
	slices.SortFunc(refs, func(a, b Ref) int { return pod.CompareKeys(a.NamespacedName, b.NamespacedName) })
	return refs
}

// ConfigMap returns the newest ConfigMap of a name.
func (h *Holder) ConfigMap(key pod.ObjectKey) (*corev1.ConfigMap, bool) {
	return find(h, func(s set) (*corev1.ConfigMap, bool) { o, ok := s.configMaps[key]; return o, ok })
}

// Secret returns the newest Secret of a name.
func (h *Holder) Secret(key pod.ObjectKey) (*corev1.Secret, bool) {
	return find(h, func(s set) (*corev1.Secret, bool) { o, ok := s.secrets[key]; return o, ok })
}

// Claim returns the newest PersistentVolumeClaim of a name.
func (h *Holder) Claim(key pod.ObjectKey) (*corev1.PersistentVolumeClaim, bool) {
	return find(h, func(s set) (*corev1.PersistentVolumeClaim, bool) { o, ok := s.claims[key]; return o, ok })
}

// PriorityClasses returns the newest PriorityClass of each name, in their order.
func (h *Holder) PriorityClasses() []*schedulingv1.PriorityClass {
	return all(h, func(s set) byKey[*schedulingv1.PriorityClass] { return s.classes })
}

// Services returns the newest Service of each name, ordered by namespace and name. A cluster may have one of the same
// name as the machine.
func (h *Holder) Services() []*corev1.Service {
	return all(h, func(s set) byKey[*corev1.Service] { return s.services })
}

// Endpoints returns the newest Endpoints and EndpointSlices, ordered by namespace and name.
func (h *Holder) Endpoints() ([]*corev1.Endpoints, []*discoveryv1.EndpointSlice) {
	return all(h, func(s set) byKey[*corev1.Endpoints] { return s.endpoints }),
		all(h, func(s set) byKey[*discoveryv1.EndpointSlice] { return s.slices })
}

func all[T metav1.Object](h *Holder, of func(set) byKey[T]) []T {
	h.mu.RLock()
	defer h.mu.RUnlock()
	merged := byKey[T]{}
	for _, name := range slices.Backward(slices.Sorted(maps.Keys(h.sources))) {
		maps.Copy(merged, of(h.sources[name]))
	}
	var out []T
	for _, key := range slices.SortedFunc(maps.Keys(merged), pod.ObjectKey.Compare) {
		out = append(out, merged[key])
	}
	return out
}

func find[T any](h *Holder, in func(set) (*T, bool)) (*T, bool) {
	h.mu.RLock()
	defer h.mu.RUnlock()
	for _, name := range slices.Sorted(maps.Keys(h.sources)) {
		if o, ok := in(h.sources[name]); ok {
			return o, true
		}
	}
	return nil, false
}
