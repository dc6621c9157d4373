package sim

import (
	"encoding/json"
	"errors"
	"hash/crc32"
	"slices"
	"testing"
	"time"

	"k8s.io/apimachinery/pkg/types"

	"nodelet.dev/nodelet/internal/node/volumes/csi/lifecycle"
)

// TestCSI simulates pods that each use one of two shared CSI volumes. Like package csi, the model executes the
// operations that package lifecycle selects. It checks INV-33, INV-34 and INV-35. See TestSimulator.
func TestCSI(t *testing.T) {
	runSeeds(t, defaultSeeds/3, withCSI)
	runSeed(t, t.Name(), 109380127, withCSI) // the image changes after a failed start, which resets the back-off
}

func withCSI(w *simulation, _ uint64) {
	w.csi = &csiNode{w: w, records: map[string][]byte{}, driver: newCSIDriver(w), republishes: w.chance(0.3)}
}

const (
	csiWaitTimeout = 15 * time.Second
	csiCallTimeout = 2 * time.Minute
)

// csiNode is the agent's side of CSI.
type csiNode struct {
	w           *simulation
	driver      *csiDriver
	republishes bool
	records     map[string][]byte // on disk, by handle

	// In-memory state, lost when the agent dies.
	volumes    map[string]*csiVolume
	registered bool
}

type csiVolume struct {
	lifecycle.Volume

	busy  bool
	timer int // identifies the current timer
}

// afterIfAlive runs f unless the agent has died by then.
func (n *csiNode) afterIfAlive(d time.Duration, f func()) {
	gen := n.w.agentGeneration
	n.w.after(d, func() {
		if gen == n.w.agentGeneration {
			f()
		}
	})
}

func (n *csiNode) agentStarts() {
	if n == nil {
		return
	}
	n.driver.handleReboot()
	n.volumes, n.registered = map[string]*csiVolume{}, false
	for _, handle := range sortedKeys(n.records) {
		n.volumes[handle] = &csiVolume{Volume: n.stored(handle)}
		n.volumes[handle].SetBootID(n.w.timestamp().BootID)
	}
	n.afterIfAlive(n.w.between(0, 10*time.Second), func() {
		n.registered = true
		for _, handle := range sortedKeys(n.volumes) {
			n.volumes[handle].ResetBackoff()
			n.reconcile(n.volumes[handle])
		}
	})
	n.runHousekeeping()
}

func (n *csiNode) stored(handle string) (v lifecycle.Volume) {
	if data := n.records[handle]; data != nil {
		if err := json.Unmarshal(data, &v); err != nil {
			panic(err)
		}
	}
	return v
}

func (n *csiNode) store(v *csiVolume) (err error) {
	if n.w.disk.full {
		return errors.New("the disk is full")
	}
	n.records[v.Handle], err = json.Marshal(&v.Volume)
	return err
}

// runHousekeeping models housekeeping and the attach/detach controller, which attaches exactly the volumes reported in use.
func (n *csiNode) runHousekeeping() {
	n.afterIfAlive(5*time.Second, func() {
		for _, handle := range csiHandles {
			v := n.volumes[handle]
			n.driver.setAttached(handle, v != nil)
			if v == nil {
				continue
			}
			for _, u := range slices.Clone(v.Publications) {
				a := n.w.agent
				if n.tornDown(u.Pod) || a.runtimeListed && !a.manager.HasPod(u.Pod) && len(n.w.node.sandboxesOf(u.Pod)) == 0 {
					v.RequestUnpublish(u)
				}
			}
			n.reconcile(v)
		}
		n.runHousekeeping()
	})
}

func (n *csiNode) tornDown(uid types.UID) bool {
	k := n.w.agent.workers[uid]
	return k != nil && k.rec().TornDown
}

// checkConverged checks that terminated pods hold no volume, even before they are deleted.
func (n *csiNode) checkConverged() {
	if n == nil {
		return
	}
	for _, uid := range sortedKeys(n.w.agent.workers) {
		if _, u := n.publicationOf(uid); u != nil && n.tornDown(uid) {
			n.w.violate("INV-33", "%s is torn down, but still holds its volume", uid)
		}
	}
}

var csiHandles = []string{"a", "b"}

func handleOf(uid types.UID) string { return csiHandles[crc32.ChecksumIEEE([]byte(uid))%2] }

func (n *csiNode) publicationOf(uid types.UID) (*csiVolume, *lifecycle.Publication) {
	v := n.volumes[handleOf(uid)]
	if v != nil {
		if i := slices.IndexFunc(v.Publications, func(u *lifecycle.Publication) bool { return u.Pod == uid }); i >= 0 {
			return v, v.Publications[i]
		}
	}
	return v, nil
}

func (n *csiNode) tearDown(s *callScope, uid types.UID, done func(error)) {
	v, u := n.publicationOf(uid)
	if u != nil {
		v.RequestUnpublish(u)
	}
	n.await(s, v, u, lifecycle.Absent, func(err error) {
		if err == nil && n.driver.needsCleanup[string(uid)] != "" {
			n.w.violate("INV-33", "%s is torn down, but its volume is published", uid)
		}
		done(err)
	})
}

