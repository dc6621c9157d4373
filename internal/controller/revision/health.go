package revision

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"nodelet.dev/nodelet/internal/controller/minready"
	"nodelet.dev/nodelet/internal/pod"
)

// health is the condition of one pod, reduced to what matters for its revision.
type health int

const (
	// idle means that the pod says nothing about its revision. It is stopped, is about to restart, or is still pulling its image.
	idle health = iota
	// blocked means that the pod is down, and cannot start: its pull has failed, an object is missing, or the node has no room.
	blocked
	// starting means that a container has started, and that the pod is not ready. The deadline is running.
	starting
	// ready means that the pod is ready, but not yet for MinReady.
	ready
	// available means that the pod has been ready for MinReady. While one pod is available, its revision cannot fail.
	available
	// broken means that a container has crashed too often, or cannot be created.
	broken
	// overdue means that the pod has not become ready within the deadline.
	overdue
)

// crashCount holds the crashes of one container since the state began.
type crashCount struct {
	// Next is the number of the first attempt whose end has not been seen, so that no crash is counted twice.
	Next uint32 `json:"next"`
	// Times has the times of the latest crashes that count.
	Times []pod.Timestamp `json:"times,omitempty"`
	// Reason describes the last crash that counts. It is cleared when the pod is available again. While it is "", the crashes in
	// Times do not fail the revision, but they are counted together with the next crash.
	Reason string `json:"reason,omitempty"`
	// Brief is Reason without the runtime's message. Earlier nodelet versions did not store it.
	Brief string `json:"brief,omitempty"`
	// Short is [Crash.ShortReason]. Earlier nodelet versions did not store it.
	Short string `json:"short,omitempty"`
	// Uncounted has the latest crashes that did not count, since the last crash that did.
	Uncounted []uncountedCrash `json:"excused,omitempty"`
}

// uncountedCrash is a crash that did not count, because a pod or container that it may depend on was still starting.
type uncountedCrash struct {
	At         pod.Timestamp `json:"at"`
	Dependency string        `json:"by"`
}

// appendLatest returns a new list of the last maxCrashes elements.
func appendLatest[T uncountedCrash | pod.Timestamp](list []T, last T) []T {
	return append(slices.Clip(list[max(0, len(list)-maxCrashes+1):]), last)
}

func crashKey(p *Pod, c Container) string { return string(p.UID) + "/" + c.NameInPod }

// allContainers returns the containers whose crashes count against a pod's revision.
func (p *Pod) allContainers() []Container { return slices.Concat(p.Containers, p.Sidecars) }

// countCrashes adds the new crashes of the pods to the counts of the current state.
func (j *judge) countCrashes(pods []*Pod) {
	var counts map[string]crashCount
	for _, p := range pods {
		for _, c := range p.allContainers() {
			count := j.Observed.Crashes[crashKey(p, c)]
			for _, crash := range c.Crashes {
				if crash.Attempt >= count.Next && j.isNewCrash(c, crash) {
					j.addCrash(&count, p, c, crash)
				}
				count.Next = max(count.Next, crash.Attempt+1)
			}
			if count.Reason != "" && j.isAvailable(p) {
				count.Reason, count.Brief, count.Short = "", "", ""
			}
			if count.Next > 0 {
				if counts == nil {
					counts = map[string]crashCount{}
				}
				counts[crashKey(p, c)] = count
			}
		}
	}
	j.Observed.Crashes = counts
}

// isNewCrash reports whether an exit counts as a crash of the revision in the current state. These exits do not count:
//
//   - an exit from before the state began, unless the start of that very container has begun the trial;
//   - an exit with code 0, if a pod has been available in this trial, or if the container runs the good revision;
//   - the exit of a container that is Outdated, and so was stopped for a restart.
func (j *judge) isNewCrash(c Container, crash Crash) bool {
	beforeState := crash.At.BootID == j.Observed.Since.BootID && crash.At.Before(j.Observed.Since)
	beganTrial := j.newStart && c.differs(j.LastGood().Containers[c.Name])
	byDesign := crash.Clean && (j.Candidate != nil || j.StartsFromGood())
	isExcused := byDesign || slices.Contains(j.Outdated, crash.ContainerID)
	return (!beforeState || beganTrial) && !isExcused
}

