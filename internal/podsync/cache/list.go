package cache

import (
	"encoding/json"
	"fmt"
	"maps"
	"slices"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/podsync/status"
)

// PodList returns the pods with their status, as the Kubernetes API shows them. why is for those
// that were not looked at yet.
func (c *Cache) PodList(why status.Unseen) *corev1.PodList {
	list := &corev1.PodList{TypeMeta: metav1.TypeMeta{APIVersion: "v1", Kind: "PodList"}, Items: []corev1.Pod{}}
	for _, r := range c.All() {
		p := *r.Pod
		d := c.description(p.UID)
		if d.Resized != nil {
			p.Spec = pod.WithResources(&p, d.Resized).Spec
		}
		p.TypeMeta = metav1.TypeMeta{APIVersion: "v1", Kind: "Pod"}
		switch {
		case unseen(*r):
			p.Status = why.Status(&r.Record)
		case r.Status != nil:
			p.Status = *r.Status
		}
		p.Status.Conditions = slices.Concat(p.Status.Conditions, d.Conditions)
		p.Annotations = withGoodImages(p.Annotations, r.Record)
		if stop := r.Deletion; stop != nil && p.DeletionTimestamp == nil {
			// As the API shows it: when the grace is used up.
			p.DeletionTimestamp = &metav1.Time{Time: stop.Deadline.Wall}
			p.DeletionGracePeriodSeconds = &stop.GraceSeconds
		}
		list.Items = append(list.Items, p)
	}
	return list
}

func (c *Cache) description(uid types.UID) pod.Description {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.descriptions[uid]
}

func withGoodImages(annotations map[string]string, rec pod.Record) map[string]string {
	good := map[string]string{}
	for name, cr := range rec.Containers {
		if cr.Swap != nil && cr.Swap.Good != "" {
			good[name] = cr.Swap.Good
		}
	}
	if len(good) == 0 {
		return annotations
	}
	text, err := json.Marshal(good)
	if err != nil {
		panic(fmt.Sprintf("cannot encode names of images: %v", err)) // strings can always be
	}
	out := maps.Clone(annotations)
	if out == nil {
		out = map[string]string{}
	}
	out[pod.GoodImagesAnnotation] = string(text)
	return out
}
