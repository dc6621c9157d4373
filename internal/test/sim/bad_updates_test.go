package sim

import (
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"nodelet.dev/nodelet/internal/apis/apps"
)

// This file checks INV-32 for the Deployment of TestWorkloads, from the containers that start on the node.

// applyBadVersion applies a version that never becomes ready. While its rollout is stuck, the other pods become unready.
func (u *workloads) applyBadVersion() {
	u.web.Spec.Template.Spec.Containers[0].Image = []string{"crash-", "unready-"}[u.rng.IntN(2)] + strconv.Itoa(u.edits)
	reboot := u.rng.IntN(2) == 0
	u.w.after(time.Duration(u.rng.Int64N(int64(time.Minute))), func() {
		switch {
		case !u.w.chaos.on:
		case reboot:
			u.w.chaos.reboot()
		default:
			u.w.logf("the pods of web fail their probes")
			for _, c := range u.w.node.containers {
				if strings.HasPrefix(c.key.Name, "web-") {
					c.unhealthyUntil = u.w.now + 25*time.Second
				}
			}
		}
	})
}

// recordGoodPods records the pods of a complete rollout, and forgets those that a scale-down removes. A first install is
// reported as available as soon as its pods are ready, but has a good revision only after they have stayed ready.
func (u *workloads) recordGoodPods(s *apps.Status) {
	maps.DeleteFunc(u.runsBadVersion, func(name string, _ bool) bool { return int(name[len("web-")]-'0') >= s.Replicas })
	if s.Reason == apps.ReasonAvailable && !s.Stabilizing && !u.w.disk.full {
		for i := range s.Replicas {
			u.runsBadVersion["web-"+strconv.Itoa(i)] = false
		}
	}
}

// agentStarts forgets the bad updates that were never stored and no longer run: those pods have their good version again.
func (u *workloads) agentStarts() {
	if u == nil {
		return
	}
	for _, in := range u.w.disk.all() {
		name := in.Pod.Name
		runsBad := func(c *container) bool { return c.alive && c.key.Name == name && neverReady(c.Image) }
		if u.runsBadVersion[name] && in.Record.Stop == nil && !neverReady(imageOf(&in.Pod.Spec)) && !slices.ContainsFunc(u.w.node.containers, runsBad) {
			u.runsBadVersion[name] = false
		}
	}
}

// checkBadVersionLimit checks that bad versions replace no more good pods than maxUnavailable allows.
func (u *workloads) checkBadVersionLimit(c *container) {
	bad := neverReady(c.spec.Image)
	if c.key.Name == "web-surge" {
		u.surgePodHealthy = !bad
	}
	before, wasGood := u.runsBadVersion[c.key.Name]
	if !wasGood || c.createdExternally || before == bad {
		return
	}
	u.runsBadVersion[c.key.Name] = bad
	allowed := u.web.Spec.Strategy.RollingUpdate.MaxUnavailable.IntValue()
	if u.surgePodHealthy || u.web.Spec.Template.Spec.HostNetwork {
		allowed = max(allowed, 1)
	}
	for _, runsBadVersion := range u.runsBadVersion {
		if runsBadVersion {
			allowed--
		}
	}
	if bad && allowed < 0 {
		u.w.violate("INV-32", "%s has spread to %s: %v", c.spec.Image, c.key.Name, u.runsBadVersion)
	}
}
