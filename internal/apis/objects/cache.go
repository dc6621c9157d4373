package objects

import (
	"maps"
	"slices"
	"sync" //nolint:depguard // Holder is shared state; the decision cores do not use it

	corev1 "k8s.io/api/core/v1"
	discoveryv1 "k8s.io/api/discovery/v1"
	schedulingv1 "k8s.io/api/scheduling/v1"
	apiequality "k8s.io/apimachinery/pkg/api/equality"
	"k8s.io/apimachinery/pkg/types"

	"nodelet.dev/nodelet/internal/apis"
	"nodelet.dev/nodelet/internal/apis/apps"
	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/pod/values"
)

// The kinds that a pod can refer to.
const (
	ConfigMap     = "ConfigMap"
	Secret        = "Secret"
	Claim         = "PersistentVolumeClaim"
	PriorityClass = "PriorityClass"
)

// Ref names an object of any kind.
type Ref = apps.Key

// RefOf returns the name of an object.
func RefOf(o Object) Ref { return Ref{Kind: apis.KindOf(o), NamespacedName: pod.KeyOf(o)} }

// ReferencesOf returns the ConfigMaps, Secrets and claims that a pod names, in no particular order.
func ReferencesOf(p *corev1.Pod) (refs []Ref) {
	configMaps, secrets, claims := apis.References(p)
	for kind, names := range map[string]map[string]bool{ConfigMap: configMaps, Secret: secrets, Claim: claims} {
		for name := range names {
			refs = append(refs, Ref{Kind: kind, Namespace: p.Namespace, Name: name})
		}
	}
	return refs
}

// ReferencesOfObject is [ReferencesOf] for a Pod or for the template of a workload. It returns nil for any other object.
func ReferencesOfObject(o Object) []Ref {
	if template := apis.TemplateOf(o); template != nil {
		return ReferencesOf(&corev1.Pod{Namespace: o.GetNamespace(), Spec: template.Spec})
	}
	if p, isPod := o.(*corev1.Pod); isPod {
		return ReferencesOf(p)
	}
	return nil
}

// Cache indexes the current objects of all sources by kind and key. If two sources have the same object, the first
// source by name wins. It is safe for concurrent use. Callers must not modify the objects.
type Cache struct {
	mu      sync.RWMutex
	sources map[string]map[string]byKey
	// versions has earlier versions of local ConfigMaps. Only the method ConfigMap finds them.
	versions map[pod.ObjectKey]*corev1.ConfigMap
	// removedSecrets is the same for the method Secret.
	removedSecrets   map[pod.ObjectKey]*corev1.Secret
	onAccountsChange func()
}

type byKey map[pod.ObjectKey]Object

// NewCache returns an empty Cache.
func NewCache() *Cache {
	return &Cache{sources: map[string]map[string]byKey{}, versions: map[pod.ObjectKey]*corev1.ConfigMap{}}
}

// Replace replaces all objects of a source, and returns the changes as Update does.
func (c *Cache) Replace(source string, all ...Object) (changes []Ref) {
	defer func() { c.notify(changes) }()
	c.mu.Lock()
	defer c.mu.Unlock()
	before := c.sources[source]
	c.sources[source] = byKind(all)
	return changesOf(before, c.sources[source])
}

// Update removes and then adds objects of a source. It returns the changes that can affect a pod, ordered by kind and name.
func (c *Cache) Update(source string, removed, added []Object) (changes []Ref) {
	before, after := byKind(removed), byKind(added)
	defer func() { c.notify(changes) }()
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.sources[source] == nil {
		c.sources[source] = map[string]byKey{}
	}
	current := c.sources[source]
	for kind, list := range before {
		for key := range list {
			list[key] = current[kind][key] // compare with the cached copy, which is defaulted
			delete(current[kind], key)
		}
	}
	for kind, list := range after {
		if current[kind] == nil {
			current[kind] = byKey{}
		}
		maps.Copy(current[kind], list)
	}
	return changesOf(before, after)
}

// OnAccountsChange sets a function that is called after each change to the ServiceAccounts. It must not block.
func (c *Cache) OnAccountsChange(handler func()) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.onAccountsChange = handler
}

func (c *Cache) notify(changes []Ref) {
	c.mu.RLock()
	handler := c.onAccountsChange
	c.mu.RUnlock()
	if handler != nil && slices.ContainsFunc(changes, func(r Ref) bool { return r.Kind == apis.KindServiceAccount }) {
		handler()
	}
}

func byKind(list []Object) map[string]byKey {
	out := map[string]byKey{}
	for _, o := range list {
		kind := apis.KindOf(o)
		if out[kind] == nil {
			out[kind] = byKey{}
		}
		out[kind][pod.ObjectKey{NamespacedName: pod.KeyOf(o), Cluster: o.GetAnnotations()[pod.SourceAnnotation] == pod.ClusterSource}] = o
	}
	return out
}

func changesOf(before, after map[string]byKey) (changes []Ref) {
	for _, kind := range []string{ConfigMap, Secret, Claim, PriorityClass, apis.KindServiceAccount} {
		changes = append(changes, changed(kind, before[kind], after[kind])...)
	}
	return changes
}

