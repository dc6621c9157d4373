package sim

import (
	"cmp"
	"time"

	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/podsync"
	"nodelet.dev/nodelet/internal/podsync/plan"
)

// startWave runs actions and inspects the pod, after the record is on disk if it has to be.
func (k *worker) startWave(e podsync.StartWave) {
	k.wave, k.inWave = &scope{}, k.pod()
	r := &waveRun{k: k, scope: k.wave, phase: k.rec().Phase, run: e.Actions}
	for _, a := range e.Actions {
		k.w.logf("%s: %v", k.uid, a)
	}
	if !e.SaveFirst {
		r.begin()
		return
	}
	k.w.disk.putRecord(k.uid, k.rec())
	k.save(func(err error) {
		r.storeErr = err
		r.begin()
	})
}

// waveRun is a wave in flight.
type waveRun struct {
	k        *worker
	scope    *scope
	phase    pod.Phase
	run      []plan.Action
	results  []plan.Result
	left     int
	storeErr error
}

func (r *waveRun) begin() {
	if !r.k.alive() {
		return
	}
	if r.storeErr != nil && r.phase == pod.PhaseSyncing {
		r.run = nil
	}
	r.results = make([]plan.Result, len(r.run))
	r.left = len(r.run)
	var starts []int
	for i, a := range r.run {
		if a.Op == plan.OpStartContainer {
			starts = append(starts, i)
			continue
		}
		r.one(i, func() {})
	}
	r.inOrder(starts)
	if r.left == 0 {
		r.over()
	}
}

// inOrder runs starts one after another.
func (r *waveRun) inOrder(starts []int) {
	if len(starts) > 0 {
		r.one(starts[0], func() { r.inOrder(starts[1:]) })
	}
}

func (r *waveRun) one(i int, then func()) {
	a := r.run[i]
	done := func(err error) {
		if !r.k.alive() {
			return
		}
		r.results[i] = plan.Result{Action: a, Err: err}
		then()
		if r.left--; r.left == 0 {
			r.over()
		}
	}
	if !r.scope.cancelled {
		r.k.w.truth.acting(r.k, a)
	}
	r.k.perform(r.scope, a, done)
}

// perform sends the call of one action.
func (k *worker) perform(s *scope, a plan.Action, done func(error)) {
	m := k.w.machine
	switch a.Op {
	case plan.OpSetUpVolumes, plan.OpRefreshVolumes, plan.OpTearDownVolumes:
		k.w.after(k.w.between(0, 20*time.Millisecond), func() {
			if k.w.chaos.volumeFails() {
				done(callError(pod.ClassUnknown, a.Op.String()))
				return
			}
			k.w.csi.perform(k, s, a.Op, func(err error) {
				if err == nil {
					err = cmp.Or(k.w.storage.perform(k, a.Op), k.w.updates.perform(k, a.Op))
				}
				done(err)
			})
		})
	case plan.OpCreateSandbox:
		m.createSandbox(s, k.inWave, k.specHash, a.Attempt, done)
	case plan.OpStopSandbox:
		m.stopSandbox(s, k.uid, a.ID, done)
	case plan.OpRemoveSandbox:
		m.removeSandbox(s, k.uid, a.ID, done)
	case plan.OpCreateContainer:
		spec, kind := pod.Find(&a.PodFor(k.inWave).Spec, a.Container)
		k.w.csi.creatingContainer(k)
		if err := k.w.updates.perform(k, a.Op); err != nil {
			k.w.after(0, func() { done(err) })
			return
		}
		m.createContainer(s, k.inWave, spec, kind, a.ID, a.Attempt, done)
	case plan.OpStartContainer:
		m.startContainer(s, k.uid, a.ID, done)
	case plan.OpKillContainer:
		m.killContainer(s, k.uid, a.ID, done)
	case plan.OpKillShim:
		m.killShim(s, k.uid, a.ID, done)
	case plan.OpRemoveContainer:
		m.removeContainer(s, k.uid, a.ID, done)
	case plan.OpResizeSandbox:
		m.resizeSandbox(s, k.uid, a.ID, done)
	case plan.OpResizeContainer:
		m.resizeContainer(s, k.uid, a, done)
	default:
		panic("unknown operation " + a.Op.String())
	}
}

// over ends the wave with a look at the pod.
func (r *waveRun) over() {
	k, ended := r.k, r.k.w.steady()
	k.w.machine.inspect(&scope{}, k.uid, inspectTimeout, func(o pod.Observation, err error) {
		if !k.alive() {
			return
		}
		r.scope.cancel()
		k.wave = nil
		k.turn(podsync.News{Wave: &podsync.WaveResult{Results: r.results, Ended: ended, Observed: o, InspectErr: err}})
	})
}
