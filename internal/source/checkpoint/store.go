package checkpoint

import (
	"encoding/json"
	"errors"
	"maps"
	"slices"

	corev1 "k8s.io/api/core/v1"
	schedulingv1 "k8s.io/api/scheduling/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/klog/v2"

	"nodelet.dev/nodelet/internal/apis"
	"nodelet.dev/nodelet/internal/apis/apps"
	"nodelet.dev/nodelet/internal/apis/kruise"
	"nodelet.dev/nodelet/internal/apis/objects"
	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/store"
)

// storedSource is the name under which the objects of the last agent are held until
// the sources deliver: a pod that restarts meanwhile needs them. It sorts behind all
// names of sources, so what they say counts.
const storedSource = "~stored"

// Store belongs to one goroutine.
type Store struct {
	// WithholdSecrets keeps the cluster's Secrets off the disk.
	WithholdSecrets bool

	disk *store.Store
	held *objects.Holder
	// retained are the claims that StatefulSets made for their pods, with defaults. They stay when these are
	// gone, and whoever made them.
	retained map[types.NamespacedName]objects.Object
	// standalone holds the newest set of each source except the cluster, which binds its own claims.
	standalone map[string]objects.Set
	retired    map[objects.Ref]retired
	// Sources never modify a delivered object, so these find the unchanged ones by their pointers.
	delivered map[string][]objects.Object // by source
	saved     map[bool]savedSet           // by whether the source is the cluster
}

// retainedSource is the name under which such claims are held and stored.
const retainedSource = "StatefulSet"

// Open returns a Store that has taken up the objects of the last agent. They are in held from
// then on.
func Open(disk *store.Store, held *objects.Holder) *Store {
	s := &Store{
		disk: disk, held: held, retained: map[types.NamespacedName]objects.Object{}, standalone: map[string]objects.Set{},
		delivered: map[string][]objects.Object{}, saved: map[bool]savedSet{},
	}
	stored := load[objects.Object](disk, passiveKind)
	for _, kind := range apis.Kinds() {
		if objects.IsData(apis.New(kind)) {
			stored = append(stored, defaulted(load[objects.Object](disk, kind))...)
		}
	}
	for _, c := range objects.Of[*corev1.PersistentVolumeClaim](stored) {
		if c.Annotations[pod.SourceAnnotation] == retainedSource {
			s.retained[pod.KeyOf(c)] = c
		}
	}
	held.Replace(retainedSource, slices.Collect(maps.Values(s.retained))...)
	held.Replace(storedSource, stored...)
	s.loadRetired()
	return s
}

// Whitelist returns the ConfigMap that says which annotations SidecarSets may set, nil when there is
// none.
func (s *Store) Whitelist() *corev1.ConfigMap {
	key := types.NamespacedName{Namespace: kruise.ConfigNamespace, Name: kruise.ConfigName}
	out, _ := s.held.ConfigMap(pod.ObjectKey{NamespacedName: key})
	return out
}

// PriorityClasses returns those of all sources.
func (s *Store) PriorityClasses() []*schedulingv1.PriorityClass { return s.held.PriorityClasses() }

// NamespaceLabels returns the labels of the Namespace manifests. The stored ones apply until their source delivers.
func (s *Store) NamespaceLabels() map[string]map[string]string {
	current := slices.DeleteFunc(s.held.List(apis.KindNamespace), func(o objects.Object) bool {
		_, delivered := s.standalone[o.GetAnnotations()[pod.SourceAnnotation]]
		return delivered
	})
	for _, set := range s.standalone {
		current = objects.Append(current, objects.Of[*corev1.Namespace](set.Objects)...)
	}
	labels, _ := objects.NamespaceLabels(current) // the sources report conflicts
	return labels
}

// Services returns the Services that this node proxies, with their defaults. A cluster has its own proxy.
func (s *Store) Services() []*corev1.Service { return s.held.LocalServices() }

// SidecarSets returns those that the last agent stored.
func SidecarSets(disk *store.Store) []*kruise.SidecarSet {
	return load[*kruise.SidecarSet](disk, kruise.Kind)
}

// defaulted returns objects as the API server would hold them.
func defaulted[T runtime.Object](list []T) []T {
	out := make([]T, 0, len(list))
	for _, o := range list {
		if full, ok := apis.DefaultObject(o).(T); ok {
			out = append(out, full)
		}
	}
	return out
}

// kindOf returns the kind under which the objects of a source are stored: a cluster may have one of the same name as the
// machine.
func kindOf(kind, from string) string {
	if from == pod.ClusterSource {
		return "cluster/" + kind
	}
	return kind
}

// load returns the objects of a kind that are stored, or those for which all of wanted are true. Those that cannot be
// read are left out.
func load[T objects.Object](disk *store.Store, kind string, wanted ...func(store.Object) bool) []T {
	stored, err := disk.Objects(kind)
	ofCluster, clusterErr := disk.Objects(kindOf(kind, pod.ClusterSource))
	if err := errors.Join(err, clusterErr); err != nil {
		klog.ErrorS(err, "Cannot take up objects", "kind", kind)
	}
	var list []T
	for _, s := range append(stored, ofCluster...) {
		if slices.ContainsFunc(wanted, func(is func(store.Object) bool) bool { return !is(s) }) {
			continue
		}
		var o runtime.Object = &apis.Passive{}
		if kind != passiveKind {
			o = apis.New(kind)
		}
		if err := json.Unmarshal(s.Raw, o); err != nil {
			klog.ErrorS(err, "Cannot take up an object", "kind", kind, "object", s.Key)
			continue
		}
		if typed, ok := o.(T); ok {
			list = append(list, typed)
		}
	}
	return list
}

