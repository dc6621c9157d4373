package sim

import (
	"slices"
	"time"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"

	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/podsync"
	"nodelet.dev/nodelet/internal/podsync/plan"
)

// worker drives the Syncer of a pod as package podworkers does, against the machine of the
// history.
type worker struct {
	a        *agent
	w        *world
	uid      types.UID
	specHash string
	// wanted is the pod as the manager has it, and deleting says that it is to end for good.
	wanted    *corev1.Pod
	deleting  bool
	deletedAt moment
	sync      *podsync.Syncer
	mail      podsync.Mail
	awake     bool
	ended     bool

	wave    *scope // of the actions of the wave that is under way
	actions []*action
	timer   int // the newest timer; older ones are void
	failure error

	// What the newest plan was made from, what it says, and for which pod the wave that is
	// under way was planned; learned is what the newest plan was made from that had a view.
	input   plan.Input
	newest  plan.Plan
	learned pod.Observation
	inWave  *corev1.Pod
}

// action is one in the background.
type action struct {
	plan.Action
	scope *scope
}

func newWorker(a *agent, in pod.Instance) *worker {
	k := &worker{a: a, w: a.w, uid: in.Pod.UID, specHash: pod.SpecHash(in.User), wanted: in.Pod, deleting: in.Record.Deletion() != nil}
	p := a.w.sets.effective(in.Pod, in.Record.Stop != nil)
	k.sync = podsync.New(&podsync.Settings{Plan: k.plan, Limits: plan.DefaultLimits, HostIPs: []string{"192.0.2.7"}}, p, in.Record)
	k.put(func(*podsync.Mail) {})
	return k
}

func (k *worker) pod() *corev1.Pod { return k.sync.Pod() }
func (k *worker) rec() pod.Record  { return k.sync.Record() }

// alive says that neither the worker nor its agent has ended.
func (k *worker) alive() bool { return !k.ended && k.a.gen == k.w.gen }

// plan is plan.Compute, held against the truth.
func (k *worker) plan(in plan.Input) plan.Plan {
	next := plan.Compute(in)
	k.input, k.newest = in, next
	k.w.truth.computed(k, in, next)
	if !next.InspectFirst {
		k.learned = in.Observed
	}
	return next
}

// put changes the mail and wakes the worker.
func (k *worker) put(change func(*podsync.Mail)) {
	k.mail.News = true
	change(&k.mail)
	k.wake()
}

// want gives the worker another version of its pod.
func (k *worker) want(p *corev1.Pod, resize *podsync.Resize) {
	k.wanted = p
	k.put(func(m *podsync.Mail) { m.Pod, m.Resize = k.w.sets.effective(p, k.rec().Stop != nil), resize })
}

func (k *worker) putStop(req pod.StopRequest)   { k.put(func(m *podsync.Mail) { m.AddStop(req) }) }
func (k *worker) putObserved(o pod.Observation) { k.put(func(m *podsync.Mail) { m.AddObserved(o) }) }

func (k *worker) putProbed(v pod.ProbeResults) { k.put(func(m *podsync.Mail) { m.AddProbed(v) }) }

// putListed offers what a listing shows; what it changes is found out by the Syncer.
func (k *worker) putListed(o pod.Observation) {
	k.mail.Listed = &o
	k.wake()
}

func (k *worker) wake() {
	if k.awake {
		return
	}
	k.awake = true
	k.w.after(k.w.between(0, time.Millisecond), func() {
		k.awake = false
		k.turn(podsync.News{})
	})
}

// turn is one round of the loop: what happened, the mail, and what comes of them.
func (k *worker) turn(news podsync.News) {
	if !k.alive() {
		return
	}
	news.Mail, k.mail = k.mail, podsync.Mail{}
	due := k.sync.Receive(k.w.stamp(), news)
	k.received(news)
	if !due {
		return
	}
	for _, e := range k.sync.Next(k.w.stamp()) {
		k.carryOut(e)
	}
	if k.rec().Phase == pod.PhaseFinished {
		k.ended = true
		k.a.setProbes(k, nil)
		k.a.finished(k)
	}
}