func (n *csiNode) setUp(s *callScope, uid types.UID, done func(error)) {
	v, u := n.publicationOf(uid)
	handle := handleOf(uid)
	if v == nil {
		v = &csiVolume{Handle: handle, Boot: n.w.timestamp().BootID, Staging: lifecycle.Mount{Path: handle}}
		n.volumes[handle] = v
	}
	if u == nil {
		u = &lifecycle.Publication{Pod: uid, Target: lifecycle.Mount{Path: string(uid)}}
		u.Spec.Driver.RequiresRepublish = &n.republishes
		if err := v.Add(u); err != nil {
			panic(err)
		}
	}
	v.Verify(u, n.driver.mounted)
	v.RequestPublish(u)
	n.await(s, v, u, lifecycle.Done, done)
}

func (n *csiNode) await(s *callScope, v *csiVolume, u *lifecycle.Publication, goal lifecycle.State, done func(error)) {
	if u == nil {
		done(nil)
		return
	}
	deadline := n.w.now + csiWaitTimeout
	var poll func()
	poll = func() {
		switch {
		case !u.Pending() && u.Target.State == goal:
			done(nil)
		case !u.Pending() || s.cancelled || n.w.now >= deadline:
			n.w.oracle.recordFault(u.Pod, time.Minute)
			done(errors.Join(errors.New("the volume is not ready"), u.Err))
		default:
			n.afterIfAlive(100*time.Millisecond, poll)
		}
	}
	n.reconcile(v)
	poll()
}

// reconcile starts a volume's next operation. The agent can die between any two stages of it.
func (n *csiNode) reconcile(v *csiVolume) {
	if v.busy || n.volumes[v.Handle] != v {
		return
	}
	driver := lifecycle.Capabilities{Registered: n.registered, Stage: n.registered && n.driver.stages}
	s, wake := v.Next(n.w.monotonic(), driver)
	v.timer++
	if s.Op == lifecycle.None {
		timer := v.timer
		if !wake.IsZero() {
			n.afterIfAlive(wake.Sub(n.w.monotonic()), func() {
				if timer == v.timer {
					n.w.countWakeup()
					n.reconcile(v)
				}
			})
		}
		return
	}
	v.busy = true
	next := func() {
		v.busy = false
		n.reconcile(v)
	}
	first := s.Op == lifecycle.Stage && v.Staging.State == lifecycle.Absent ||
		s.Op == lifecycle.Publish && s.Publication.Target.State == lifecycle.Absent
	finish := func(err error) {
		if first && errors.Is(err, errFinal) {
			v.RollBackIntent(s)
		}
		v.End(n.w.monotonic(), s, n.driver.mounts, err)
		n.afterCrashPoint(func() {
			if err == nil || errors.Is(err, errFinal) {
				_ = n.store(v) // the stored state stays uncertain
			}
			next()
		})
	}
	n.afterCrashPoint(func() {
		switch isTeardown := s.Op == lifecycle.Unpublish || s.Publication == nil; {
		case !driver.Registered && s.Op != lifecycle.DeleteCheckpoint:
			finish(errors.New("the driver is not registered"))
		case !isTeardown && !n.driver.attached[v.Handle]:
			finish(errors.New("the volume is not attached"))
		case !v.Begin(s):
			next()
		case s.Op == lifecycle.DeleteCheckpoint:
			delete(n.records, v.Handle)
			delete(n.volumes, v.Handle)
		case n.store(v) != nil:
			finish(errors.New("the record cannot be written"))
		default:
			n.afterCrashPoint(func() { n.call(v, s, finish) })
		}
	})
}

// afterCrashPoint runs f after a moment, in which the agent is sometimes killed.
func (n *csiNode) afterCrashPoint(f func()) {
	n.afterIfAlive(n.w.between(0, 30*time.Millisecond), func() {
		if n.w.chaos.on && n.w.chance(n.w.chaos.callRate/10) {
			pick(n.w, []func(){n.w.chaos.crash, n.w.chaos.crash, n.w.chaos.reboot})()
			return
		}
		f()
	})
}

func (n *csiNode) call(v *csiVolume, s lifecycle.Step, finish func(error)) {
	path, responded, gen := v.Staging.Path, false, n.w.agentGeneration
	if s.Op != lifecycle.Stage && s.Publication != nil {
		path = s.Publication.Target.Path
	}
	respond := func(err error) {
		if !responded && gen == n.w.agentGeneration {
			responded = true
			finish(err)
		}
	}
	n.afterIfAlive(csiCallTimeout, func() { respond(errors.New("timeout")) })
	n.driver.call(s.Op, v.Handle, path, respond)
}

// checkRecords runs whenever the driver's state or a record may have changed.
func (n *csiNode) checkRecords() {
	for _, path := range sortedKeys(n.driver.needsCleanup) {
		v := n.stored(n.driver.needsCleanup[path])
		covers := func(m lifecycle.Mount) bool { return m.Path == path && m.State != lifecycle.Absent }
		if !covers(v.Staging) && !slices.ContainsFunc(v.Publications, func(u *lifecycle.Publication) bool { return covers(u.Target) }) {
			n.w.violate("INV-33", "the driver has set up %s, but it has no record", path)
		}
	}
}

func (n *csiNode) checkCreateContainer(k *worker) {
	if n != nil && !n.driver.activeMounts[string(k.uid)] {
		n.w.violate("INV-34", "a container of %s is created without its volume", k.uid)
	}
}

func (n *csiNode) checkNoLeaks() {
	if n != nil && len(n.driver.needsCleanup)+len(n.records)+len(n.volumes) > 0 {
		n.w.violate("INV-33", "left in the driver: %v; records: %v", n.driver.needsCleanup, sortedKeys(n.records))
	}
}
