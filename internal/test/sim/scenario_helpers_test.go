package sim

import (
	"slices"
	"time"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"

	"nodelet.dev/nodelet/internal/node/eviction"
	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/podmanager"
)

// stablePeriod is how long an outcome must last. It covers a relist and the manager's periodic check.
const stablePeriod = 45 * time.Second

func defaultKey(name string) types.NamespacedName {
	return types.NamespacedName{Namespace: "default", Name: name}
}

func plainPod(name string) *corev1.Pod {
	p := &corev1.Pod{ObjectMeta: fileMeta(name), Spec: plainTemplate("good-"+name, 1).Spec}
	p.Spec.Volumes = []corev1.Volume{{Name: "scratch", EmptyDir: &corev1.EmptyDirVolumeSource{}}}
	return p
}

// interleave takes random steps while runtime calls fail and events are lost.
func (w *simulation) interleave(count int, steps ...func()) {
	c := w.chaos
	c.on, c.callRate, c.eventRate = true, pick(w, []float64{0, 0, 0.03, 0.1}), pick(w, []float64{0, 0.5, 1})
	for range count {
		pick(w, steps)()
		w.run(w.now + w.between(0, pick(w, []time.Duration{time.Second, 5 * time.Second, 40 * time.Second})))
	}
	c.on = false
}

func (c *chaos) crashKeepingState() { c.crashLosingState(0) }

// converge runs until the node is healthy and mismatch has returned "" for stablePeriod.
func (w *simulation) converge(mismatch func() string) {
	if text := w.awaitStable(recoveryBound, mismatch); text != "" {
		w.violate("INV-22", "long after the last fault, %s", text)
	}
}

// awaitStable is like converge, but returns the mismatch that remains after the bound, or "".
func (w *simulation) awaitStable(bound time.Duration, mismatch func() string) string {
	deadline := w.now + bound
	for since := w.now; w.now-since < stablePeriod; {
		w.run(w.now + time.Second)
		if w.agent == nil || w.node.down || w.disk.full {
			since = w.now
		} else if text := mismatch(); text != "" {
			if since = w.now; since > deadline {
				return text
			}
		}
	}
	return ""
}

// runningLocal returns a running container of a local pod, or nil.
func (w *simulation) runningLocal(podName, name string) *container {
	i := slices.IndexFunc(w.node.containers, func(c *container) bool {
		return c.alive && c.key.Name == podName && c.Name == name && !pod.FromCluster(w.oracle.pod(c.uid).pod)
	})
	if i < 0 {
		return nil
	}
	return w.node.containers[i]
}

// send passes an event to the running agent.
func (w *simulation) send(e podmanager.Event) {
	w.logf("command %T %s", e, encode(e))
	w.agent.handle(e)
}

// persistSuspension persists a stop or eviction, which must precede its event, and reports whether that succeeded.
func (w *simulation) persistSuspension(reason string, key types.NamespacedName, record []byte) bool {
	return w.disk.SaveEntries(reason, map[string][]byte{key.String(): record}, nil) == nil
}

// evictAny evicts a random pod as the eviction manager does, and returns it or nil.
func (w *simulation) evictAny() *corev1.Pod {
	if w.agent == nil || len(w.agent.manager.Evictable()) == 0 {
		return nil
	}
	p := pick(w, w.agent.manager.Evictable())
	why := podmanager.Eviction{UID: p.UID, Signal: diskSignal, At: w.timestamp(), Message: "the disk is low", GraceSeconds: evictionGrace}
	if !w.persistSuspension(podmanager.ReasonEvicted, pod.KeyOf(p), encode(why)) {
		return nil
	}
	w.send(podmanager.Evict{Key: pod.KeyOf(p), Eviction: why})
	return p
}

const (
	diskSignal    eviction.Signal = "nodefs.available"
	evictionGrace int64           = 1 // seconds
)

// resumeNextEvicted resumes an evicted pod as the eviction manager does, and returns its name or "".
func (w *simulation) resumeNextEvicted() string {
	key, _, _, found := w.agent.manager.NextEvictedToResume(w.timestamp(), time.Second)
	if !found || w.disk.SaveEntries(podmanager.ReasonEvicted, nil, []string{key.String()}) != nil {
		return ""
	}
	w.send(podmanager.ResumeEvicted{Key: key})
	return key.Name
}
