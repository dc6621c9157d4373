package podsync

import (
	"maps"
	"slices"
	"time"

	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/podsync/plan"
)

// actions are those in the background: pulls, hooks and stops, which take their time.
type actions struct {
	running []running     // in the order in which they began
	wanted  []plan.Action // by the newest plan, without those that ended since
	// begun are the instances whose hook or stop has begun.
	begun map[string]bool
	// stops counts how often an instance was stopped, by its ID.
	stops map[string]int
}

type running struct {
	action plan.Action
	// wanted says that how it ends is of interest.
	wanted bool
	// until is when the grace of a stop is over.
	until pod.Timestamp
}

func newActions() actions { return actions{begun: map[string]bool{}, stops: map[string]int{}} }

// ActionKey names an action in the background: a pull by its container, what is done to an
// instance by that. No two of one key run at a time.
type ActionKey struct {
	Op plan.Op
	Of string
}

// KeyOf returns the key of an action.
func KeyOf(a plan.Action) ActionKey {
	if a.Op == plan.OpPullImage {
		return ActionKey{a.Op, a.Container}
	}
	return ActionKey{a.Op, a.ID}
}

// find returns the index of what runs under a key, or -1.
func (a *actions) find(key ActionKey) int {
	return slices.IndexFunc(a.running, func(r running) bool { return KeyOf(r.action) == key })
}

// wantActions brings what runs to what the plan has: missing actions start, unwanted ones are
// cancelled, and so is a stop that has more time than it is to have: it is sent again with
// less.
func (s *Syncer) wantActions(now pod.Timestamp, list []plan.Action) {
	s.actions.wanted = list
	wanted := map[ActionKey]plan.Action{}
	for _, a := range list {
		wanted[KeyOf(a)] = a
	}
	for i := range s.actions.running {
		r := &s.actions.running[i]
		a, ok := wanted[KeyOf(r.action)]
		switch {
		case !ok, a.Op == plan.OpPullImage && a != r.action:
			r.wanted = false
			s.do(CancelAction{r.action})
		case a.Op == plan.OpStopContainer && r.until.Until(now) > time.Duration(a.GraceSeconds+1)*time.Second:
			s.do(CancelAction{r.action})
		}
	}
	maps.DeleteFunc(s.actions.stops, func(id string, _ int) bool {
		c, there := s.observed.ByID(id)
		return !there || !c.Live()
	})
	s.startActions(now)
}

// startActions starts what is wanted, does not run and may begin.
func (s *Syncer) startActions(now pod.Timestamp) {
	for _, a := range s.actions.wanted {
		if s.actions.find(KeyOf(a)) < 0 && s.mayBegin(a) {
			s.startAction(now, a)
		}
	}
}

// mayBegin reports whether an action may begin now. A pull may at any time. Hooks
// and stops commit to what was decided, so that is on disk first, but for the end
// of a pod, which a full disk does not hold up.
func (s *Syncer) mayBegin(a plan.Action) bool {
	if a.Op == plan.OpPullImage {
		return true
	}
	return !s.storeFirst() || s.disk.failure != nil && s.record.Phase != pod.PhaseSyncing
}

// hookSlack is what a preStop hook gets beyond its grace before the worker ends it.
// The planner does so on time, but makes no plan while the pod cannot be looked at.
const hookSlack = time.Second

func (s *Syncer) startAction(now pod.Timestamp, a plan.Action) {
	if a.Op == plan.OpPullImage {
		if spec, _ := pod.Find(&s.pod.Spec, a.Container); spec == nil {
			return
		}
	} else {
		s.actions.begun[a.ID] = true
	}
	s.actions.running = append(s.actions.running, running{
		action: a, wanted: true, until: now.Add(time.Duration(a.GraceSeconds) * time.Second),
	})
	start := StartAction{Action: a, Observed: s.plannedFrom}
	if a.Op == plan.OpPreStop {
		start.Timeout = s.record.Container(a.Container).PreStop.Until.Until(now) + hookSlack
	}
	s.do(start)
}

// actionEnded takes in how an action ended; only the next plan may ask for it again.
// What was stopped has to be looked at before anything else is done.
func (s *Syncer) actionEnded(now pod.Timestamp, r ActionResult) {
	a := r.Action
	i := s.actions.find(KeyOf(a))
	of := s.actions.running[i]
	s.actions.running = slices.Delete(s.actions.running, i, i+1)
	s.actions.wanted = slices.DeleteFunc(slices.Clone(s.actions.wanted), func(other plan.Action) bool { return KeyOf(other) == KeyOf(a) })
	if a.Op == plan.OpStopContainer {
		// What else was planned came from a view before this (INV-13).
		s.actedAt, s.lookAgain, s.actions.wanted = latest(s.actedAt, r.Ended), true, nil
		if r.Err == nil {
			r.Err = s.actions.stopped(a.ID)
		}
	}
	if !of.wanted && a.Op == plan.OpPullImage {
		return
	}
	if s.leaving && pod.ClassOf(r.Err) == pod.ClassCancelled {
		if of.wanted {
			s.cutOff(a) // the next agent has to know that it did not come to its end
		}
		return
	}
	result := plan.Result{Action: a, Err: r.Err, Image: r.Image.Ref}
	s.record = plan.ApplyResults(s.record, []plan.Result{result}, s.settings.Limits(), now)
	if e, ok := actionEvent(r); ok {
		s.event(e)
	}
}

// cutOff notes that an action ended with the agent.
func (s *Syncer) cutOff(a plan.Action) {
	rec, replaced := plan.CutOff(s.record, s.pod, a)
	if !replaced {
		return
	}
	s.record = rec
	s.event(plan.Event{
		Container: a.Container, Type: corev1.EventTypeWarning, Reason: plan.ReasonPostStartFailed,
		Message: "PostStart hook was cut off since nodelet ends; the container is restarted by the next one",
	})
}

// stopped counts how often the runtime said that it stopped an instance. One that goes on
// running according to the runtime itself was not stopped.
func (a *actions) stopped(id string) error {
	a.stops[id]++
	if a.stops[id] <= repeatsFree {
		return nil
	}
	return pod.Errorf(pod.ClassDeadline, "", "the container runtime says that it stopped container %s, and that it runs", id)
}

// takeBack drops the decision to stop an instance that neither is on disk nor was
// acted on, since the disk did not take it: what is wanted may be something else
// by now, and the next plan decides anew.
func (s *Syncer) takeBack() {
	begun := s.actions.begun
	maps.DeleteFunc(begun, func(id string, _ bool) bool {
		_, there := s.observed.ByID(id)
		return !there
	})
	for name, cr := range s.record.Containers {
		before := s.disk.record.Containers[name]
		changed := false
		if cr.Replacing != "" && cr.Replacing == cr.Running && cr.Replacing != before.Replacing && !begun[cr.Replacing] {
			cr.Replacing, changed = before.Replacing, true
		}
		if id := cr.PreStop.ContainerID; id != "" && cr.PreStop.Mine && id != before.PreStop.ContainerID && !begun[id] {
			cr.PreStop, changed = before.PreStop, true
		}
		if changed {
			s.record = s.record.Clone()
			s.record.SetContainer(name, cr)
		}
	}
}
