package cache

import (
	"cmp"
	"encoding/json"
	"fmt"
	"maps"
	"slices"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/podsync"
	"nodelet.dev/nodelet/internal/podsync/status"
)

// Pods is an immutable copy of the cached pods.
type Pods struct {
	// Started are the pods that have a worker, and Pending the others. Neither is sorted.
	Started, Pending []*podsync.Report
	descriptions     map[types.UID]pod.StatusOverlay
}

// List returns all pods atomically. Readers pay for the copy, so that a write takes constant time.
func (c *Cache) List() Pods {
	c.mu.Lock()
	defer c.mu.Unlock()
	return Pods{slices.Collect(maps.Values(c.reports)), slices.Collect(maps.Values(c.pending)), maps.Clone(c.descriptions)}
}

// All returns the reports of all pods, by name and then by age.
func (ps Pods) All() []*podsync.Report {
	out := slices.Concat(ps.Started, ps.Pending)
	slices.SortFunc(out, func(x, y *podsync.Report) int {
		return cmp.Or(pod.CompareKeys(pod.KeyOf(x.Pod), pod.KeyOf(y.Pod)),
			x.Pod.CreationTimestamp.Compare(y.Pod.CreationTimestamp.Time), cmp.Compare(x.Pod.UID, y.Pod.UID))
	})
	return out
}

// UpdateCause returns why the update of a pod is pending, or the zero value.
func (ps Pods) UpdateCause(uid types.UID) pod.Cause { return ps.descriptions[uid].UpdateCause }

// PodList returns the pods as API objects, and the result of All, which has the same order. fallback provides the status of recovered
// pods that await their first inspection.
func (ps Pods) PodList(fallback status.Uninspected) (*corev1.PodList, []*podsync.Report) {
	all := ps.All()
	list := &corev1.PodList{APIVersion: "v1", Kind: "PodList", Items: make([]corev1.Pod, len(all))}
	for i, r := range all {
		p := &list.Items[i]
		*p = *r.Pod
		d := ps.descriptions[p.UID]
		if d.Resized != nil {
			p.Spec = pod.WithResources(p, d.Resized).Spec
		}
		p.TypeMeta = metav1.TypeMeta{APIVersion: "v1", Kind: "Pod"}
		switch {
		case uninspected(*r):
			p.Status = fallback.Status(&r.Record)
		case r.Status != nil:
			p.Status = *r.Status
		}
		p.Status.Conditions = slices.Concat(p.Status.Conditions, d.Conditions)
		p.Annotations = withLastWorkingImages(r.Pod, r.Record)
		if stop := r.Deletion; stop != nil && p.DeletionTimestamp == nil {
			// As in Kubernetes, this is the end of the grace period.
			p.DeletionTimestamp = &metav1.Time{Time: stop.Deadline.Wall}
			p.DeletionGracePeriodSeconds = &stop.GraceSeconds
		}
	}
	return list, all
}

// withLastWorkingImages returns the pod's annotations, with the last working image of each container that was updated in place.
func withLastWorkingImages(p *corev1.Pod, rec pod.Record) map[string]string {
	lastWorking := map[string]string{}
	for name, cr := range rec.Containers {
		if cr.Swap == nil || cr.Swap.Good == "" {
			continue
		}
		// A hot-upgrade slot alternates between the sidecar and a placeholder, so its previous image is no rollback target.
		if c, _ := pod.Find(&p.Spec, name); c != nil && !pod.IsHotUpgradeSlot(c) {
			lastWorking[name] = cr.Swap.Good
		}
	}
	if len(lastWorking) == 0 {
		return p.Annotations
	}
	text, err := json.Marshal(lastWorking)
	if err != nil {
		panic(fmt.Sprintf("cannot encode image names: %v", err)) // unreachable for a map of strings
	}
	out := maps.Clone(p.Annotations)
	if out == nil {
		out = map[string]string{}
	}
	out[pod.GoodImagesAnnotation] = string(text)
	return out
}
