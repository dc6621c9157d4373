package introspection

import (
	"maps"

	"nodelet.dev/nodelet/internal/controller"
	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/podmanager"
	"nodelet.dev/nodelet/internal/podsync/cache"
)

// Snapshot is the immutable state of the pods, workloads and SidecarSets. The commands, the Kubernetes API and the
// metrics all derive their responses from it.
type Snapshot struct {
	controller.Status
	// Pods are at least as recent as Status, because a report reaches the cache before the sync loop.
	Pods cache.Pods
	// Outdated is closed at the next change.
	Outdated <-chan struct{}
}

// Snapshot returns the published state. It does not wait for the sync loop.
func (v *View) Snapshot() *Snapshot {
	outdated := v.Cache.Changed.Next() // first, so that no change is missed
	v.mu.Lock()
	defer v.mu.Unlock()
	s := &Snapshot{Status: v.published, Pods: v.Cache.List(), Outdated: outdated}
	s.BarePods, s.Releases = maps.Clone(s.BarePods), *v.releases.Load()
	return s
}

// Publish applies [controller.Publish].
func (v *View) Publish(status controller.Status) {
	v.mu.Lock()
	defer v.mu.Unlock()
	v.published.Apply(status)
	v.Cache.Changed.Notify()
}

// PublishPod applies [controller.PublishPod], which never precedes the first Publish.
func (v *View) PublishPod(key pod.ObjectKey, progress podmanager.PodProgress) {
	v.mu.Lock()
	defer v.mu.Unlock()
	v.published.BarePods[key] = progress
	v.Cache.Changed.Notify()
}