func changed(kind string, before, after byKey) []Ref {
	var refs []Ref
	for key, o := range after {
		if old, known := before[key]; !known || old != o && !apiequality.Semantic.DeepEqual(old, o) {
			refs = append(refs, Ref{Kind: kind, NamespacedName: key.NamespacedName})
		}
	}
	for key := range before {
		if _, still := after[key]; !still {
			refs = append(refs, Ref{Kind: kind, NamespacedName: key.NamespacedName})
		}
	}
	slices.SortFunc(refs, func(a, b Ref) int { return pod.CompareKeys(a.NamespacedName, b.NamespacedName) })
	return refs
}

// Get returns one object, or nil.
func (c *Cache) Get(kind string, key pod.ObjectKey) Object {
	c.mu.RLock()
	defer c.mu.RUnlock()
	for _, name := range slices.Sorted(maps.Keys(c.sources)) {
		if o, ok := c.sources[name][kind][key]; ok {
			return o
		}
	}
	return nil
}

// List returns the objects of a kind, ordered by namespace and name. A cluster object and a local one may share a name.
func (c *Cache) List(kind string) []Object { return c.list(kind, true) }

func (c *Cache) list(kind string, withCluster bool) []Object {
	c.mu.RLock()
	defer c.mu.RUnlock()
	merged := byKey{}
	for _, name := range slices.Backward(slices.Sorted(maps.Keys(c.sources))) {
		for key, o := range c.sources[name][kind] {
			if withCluster || !key.Cluster {
				merged[key] = o
			}
		}
	}
	var out []Object
	for _, key := range slices.SortedFunc(maps.Keys(merged), pod.ObjectKey.Compare) {
		out = append(out, merged[key])
	}
	return out
}

// ConfigMap returns a ConfigMap, or an earlier version of one, by key.
func (c *Cache) ConfigMap(key pod.ObjectKey) (*corev1.ConfigMap, bool) {
	if o, ok := c.Get(ConfigMap, key).(*corev1.ConfigMap); ok {
		return o, true
	}
	c.mu.RLock()
	defer c.mu.RUnlock()
	o, ok := c.versions[key]
	return o, ok
}

// PutVersion adds an earlier version of a local ConfigMap, which has a [pod.VersionedName].
func (c *Cache) PutVersion(version *corev1.ConfigMap) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.versions[pod.ObjectKey{NamespacedName: pod.KeyOf(version)}] = version
}

// DropVersion reverses PutVersion.
func (c *Cache) DropVersion(key types.NamespacedName) {
	c.mu.Lock()
	defer c.mu.Unlock()
	delete(c.versions, pod.ObjectKey{NamespacedName: key})
}

// Secret returns a Secret, or the last version of a removed one, by key.
func (c *Cache) Secret(key pod.ObjectKey) (*corev1.Secret, bool) {
	if o, ok := c.Get(Secret, key).(*corev1.Secret); ok {
		return o, true
	}
	c.mu.RLock()
	defer c.mu.RUnlock()
	o, ok := c.removedSecrets[key]
	return o, ok
}

// SetRemovedSecrets replaces the local Secrets that only stored revisions can use.
func (c *Cache) SetRemovedSecrets(secrets []*corev1.Secret) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.removedSecrets = map[pod.ObjectKey]*corev1.Secret{}
	for _, secret := range secrets {
		key := pod.ObjectKey{NamespacedName: pod.KeyOf(secret)}
		key.Name = pod.VersionedName(key.Name, values.RemovedVersion)
		c.removedSecrets[key] = secret
	}
}

// Claim returns a PersistentVolumeClaim by key.
func (c *Cache) Claim(key pod.ObjectKey) (*corev1.PersistentVolumeClaim, bool) {
	o, ok := c.Get(Claim, key).(*corev1.PersistentVolumeClaim)
	return o, ok
}

// PriorityClasses lists the PriorityClasses.
func (c *Cache) PriorityClasses() []*schedulingv1.PriorityClass {
	return OfType[*schedulingv1.PriorityClass](c.List(PriorityClass))
}

// Services lists the Services.
func (c *Cache) Services() []*corev1.Service {
	return OfType[*corev1.Service](c.List(apis.KindService))
}

// LocalServices lists the Services that do not come from a cluster.
func (c *Cache) LocalServices() []*corev1.Service {
	return OfType[*corev1.Service](c.list(apis.KindService, false))
}

// Endpoints lists the Endpoints and the EndpointSlices.
func (c *Cache) Endpoints() ([]*corev1.Endpoints, []*discoveryv1.EndpointSlice) {
	return OfType[*corev1.Endpoints](c.List(apis.KindEndpoints)), OfType[*discoveryv1.EndpointSlice](c.List(apis.KindEndpointSlice))
}

// StoredOnlyObjects lists the objects that nodelet stores but does not reconcile, such as Roles and Ingresses.
func (c *Cache) StoredOnlyObjects() (out []Object) {
	kinds := map[string]bool{}
	c.mu.RLock()
	for _, source := range c.sources {
		for kind := range source {
			kinds[kind] = true
		}
	}
	c.mu.RUnlock()
	for _, kind := range apis.Kinds() {
		delete(kinds, kind)
	}
	for _, kind := range slices.Sorted(maps.Keys(kinds)) {
		out = append(out, c.List(kind)...)
	}
	return out
}

// ServiceAccount returns a local ServiceAccount without its metadata, or nil.
func (c *Cache) ServiceAccount(key types.NamespacedName) (account *corev1.ServiceAccount) {
	if p, ok := c.Get(apis.KindServiceAccount, pod.ObjectKey{NamespacedName: key}).(*apis.StoredOnlyObject); ok {
		account, _ = p.Typed.(*corev1.ServiceAccount)
	}
	return account
}
