package lifecycle

import (
	"time"

	"k8s.io/utils/ptr"

	"nodelet.dev/nodelet/internal/host/backoff"
)

// Period is the interval of republishing, of statistics and of checks for an expansion.
const Period = time.Minute

// Op is an operation on a volume.
type Op string

// The operations.
const (
	None             Op = ""
	Stage            Op = "NodeStageVolume"
	Publish          Op = "NodePublishVolume"
	Republish        Op = "republish"
	Unpublish        Op = "NodeUnpublishVolume"
	Unstage          Op = "NodeUnstageVolume"
	ExpandAndMeasure Op = "check"  // expand the volume if needed, and measure it
	DeleteCheckpoint Op = "forget" // delete the checkpoint; the volume may then be detached
)

// Step is an operation and, except for Unstage and DeleteCheckpoint, the publication that it is for.
type Step struct {
	Op          Op
	Publication *Publication
}

// Capabilities are the node capabilities of a driver. The zero value is a driver that is not registered.
type Capabilities struct{ Registered, Stage, Stats, Expand, MultiWriter, MountGroup bool }

// Next returns the next step. If there is none, wake is when to call again, or zero if only a request can cause one.
func (v *Volume) Next(now time.Time, driver Capabilities) (step Step, wake time.Time) {
	var first *Publication
	for _, u := range v.Publications {
		if u.Pending() && (first == nil || u.position < first.position) {
			first = u
		}
	}
	switch {
	case first != nil && first.request == Publish && v.needsStage(driver):
		return Step{Stage, first}, wake
	case first != nil:
		return Step{first.request, first}, wake
	case len(v.Publications) > 0 && !driver.Registered:
		return step, wake
	case len(v.Publications) > 0:
		return v.nextPeriodicStep(now, driver)
	case now.Before(v.retryAt):
		return step, v.retryAt
	case v.Staging.State != Absent:
		return Step{Op: Unstage}, wake // INV-34: no publication is left
	}
	return Step{Op: DeleteCheckpoint}, wake
}

func (v *Volume) needsStage(driver Capabilities) bool {
	return driver.Stage && v.Staging.Path != "" && v.Staging.State != Done
}

func (v *Volume) nextPeriodicStep(now time.Time, driver Capabilities) (step Step, wake time.Time) {
	due := func(at time.Time) bool {
		if now.Before(at) && (wake.IsZero() || at.Before(wake)) {
			wake = at
		}
		return !now.Before(at)
	}
	var toCheck *Publication
	for _, u := range v.Publications {
		if !u.Ready() {
			continue
		}
		if ptr.Deref(u.Spec.Driver.RequiresRepublish, false) && !v.needsStage(driver) && due(u.republishAt) {
			return Step{Republish, u}, time.Time{}
		}
		if toCheck == nil || toCheck.Spec.ReadOnly { // only a writable mount can be expanded
			toCheck = u
		}
	}
	if toCheck != nil && (driver.Stats || driver.Expand && !toCheck.Inline) && due(v.checkAt) {
		return Step{ExpandAndMeasure, toCheck}, time.Time{}
	}
	return step, wake
}

// Begin records the intent to call the driver (INV-33). It returns false if the step is obsolete; End is then not called.
func (v *Volume) Begin(s Step) (needed bool) {
	switch s.Op {
	case Stage, Publish:
		needed = s.Publication.request == Publish
	case Republish:
		needed = s.Publication.Ready()
	case Unstage, DeleteCheckpoint:
		needed = len(v.Publications) == 0
	default:
		needed = true
	}
	if m := v.affectedMount(s); m != nil && needed {
		m.State = Uncertain
	}
	return needed
}

func (v *Volume) affectedMount(s Step) *Mount {
	switch s.Op {
	case Stage, Unstage:
		return &v.Staging
	case Publish, Unpublish:
		return &s.Publication.Target
	default:
		return nil
	}
}

// RecordFailure records whether the driver's error for a step was final.
func (v *Volume) RecordFailure(s Step, final bool) {
	if s.Op == Publish {
		s.Publication.PublishRejected = final && !s.Publication.Target.Mounted
	}
}

// RollBackIntent reverts Begin for a first Stage or Publish that failed permanently and left nothing at its path. As with the
// kubelet, the driver is then not asked to undo it.
func (v *Volume) RollBackIntent(s Step) {
	v.affectedMount(s).State = Absent
	if s.Op == Publish && s.Publication.request == Unpublish { // the pod was deleted during the call
		v.remove(s.Publication)
	}
}

// End records the result of a step, even one that failed before Begin. mounted is whether the step's path is now a
// mount point. A failed call leaves its path uncertain, unless RollBackIntent was called.
func (v *Volume) End(now time.Time, s Step, mounted bool, err error) {
	u := s.Publication
	switch {
	case s.Op == ExpandAndMeasure:
		v.checkAt = now.Add(Period)
	case s.Op == Republish:
		u.republishAt = now.Add(Period)
	case u == nil && err != nil:
		v.retryAt = now.Add(backoff.Delay(v.failures+1, time.Second, Period))
		v.failures++
	case err != nil:
		if (u.request == Unpublish) == (s.Op == Unpublish) { // otherwise the request has changed and is still open
			u.request, u.Err = None, err
		}
	case s.Op == Stage:
		v.Staging.State, v.Staging.Mounted = Done, mounted
	case s.Op == Publish:
		u.Target.State, u.Target.Mounted, u.PublishRejected, u.Err = Done, mounted, false, nil
		u.republishAt, v.checkAt = now.Add(Period), now
		if u.request == Publish {
			u.request = None
		}
	case s.Op == Unpublish:
		v.remove(u)
	case s.Op == Unstage:
		v.Staging.State = Absent
	}
}
