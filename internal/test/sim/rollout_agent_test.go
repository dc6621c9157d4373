package sim

import (
	"maps"
	"slices"
	"time"

	"nodelet.dev/nodelet/internal/apis/kruise"
	"nodelet.dev/nodelet/internal/controller"
	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/pod/prereq"
	"nodelet.dev/nodelet/internal/podmanager"
)

// pullRetry is the retry interval of a failed pre-pull.
const pullRetry = time.Minute

// deliverManifests returns the SidecarSet manifests, and records their delivery.
func (r *rollouts) deliverManifests() []*kruise.SidecarSet {
	if r == nil {
		return nil
	}
	r.recordDelivery()
	manifests := r.manifests()
	if !r.w.disk.full {
		r.w.disk.sidecarSets = manifests
	}
	return manifests
}

// onSpecStored is called when an updated pod spec is stored.
func (r *rollouts) onSpecStored(in pod.Instance) {
	if r != nil && len(in.Sidecars) > 0 {
		r.checkUpdateRate(in.Pod.UID)
		r.maybeKillAgent()
	}
}

// maybeKillAgent sometimes kills the agent between storing a rollout step and dispatching it.
func (r *rollouts) maybeKillAgent() {
	if r != nil && r.w.chaos.on && r.chance(0.02) {
		r.w.killAgent()
		r.w.oracle.recordNodeFault(2 * time.Minute)
		r.w.after(r.w.between(0, 20*time.Second), r.w.startAgent)
		panic(processKilled{})
	}
}

// prePulls tracks the images that are pre-pulled for updates.
type prePulls struct {
	desired []string
	states  map[string]prereq.ImageState // results of attempted pulls
}

func (a *agent) prepull(images map[string]prereq.PrePullOptions) {
	p := &a.pulls
	desired := sortedKeys(images)
	if slices.Equal(desired, p.desired) {
		return
	}
	p.desired = desired
	statesBefore := len(p.states)
	maps.DeleteFunc(p.states, func(image string, _ prereq.ImageState) bool { return !slices.Contains(desired, image) })
	if len(p.states) < statesBefore {
		// Like the production prepuller, report that an image has left the list. Garbage collection may now remove that image.
		a.after(0, func() { a.handle(podmanager.ImagesPulled{States: maps.Clone(p.states)}) })
	}
	for _, image := range desired {
		if !p.states[image].Present {
			a.pull(image)
		}
	}
}

func (a *agent) pull(image string) {
	p := &a.pulls
	a.w.node.pullImage(&callScope{}, "", image, func(err error) {
		if !a.alive() || !slices.Contains(p.desired, image) {
			return
		}
		p.states[image] = prereq.ImageState{Present: err == nil}
		if err != nil {
			p.states[image] = prereq.ImageState{Failure: err.Error()}
			a.w.after(pullRetry, func() {
				if a.alive() && slices.Contains(p.desired, image) && !p.states[image].Present {
					a.pull(image)
				}
			})
		}
		a.handle(podmanager.ImagesPulled{States: maps.Clone(p.states)})
	})
}

// sidecarSetStatus returns the last published status of a SidecarSet.
func (a *agent) sidecarSetStatus(set string) controller.SidecarSetView {
	if i := slices.IndexFunc(a.sidecarSets, func(v controller.SidecarSetView) bool { return v.Set.Name == set }); i >= 0 {
		return a.sidecarSets[i]
	}
	return controller.SidecarSetView{}
}