// addCrash counts a crash, unless something that the program may depend on is still starting: another container of the pod, or a
// pod of another workload in the same file, such as a database. The other replicas of the workload do not matter.
//
// If that other pod crashes too, the uncounted crashes count after all. Otherwise two pods that one release breaks would keep each
// other's crashes from counting, and each uncounted crash would double the restart back-off before the rollback.
func (j *judge) addCrash(count *crashCount, p *Pod, c Container, crash Crash) {
	if j.isRecovering() {
		j.Observed.AvailableSince = pod.Timestamp{}
	}
	// Even a crash that does not count toward a rollback keeps the rollout from completing. A smoke test that crashes the release is a
	// neighbour that is starting.
	j.CrashedAfterServing = j.CrashedAfterServing || j.Candidate != nil
	var neighbours Neighbours
	if j.in.Neighbours != nil {
		neighbours = j.in.Neighbours(p.Key)
	}
	j.Observed.StartingDependency = cmp.Or(c.StartingSibling, neighbours.Starting)
	if j.Observed.StartingDependency != "" {
		count.Uncounted = appendLatest(count.Uncounted, uncountedCrash{At: crash.At, Dependency: j.Observed.StartingDependency})
		return
	}
	for _, earlier := range count.Uncounted {
		if slices.Contains(neighbours.Crashed, earlier.Dependency) {
			count.Times = appendLatest(count.Times, earlier.At)
		}
	}
	count.Times, count.Uncounted = appendLatest(count.Times, crash.At), nil
	count.Reason, count.Brief, count.Short = crash.Reason, crash.Reason, crash.ShortReason
	if crash.Quote != "" {
		count.Reason += ": " + crash.Quote
	}
}

// healthOf returns the health of a pod. For a pod that is blocked, broken or overdue, it also returns the cause.
func (j *judge) healthOf(p *Pod) (health, *Failure) {
	if p.Suspended || j.restarts(p) {
		return idle, nil
	}
	if j.isAvailable(p) {
		return available, nil
	}
	if failure := j.containerFailure(p); failure != nil {
		return broken, failure
	}
	if why := p.blockedBy(); why != "" && !p.Surge {
		failure := NewFailure(p.name(), Container{}, "cannot start").ending(": "+why, "")
		failure.Waiting = true
		for _, c := range p.allContainers() {
			failure.Awaited = cmp.Or(failure.Awaited, c.Awaited)
		}
		return blocked, failure
	}
	switch {
	case p.ready():
		return ready, nil
	case p.Stopping, !p.isStarting():
		return idle, nil
	}
	if failure := j.missedDeadline(p); failure != nil {
		return overdue, failure
	}
	return starting, nil
}

// containerFailure returns the failure of the first container that cannot be created or has crashed too often, or nil. In a Retry,
// and for a release that has failed before, one crash is enough. Otherwise it takes maxCrashes within crashWindow.
func (j *judge) containerFailure(p *Pod) *Failure {
	for _, c := range p.allContainers() {
		count := j.Observed.Crashes[crashKey(p, c)]
		switch {
		case c.CreateError != "":
			return NewFailure(p.name(), c, "cannot be created").ending(": "+c.CreateError, "")
		case count.Reason == "":
		case j.State == Retry:
			return count.failure(p, c, "exited in a retry, with ")
		case j.isRecovering():
			return count.failure(p, c, "exited again, with ")
		case len(count.Times) == maxCrashes && count.Times[0].Since(count.Times[maxCrashes-1]) <= crashWindow:
			return count.failure(p, c, fmt.Sprintf("exited %d times, last with ", maxCrashes))
		}
	}
	return nil
}

// failure returns the failure of a container whose cause is the given text, followed by the reason of its last crash.
func (count crashCount) failure(p *Pod, c Container, text string) *Failure {
	failure := NewFailure(p.name(), c, text).ending(count.Reason, cmp.Or(count.Brief, "an error"))
	if count.Short != "" {
		failure.ShortCause = text + count.Short
	}
	return failure
}

