package gc

import (
	"cmp"
	"maps"
	"slices"
	"sort"

	"k8s.io/apimachinery/pkg/types"

	"nodelet.dev/nodelet/internal/pod"
)

// keepDead is how many dead instances of each container stay.
const keepDead = 1

// Choice is what to remove, by ID, in order.
type Choice struct {
	Containers []string
	Sandboxes  []string
}

// Victims chooses among the pods that have a worker. Nothing
// that runs, may run or is about to start is chosen, and the newest instance of
// each container and the newest sandbox of each pod stay: the status is made
// from them. Pods without a worker are not garbage but strays, which end first.
// Of pods that ended, for which ended holds, no dead instance stays; nil
// means that there are none.
func Victims(pods map[types.UID]pod.Observation, worked, ended func(types.UID) bool) Choice {
	var c Choice
	for _, uid := range slices.Sorted(maps.Keys(pods)) {
		if !worked(uid) {
			continue
		}
		keep := keepDead
		if ended != nil && ended(uid) {
			keep = 0
		}
		c.pod(pods[uid], keep)
	}
	return c
}

func (c *Choice) pod(o pod.Observation, keep int) {
	dead := map[string]int{}
	newest := map[string]bool{}
	used := map[string]bool{} // sandboxes that have containers
	var victims []pod.Container
	for _, x := range o.Containers { // newest first
		first := !newest[x.Name]
		newest[x.Name] = true
		removable := x.State == pod.StateExited || (x.State == pod.StateCreated && !first)
		if removable {
			dead[x.Name]++
		}
		if removable && (dead[x.Name] > keep || (!first && x.State == pod.StateCreated)) {
			victims = append(victims, x)
			continue
		}
		used[x.SandboxID] = true
	}
	sort.Slice(victims, func(i, j int) bool {
		a, b := victims[i], victims[j]
		return cmp.Or(cmp.Compare(a.Attempt, b.Attempt), cmp.Compare(a.ID, b.ID)) < 0
	})
	for _, v := range victims {
		c.Containers = append(c.Containers, v.ID)
	}
	for i, s := range o.Sandboxes {
		if i > 0 && !s.Ready && !used[s.ID] {
			c.Sandboxes = append(c.Sandboxes, s.ID)
		}
	}
}
