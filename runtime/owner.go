package runtime

import (
	"cmp"
	"maps"
	"slices"
	"sync"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"

	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/runtime/convert"
)

// SetDefaultOwner supplies the owner, unless Options.Owner or an earlier call has. It returns the owner in effect.
// podworkers.Open calls it.
func (c *Client) SetDefaultOwner(name string) string {
	c.owner.mu.Lock()
	defer c.owner.mu.Unlock()
	c.owner.name = cmp.Or(c.owner.name, name)
	return c.owner.name
}

// Adopt makes the client report a pod that its program created without an owner, until release is called. It never
// takes a pod from another owner. Package podworkers calls it for each pod that has a worker.
func (c *Client) Adopt(p *corev1.Pod) (release func()) {
	c.owner.mu.Lock()
	defer c.owner.mu.Unlock()
	uid := p.UID
	c.owner.adopted[uid] = pod.Source(p)
	return func() {
		c.owner.mu.Lock()
		defer c.owner.mu.Unlock()
		delete(c.owner.adopted, uid)
	}
}

// ownerFilter decides which sandboxes and containers are the client's.
//
// The agent shares its label value with the clients that have no owner, and a label cannot be changed. Only the agent
// records a source on every pod, which tells the two apart.
type ownerFilter struct {
	mu      sync.RWMutex // guards the fields below
	name    string
	adopted map[types.UID]string // the source of each pod, usually empty
}

// labelled is a sandbox or a container, as CRI reports it.
type labelled interface {
	GetLabels() map[string]string
	GetAnnotations() map[string]string
}

// label returns the value of convert.LabelOwned for new sandboxes and containers.
func (o *ownerFilter) label() string {
	o.mu.RLock()
	defer o.mu.RUnlock()
	return cmp.Or(o.name, pod.AgentOwner)
}

// owns returns the pod of an item, and whether the item is the client's.
func (o *ownerFilter) owns(item labelled) (types.UID, bool) {
	o.mu.RLock()
	defer o.mu.RUnlock()
	uid, shared := convert.Owned(item.GetLabels())
	source := item.GetAnnotations()[convert.AnnotationSource]
	switch {
	case !shared:
		return uid, uid != "" && o.name != "" && item.GetLabels()[convert.LabelOwned] == o.name
	case o.name == "":
		return uid, true
	case o.name == pod.AgentOwner:
		return uid, source != ""
	}
	adoptedSource, adopted := o.adopted[uid]
	return uid, adopted && source == adoptedSource
}

// ownsLeaked is owns for containerd's own record of a container, which has no annotations.
func (o *ownerFilter) ownsLeaked(labels map[string]string) bool {
	own := o.label()
	o.mu.RLock()
	defer o.mu.RUnlock()
	uid, shared := convert.Owned(labels)
	_, adopted := o.adopted[uid]
	return labels[convert.LabelOwned] == own || shared && adopted
}

// selector narrows a CRI list call to one pod or, for an empty UID, to all. A selector has one value per label, so the
// caller must filter the result with owns.
func (o *ownerFilter) selector(uid types.UID) map[string]string {
	selector := map[string]string{}
	if uid != "" {
		selector[convert.LabelPodUID] = string(uid)
	}
	if o.label() == pod.AgentOwner {
		maps.Copy(selector, convert.OwnedSelector())
	}
	return selector
}

// itemsOf returns those items of a pod that are the client's.
func itemsOf[T labelled](o *ownerFilter, uid types.UID, items []T) []T {
	return slices.DeleteFunc(items, func(item T) bool {
		of, own := o.owns(item)
		return !own || of != uid
	})
}