// missedDeadline returns a failure if the pod has not become ready in time, or nil.
func (j *judge) missedDeadline(p *Pod) *Failure {
	unready, found := p.firstUnready()
	if !found && !p.Down {
		return nil // the pod is serving, and only finishes an update, such as by draining a slot
	}
	deadline := j.deadlineFor(unready)
	if deadline == 0 || !j.confirmedAfter(p, cmp.Or(j.Observed.StartingSince, j.in.Now), deadline) {
		return nil
	}
	cause := fmt.Sprintf("did not become ready within the progress deadline of %s", deadline)
	switch {
	case p.AwaitsListener:
		cause = fmt.Sprintf("did not listen on the target port of its Service within %s", deadline)
	case j.Candidate != nil:
		cause = fmt.Sprintf("stayed unready for %s, although the release had been serving", deadline)
	case j.retriesAfterDeadline():
		cause = fmt.Sprintf("did not become ready within the progress deadline, nor in a retry of %s", deadline)
	}
	failure := NewFailure(p.name(), unready, cause+unready.describeProbes())
	failure.Overdue = j.Observed.Crashes[crashKey(p, unready)].Reason == ""
	if failure.Overdue && unready.describeProbes() != "" {
		failure.Evidence.ProbedPod = unready.PodUID
	}
	if failure.Overdue && p.AwaitsListener {
		failure.DidNotListen, failure.ListenedElsewhere = true, p.ListensElsewhere
	}
	return failure
}

func (j *judge) retriesAfterDeadline() bool {
	return j.State == Retry && j.Failure != nil && j.Failure.Overdue
}

// deadlineFor returns how long a pod may wait for a container to become ready, or zero for no limit. A program that starts slowly
// gets at least twice the time that the good revision needed. The retry after a missed deadline gets only that time, or
// minRetryDeadline if that is longer, so that it does not cause another long outage.
func (j *judge) deadlineFor(c Container) time.Duration {
	good := j.LastGood()
	switch {
	case j.in.Deadline == 0:
		return 0
	case j.retriesAfterDeadline():
		return max(minRetryDeadline, 2*good.Startup)
	case c.Set != "" && good.Sets.Excludes(c.Set):
		return c.Deadline
	}
	return max(j.in.Deadline, 2*good.Startup)
}

// isStarting reports whether the deadline is running for a pod. The deadline does not run while the pod waits for something that is
// not the fault of its revision, such as a pull.
func (p *Pod) isStarting() bool {
	has := func(is func(Container) bool) bool { return slices.ContainsFunc(p.allContainers(), is) }
	_, hasUnready := p.firstUnready()
	isPulling := has(func(c Container) bool { return c.Pulling })
	waitsForOthers := p.Down && p.OthersMayBeAtFault && !hasUnready
	if p.blockedBy() != "" || isPulling || waitsForOthers {
		return false
	}
	return has(func(c Container) bool { return c.Started })
}

func (p *Pod) firstUnready() (unready Container, found bool) {
	for _, c := range p.allContainers() {
		shouldListen := p.AwaitsListener && !c.Init
		if c.Started && (!c.Ready || shouldListen) {
			return c, true
		}
	}
	return Container{}, false
}

// blockedBy returns what a pod waits for, or "".
func (p *Pod) blockedBy() (why string) {
	if p.Unadmitted {
		return "the node has not admitted it"
	}
	for _, c := range p.allContainers() {
		why = cmp.Or(why, c.Blocked)
	}
	return why
}

// restarts reports whether a container of the pod is about to be restarted, because it is Outdated.
func (j *judge) restarts(p *Pod) bool {
	return slices.ContainsFunc(p.Containers, func(c Container) bool { return slices.Contains(j.Outdated, c.ID) })
}

func (j *judge) isAvailable(p *Pod) bool {
	return p.ready() && !j.restarts(p) && j.confirmedAfter(p, p.ReadySince, p.MinReady)
}

// confirmedAfter reports whether a period is over, and the runtime has confirmed the pod's status since its end. The clock alone is
// not enough, because the status does not change during an outage of the runtime. If the result is false, confirmedAfter schedules
// the check.
func (j *judge) confirmedAfter(p *Pod, since pod.Timestamp, period time.Duration) bool {
	return j.requeue.WasReadyFor(minready.Readiness{Pod: p.Key, ReadySince: since, InspectedAt: p.InspectedAt}, period, j.in.Now)
}
