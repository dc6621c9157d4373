package runtime

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"sync"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/validate/content"
	"k8s.io/apimachinery/pkg/types"
	runtimeapi "k8s.io/cri-api/pkg/apis/runtime/v1"

	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/runtime/convert"
)

// SetDefaultOwner sets the client's owner, unless Options.Owner or an earlier call has already set an owner. It returns the
// owner in effect, and an error if that owner is invalid. podworkers.Open calls this method.
func (c *Client) SetDefaultOwner(name string) (string, error) {
	c.owner.mu.Lock()
	defer c.owner.mu.Unlock()
	c.owner.name = cmp.Or(c.owner.name, name)
	return c.owner.name, validateOwner(c.owner.name)
}

func validateOwner(name string) error {
	problems := content.IsLabelValue(name)
	if name == pod.SharedOwnerLabel {
		problems = []string{"it is reserved for the nodelet agent"}
	}
	if len(problems) == 0 || name == pod.AgentOwner {
		return nil
	}
	return pod.Errorf(pod.ClassInvalid, "", "cannot use %q as Options.Owner: %s", name, problems[0])
}

// Adopt makes the client report a pod that this program created without an owner, until release is called. A program has such pods if
// it was built with an earlier version of this package, or if Options.Owner was set later. Adopt never takes a pod from another owner.
// Package podworkers calls Adopt for each pod that has a worker, if Config.Runtime has this method.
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

// checkUIDIsFree keeps a program from starting a second copy of a pod that it cannot see. The nodelet agent skips the check,
// because it never reuses a UID.
func (c *Client) checkUIDIsFree(ctx context.Context, p *corev1.Pod) error {
	if c.owner.label() == pod.SharedOwnerLabel {
		return nil
	}
	filter := &runtimeapi.PodSandboxFilter{LabelSelector: c.owner.selector(p.UID)}
	list, err := c.cri.ListPodSandbox(ctx, &runtimeapi.ListPodSandboxRequest{Filter: filter})
	if err != nil {
		return wrapError(err, ReasonCreateSandbox, "create the sandbox of pod %s", pod.KeyOf(p))
	}
	for _, s := range list.GetItems() {
		if _, own := c.owner.owns(s); !own {
			return pod.Errorf(pod.ClassConflict, ReasonCreateSandbox, "cannot create the sandbox of pod %s: sandbox %s has its UID and the label "+
				"%s=%s; use another UID or, if this program created it without an owner, call Client.Adopt",
				pod.KeyOf(p), s.GetId(), convert.LabelOwned, s.GetLabels()[convert.LabelOwned])
		}
	}
	return nil
}

// ownerFilter decides which sandboxes and containers belong to the client.
//
// A label cannot be changed, so the pods that a program created without an owner keep the same label as the nodelet agent's pods.
// An annotation distinguishes them: every pod of the agent has an origin, which is the path or URL of its manifest.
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
	if o.name == "" || o.name == pod.AgentOwner {
		return pod.SharedOwnerLabel
	}
	return o.name
}

// owns returns the pod UID of an item, and whether the item belongs to the client.
func (o *ownerFilter) owns(item labelled) (types.UID, bool) {
	o.mu.RLock()
	defer o.mu.RUnlock()
	uid, shared := convert.Owned(item.GetLabels())
	switch {
	case !shared:
		return uid, uid != "" && o.name != "" && item.GetLabels()[convert.LabelOwned] == o.name
	case o.name == "":
		return uid, true
	case o.name == pod.AgentOwner:
		return uid, item.GetAnnotations()[convert.AnnotationOrigin] != ""
	}
	source, adopted := o.adopted[uid]
	return uid, adopted && source == item.GetAnnotations()[convert.AnnotationSource]
}

// ownsLeaked reports whether a leaked container belongs to the client. It uses only labels, because containerd's record of a
// container has no annotations.
func (o *ownerFilter) ownsLeaked(labels map[string]string) bool {
	own := o.label()
	o.mu.RLock()
	defer o.mu.RUnlock()
	uid, shared := convert.Owned(labels)
	_, adopted := o.adopted[uid]
	return labels[convert.LabelOwned] == own || shared && adopted
}

// selector narrows a CRI list call to one pod or, for an empty UID, to all pods. A selector can match only one value per
// label, so the caller must filter the result with owns.
func (o *ownerFilter) selector(uid types.UID) map[string]string {
	selector := map[string]string{}
	if uid != "" {
		selector[convert.LabelPodUID] = string(uid)
	}
	if o.label() == pod.SharedOwnerLabel {
		maps.Copy(selector, convert.OwnedSelector())
	}
	return selector
}

// itemsOf returns the items that belong to both the pod and the client.
func itemsOf[T labelled](o *ownerFilter, uid types.UID, items []T) []T {
	return slices.DeleteFunc(items, func(item T) bool {
		of, own := o.owns(item)
		return !own || of != uid
	})
}
