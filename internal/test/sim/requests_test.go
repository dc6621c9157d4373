package sim

import (
	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/podsync/plan"
)

// restartedOnce: a request restarts a container once, whatever becomes of the agent.
func (t *truth) restartedOnce(k *worker, p *podTruth, a plan.Action, c *container) {
	asked := k.rec().Restart.Token + " " + c.Name
	if p.asked == nil {
		p.asked = map[string]string{}
	}
	if before := p.asked[asked]; before != "" && before != c.ID {
		t.w.violate("restart", "%s: %v on request %s, which restarted %s before", k.uid, a, k.rec().Restart.Token, before)
	}
	p.asked[asked] = c.ID
	for _, other := range t.alive(k.uid) {
		if other != c && other.run.asked == k.rec().Restart.Token && other.run.told {
			t.w.violate("restart", "%s: %v while %s (%s) is being restarted on the same request", k.uid, a, other.ID, other.Name)
		}
	}
	c.run.asked = k.rec().Restart.Token
}

// replacing reports whether the plan under way was made when a container was to be replaced
// already: what one plan decides is no excuse for what it does.
func (k *worker) replacing(c *container) bool {
	return k.input.Record.Containers[c.Name].Replacing == c.ID
}

// swapsSerially: where a pod asks for it no container is swapped while another
// one is.
func (t *truth) swapsSerially(k *worker, a plan.Action, c *container) {
	if !pod.SwapsSerially(k.input.Pod) || c.run.told || k.replacing(c) {
		return
	}
	for _, other := range t.alive(k.uid) {
		gone := pod.KindOf(&k.input.Pod.Spec, other.Name) == pod.KindUnknown // nobody waits for it
		if other != c && other.run.swapped && !other.intruder && !gone {
			t.w.violate("swap", "%s: %v while %s (%s) is being swapped", k.uid, a, other.ID, other.Name)
		}
	}
	c.run.swapped = true
}
