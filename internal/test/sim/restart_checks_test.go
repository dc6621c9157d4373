package sim

import (
	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/podsync/plan"
)

// checkRestartRequest checks that a request restarts each container once, and one at a time, even across agent restarts.
func (t *oracle) checkRestartRequest(k *worker, p *podOracle, a plan.Action, c *container) {
	t.checkRestartRequested(c, k.rec().Restart.Token)
	requestKey := k.rec().Restart.Token + " " + c.Name
	if p.restarted == nil {
		p.restarted = map[string]string{}
	}
	mayRepeat := t.w.claim != nil // in TestDataRollbacks a restart can fail, and its rollback and its retry repeat a request
	if before := p.restarted[requestKey]; before != "" && before != c.ID && !mayRepeat {
		t.w.violate("restart", "%s: %v on request %s, which restarted %s before", k.uid, a, k.rec().Restart.Token, before)
	}
	p.restarted[requestKey] = c.ID
	for _, other := range t.runningContainers(k.uid) {
		if other != c && other.run.restartToken == k.rec().Restart.Token && other.run.stopping {
			t.w.violate("restart", "%s: %v while %s (%s) is being restarted on the same request", k.uid, a, other.ID, other.Name)
		}
	}
	c.run.restartToken = k.rec().Restart.Token
}

// replacing reports whether the container was marked for replacement before the current plan. It reads the plan's
// input, so that a plan cannot justify its own actions.
func (k *worker) replacing(c *container) bool {
	return k.input.Record.Containers[c.Name].Replacing == c.ID
}

// checkSerialUpdate checks that a pod with serial in-place updates replaces one container at a time.
func (t *oracle) checkSerialUpdate(k *worker, a plan.Action, c *container) {
	if !pod.UpdatesSerially(k.input.Pod) || c.run.stopping || k.replacing(c) {
		return
	}
	for _, other := range t.runningContainers(k.uid) {
		removed := pod.KindOf(&k.input.Pod.Spec, other.Name) == pod.KindUnknown // so it blocks no update
		if other != c && other.run.updatedInPlace && !other.createdExternally && !removed {
			t.w.violate("in-place update", "%s: %v while %s (%s) is being updated in place", k.uid, a, other.ID, other.Name)
		}
	}
	c.run.updatedInPlace = true
}
