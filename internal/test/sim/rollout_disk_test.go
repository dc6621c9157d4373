package sim

import (
	"maps"
	"slices"
	"time"

	"k8s.io/apimachinery/pkg/types"

	"nodelet.dev/nodelet/internal/apis/kruise"
	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/podmanager"
	"nodelet.dev/nodelet/internal/podmanager/sidecarset"
)

// pullAgain is when a pull ahead that failed is tried again.
const pullAgain = time.Minute

// deliver returns the manifests of the sets, and notes that an agent reads them.
func (r *rollouts) deliver() []*kruise.SidecarSet {
	if r == nil {
		return nil
	}
	r.delivers()
	manifests := r.manifests()
	if !r.w.disk.full {
		r.w.disk.sets = manifests
	}
	return manifests
}

// steps notes that another version of a pod is on the disk.
func (r *rollouts) steps(in pod.Instance) {
	if r != nil && len(in.Sidecars) > 0 {
		r.restless(in.Pod.UID)
		r.dies()
	}
}

// dies kills the agent at times when a step is on the disk and nobody knows of it yet.
func (r *rollouts) dies() {
	if r != nil && r.w.chaos.on && r.chance(0.02) {
		r.w.killAgent()
		r.w.truth.faultedAll(2 * time.Minute)
		r.w.after(r.w.between(0, 20*time.Second), r.w.startAgent)
		panic(processKilled{})
	}
}

// pulls are the images that are pulled before any pod is touched.
type pulls struct {
	wanted []string
	states map[string]pod.ImageState // of those that were tried
}

func (a *agent) pullAhead(images map[string]pod.ImageNeed) {
	p := &a.pulls
	wanted := sortedKeys(images)
	if slices.Equal(wanted, p.wanted) {
		return
	}
	p.wanted = wanted
	maps.DeleteFunc(p.states, func(image string, _ pod.ImageState) bool { return !slices.Contains(wanted, image) })
	for _, image := range wanted {
		if !p.states[image].Present {
			a.pull(image)
		}
	}
}

func (a *agent) pull(image string) {
	p := &a.pulls
	a.w.machine.pullImage(&scope{}, "", image, func(err error) {
		if !a.alive() || !slices.Contains(p.wanted, image) {
			return
		}
		p.states[image] = pod.ImageState{Present: err == nil}
		if err != nil {
			p.states[image] = pod.ImageState{Failure: err.Error()}
			a.w.after(pullAgain, func() {
				if a.alive() && slices.Contains(p.wanted, image) && !p.states[image].Present {
					a.pull(image)
				}
			})
		}
		a.handle(podmanager.ImagesPulled{States: maps.Clone(p.states)})
	})
}

// view is what was shown last of a set.
func (a *agent) view(set string) podmanager.SidecarSetView {
	if i := slices.IndexFunc(a.sets, func(v podmanager.SidecarSetView) bool { return v.Set.Name == set }); i >= 0 {
		return a.sets[i]
	}
	return podmanager.SidecarSetView{}
}

// blocked reports whether a set cannot bring a pod to its newest version.
func (a *agent) blocked(set string, key types.NamespacedName) bool {
	return slices.ContainsFunc(a.view(set).Pods, func(r sidecarset.Row) bool { return r.Key == key && r.Error != "" })
}
