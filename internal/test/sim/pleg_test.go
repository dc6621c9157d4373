package sim

import (
	"maps"
	"time"

	"k8s.io/apimachinery/pkg/types"

	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/podmanager"
	"nodelet.dev/nodelet/pleg"
)

const relistPeriod = 30 * time.Second

// hinted looks at a pod soon: an event came in.
func (a *agent) hinted(uid types.UID) {
	if a.looking[uid] {
		return
	}
	a.looking[uid] = true
	a.w.after(a.w.chaos.eventDelay(), func() {
		if a.alive() {
			delete(a.looking, uid)
			a.look(uid)
		}
	})
}

// look inspects a pod and reports it when it changed.
func (a *agent) look(uid types.UID) {
	a.w.machine.inspect(&scope{}, uid, inspectTimeout, func(o pod.Observation, err error) {
		if !a.alive() {
			return
		}
		if err != nil {
			a.w.after(time.Second, func() {
				if a.alive() {
					a.look(uid)
				}
			})
			return
		}
		if len(pleg.Diff(pleg.Listing{uid: a.last[uid]}, pleg.Listing{uid: o})) == 0 && a.last[uid].TakenAt.Before(o.TakenAt) {
			a.last[uid] = o
			return
		}
		if a.last[uid].TakenAt.Before(o.TakenAt) {
			a.last[uid] = o
		}
		a.w.after(a.w.chaos.eventDelay(), func() {
			if a.alive() {
				a.handle(podmanager.Observed{UID: uid, Observed: o})
			}
		})
	})
}

// relist compares what the runtime lists with what was seen last.
func (a *agent) relist() {
	if !a.alive() {
		return
	}
	a.w.after(relistPeriod, a.relist)
	if a.w.machine.down {
		return
	}
	if !a.listed {
		a.listed = true
		for _, uid := range a.w.machine.uids() {
			a.last[uid] = a.w.machine.snapshot(uid)
		}
		a.handle(podmanager.Listed{Pods: maps.Clone(a.last)})
		if !a.alive() {
			return
		}
	}
	now := pleg.Listing{}
	for _, uid := range a.w.machine.uids() {
		now[uid] = a.w.machine.snapshot(uid)
	}
	for _, uid := range pleg.Diff(a.last, now) {
		a.hinted(uid)
	}
	// A worker may know more than the PLEG has ever seen: what it saw appear may be gone again
	// before the next listing. It holds what it knows against that.
	for _, uid := range sortedKeys(a.workers) {
		if o, there := now[uid]; there {
			a.workers[uid].putListed(o)
		} else {
			a.workers[uid].putObserved(pod.Observation{TakenAt: a.w.steady()})
		}
	}
	for _, uid := range sortedKeys(now) {
		if a.alive() && !a.manager.Knows(uid) {
			a.handle(podmanager.Observed{UID: uid, Observed: now[uid]})
		}
	}
}