// LastGood returns what the last agent took from its sources, by source and origin:
// without it a file that is broken now would take all that it held out of force.
func (s *Store) LastGood(instances []pod.Instance) map[string]map[string][]objects.Object {
	good := map[string]map[string][]objects.Object{}
	add := func(o objects.Object) {
		marks := o.GetAnnotations()
		name, origin := marks[pod.SourceAnnotation], marks[pod.OriginAnnotation]
		if good[name] == nil {
			good[name] = map[string][]objects.Object{}
		}
		good[name][origin] = append(good[name][origin], o)
	}
	for _, in := range instances {
		if _, made := apps.OwnerOf(in.User); !made && (in.Record.Stop == nil || !in.Record.Stop.Delete) {
			add(in.User)
		}
	}
	for _, kind := range storedKinds() {
		if kind == apis.KindSidecarSet {
			continue
		}
		for _, o := range load[objects.Object](s.disk, kind) {
			add(o)
		}
	}
	for _, o := range defaulted(slices.DeleteFunc(load[*kruise.SidecarSet](s.disk, apis.KindSidecarSet), unusable)) {
		add(o)
	}
	return good
}

// storedKinds are all but pods, which are stored with their records.
func storedKinds() []string {
	return append(slices.DeleteFunc(apis.Kinds(), func(kind string) bool { return kind == apis.KindPod }), passiveKind)
}

// passiveKind is the stored kind of all passive objects. Earlier releases do not read it.
const passiveKind = "Passive"

// storedKey returns the kind and the key under which an object is stored.
func storedKey(o objects.Object) (kind, key string) {
	kind, key = apis.KindOf(o), pod.KeyOf(o).String()
	if _, ok := o.(*apis.Passive); ok {
		return passiveKind, key + "%" + kind // no name has a percent sign
	}
	return kind, key
}

// unusable reports whether a stored SidecarSet is not to be taken up: agents before this
// one stored them as they came, in either version and with whatever is wrong with them.
func unusable(s *kruise.SidecarSet) bool {
	return s.APIVersion != kruise.V1Beta1 || len(apis.ValidateObject(apis.DefaultObject(s))) > 0
}

// Keep stores all objects of a set except pods, and forgets those that its source no longer has. last means that all other
// sources have delivered. It returns the set with changes to immutable objects reverted, and what has changed.
// needed must already reflect the set. It visits all pods, so it is called only if a local object may have to be retired.
//
// While the cluster has pods whose references are unresolved, its set may lack their objects, so the stored ones are kept.
func (s *Store) Keep(set objects.Set, last bool, needed func() objects.Needed) (kept objects.Set, c Changes) {
	set = s.keepImmutable(set)
	if set.Source == pod.ClusterSource && len(set.Unknown) > 0 {
		set.Objects = s.withStored(set.Source, set.Objects)
	}
	previous, known := s.delivered[set.Source]
	removed, added := objects.Diff(previous, set.Objects)
	s.delivered[set.Source], c.Services = set.Objects, !known
	if set.Source != pod.ClusterSource {
		before := s.standalone[set.Source]
		s.standalone[set.Source], c.Storage = set, !known
		c.classify(&before, &set)
		if !known || len(s.retired) > 0 || dropsAny(removed, added) {
			declared := byRef(set.Objects)
			c.Objects = s.retire(set.Source, declared, needed())
			defer s.dropRetired(func(ref objects.Ref) bool { return declared[ref] != nil }) // last, so that pods never miss the object
		}
	}
	if c.Storage {
		c.Objects = append(c.Objects, s.retain(set.Workloads)...)
	}
	c.Objects = append(c.Objects, s.held.Update(set.Source, removed, defaulted(added))...)
	if last {
		s.held.Replace(storedSource)
	}
	c.Objects = append(c.Objects, s.accountsUsing(c.Objects)...)
	s.save(set)
	return set, c
}

// encode adds the stored form of objects to a map by kind and key.
func encode[T objects.Object](into map[string]map[string][]byte, list []T) {
	for _, o := range list {
		kind, key := storedKey(o)
		raw, err := json.Marshal(o)
		if err != nil {
			klog.ErrorS(err, "Cannot encode an object", "kind", kind, "object", key)
			continue
		}
		into[kind][key] = raw
	}
}

// withStored adds the stored ConfigMaps, Secrets and claims of a source that it did not deliver.
func (s *Store) withStored(from string, delivered []objects.Object) []objects.Object {
	has, all := byRef(delivered), slices.Clone(delivered)
	for _, kind := range []objects.Kind{objects.ConfigMap, objects.Secret, objects.Claim} {
		all = append(all, load[objects.Object](s.disk, string(kind), func(o store.Object) bool {
			return o.Origin == from && has[objects.Ref{Kind: kind, NamespacedName: o.Key}] == nil
		})...)
	}
	return all
}

// retain makes the claims that StatefulSets have for their pods, and returns those that are new.
func (s *Store) retain(workloads []apps.Object) []objects.Ref {
	before := len(s.retained)
	for _, c := range templateClaims(workloads) {
		if key := pod.KeyOf(c); s.retained[key] == nil {
			s.retained[key] = c
		}
	}
	if len(s.retained) == before {
		return nil
	}
	clear(s.saved) // a declared claim may have one of these keys
	const kind = apis.KindPersistentVolumeClaim
	all, stored := slices.Collect(maps.Values(s.retained)), map[string]map[string][]byte{kind: {}}
	encode(stored, all)
	if err := s.disk.Soon().KeepObjects(kind, retainedSource, stored[kind]); err != nil {
		klog.ErrorS(err, "Cannot store the claims of StatefulSets")
	}
	return s.held.Replace(retainedSource, all...)
}