// received tells the truth what the agent knows now.
func (k *worker) received(news podsync.News) {
	if news.Wave != nil && news.Wave.InspectErr == nil {
		k.w.truth.viewed(k.uid, news.Wave.Observed)
	}
	if news.Mail.Stop != nil {
		k.w.truth.stopAsked(k, *news.Mail.Stop)
	}
	if news.Mail.Suspend != nil {
		k.w.truth.pauseAsked(k, news.Mail.Suspend.Request != nil)
	}
	if o := news.Mail.Observed; o != nil && k.sync.Observed().TakenAt.Equal(o.TakenAt) {
		k.w.truth.viewed(k.uid, *o)
	}
}

func (k *worker) carryOut(effect podsync.Effect) {
	switch e := effect.(type) {
	case podsync.Report:
		k.w.truth.published(k, e.Status)
		k.a.reported(k, e)
	case podsync.Probe:
		k.a.setProbes(k, e.Targets)
	case podsync.Save:
		k.w.disk.putRecord(k.uid, k.rec())
		if e.Wait {
			k.save(func(error) {})
		}
	case podsync.StartWave:
		k.startWave(e)
	case podsync.CancelWave:
		k.wave.cancel()
	case podsync.StartAction:
		k.startAction(e)
	case podsync.CancelAction:
		k.actions[k.find(e.Action)].scope.cancel()
	case podsync.Wake:
		k.wakeAfter(e.After)
	}
}

func (k *worker) wakeAfter(d time.Duration) {
	k.timer++
	if mine := k.timer; d >= 0 {
		k.w.after(d, func() {
			if k.timer == mine {
				k.w.woken()
				k.mail.News = true
				k.turn(podsync.News{})
			}
		})
	}
}

// save waits until the disk has what is stored.
func (k *worker) save(then func(error)) {
	p, rec := k.pod(), k.rec()
	k.w.disk.sync(func(err error) {
		k.failure = err
		k.turn(podsync.News{Saved: &podsync.SaveResult{Pod: p, Record: rec, Err: err}})
		then(err)
	})
}

func (k *worker) find(a plan.Action) int {
	return slices.IndexFunc(k.actions, func(o *action) bool { return podsync.KeyOf(o.Action) == podsync.KeyOf(a) })
}

// startAction begins an action in the background.
func (k *worker) startAction(e podsync.StartAction) {
	one := &action{Action: e.Action, scope: &scope{}}
	k.actions = append(k.actions, one)
	done := func(ref string, err error) {
		if !k.alive() {
			return
		}
		k.actions = slices.DeleteFunc(k.actions, func(o *action) bool { return o == one })
		one.scope.cancel()
		k.turn(podsync.News{Action: &podsync.ActionResult{Action: e.Action, Image: podsync.Image{Ref: ref}, Err: err, Ended: k.w.steady()}})
	}
	if e.Action.Op == plan.OpPullImage {
		k.w.machine.pullImage(one.scope, k.uid, e.Action.Image, done)
		return
	}
	k.w.logf("%s: %v", k.uid, e.Action)
	plain := func(err error) { done("", err) }
	// The truth judges by the pod that this was planned for.
	other := k.inWave
	k.inWave = k.pod()
	k.w.truth.acting(k, e.Action)
	k.inWave = other
	if e.Action.Op == plan.OpStopContainer {
		k.w.machine.stopContainer(one.scope, k.uid, e.Action.ID, time.Duration(e.Action.GraceSeconds)*time.Second, plain)
		return
	}
	k.w.machine.runHook(one.scope, k.uid, e.Action, plain)
	if e.Timeout > 0 {
		k.w.after(e.Timeout, one.scope.cancel)
		k.w.truth.hookEnds(e.Action.ID, e.Timeout)
	}
}
