package revision

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"nodelet.dev/nodelet/internal/controller/minready"
	"nodelet.dev/nodelet/internal/pod"
)

// health is the health of one pod.
type health int

const (
	idle      health = iota // nothing counts: the pod is stopped, restarts, or waits for others
	blocked                 // it is down, and waits for an image, an object or room
	starting                // its deadline runs
	ready                   // but not yet for long enough
	available               // which outweighs all other pods
	broken                  // a container keeps crashing or cannot be created
	overdue                 // its deadline has passed
)

// crashCount holds the crashes of one container in this turn.
type crashCount struct {
	// Next is the first attempt whose end has not been seen, and Times has the latest crashes that count.
	Next  uint32          `json:"next"`
	Times []pod.Timestamp `json:"times,omitempty"`
	// Reason describes the last of them. It is cleared when the pod is available again.
	Reason string `json:"reason,omitempty"`
	// Uncounted has the latest crashes since then, which did not count.
	Uncounted []uncountedCrash `json:"excused,omitempty"`
}

type uncountedCrash struct {
	At         pod.Timestamp `json:"at"`
	Dependency string        `json:"by"`
}

// appendLatest returns a new list of the last maxCrashes elements.
func appendLatest[T uncountedCrash | pod.Timestamp](list []T, last T) []T {
	return append(slices.Clip(list[max(0, len(list)-maxCrashes+1):]), last)
}

func crashKey(p *Pod, c Container) string { return string(p.UID) + "/" + c.NameInPod }

// judged returns the containers that a pod's revision answers for.
func (p *Pod) allContainers() []Container { return slices.Concat(p.Containers, p.Sidecars) }

// countCrashes counts the new crashes of the pods whose revision has its turn.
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
				count.Reason = ""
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

// isNewCrash reports whether an exit is a crash of the revision in this turn.
func (j *judge) isNewCrash(c Container, crash Crash) bool {
	beforeTurn := crash.At.BootID == j.Observed.Since.BootID && crash.At.Before(j.Observed.Since)
	beganTrial := j.newStart && c.differs(j.LastGood().Containers[c.Name])
	byDesign := crash.Clean && (j.Candidate != nil || j.StartsFromGood())
	return (!beforeTurn || beganTrial) && !byDesign && !slices.Contains(j.Outdated, crash.ContainerID)
}

// addCrash counts a crash unless it has an excuse. A neighbour that has crashed since was no excuse: pods that a release breaks
// together would otherwise excuse one another, and each excused crash doubles the back-off before the rollback.
func (j *judge) addCrash(count *crashCount, p *Pod, c Container, crash Crash) {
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
	count.Times, count.Reason, count.Uncounted = appendLatest(count.Times, crash.At), crash.Reason, nil
}

// healthOf returns the health on a pod whose revision has its turn, and its failure if it is blocked, broken or overdue.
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
		failure := NewFailure(p.name(), Container{}, "cannot start: "+why)
		failure.Waiting = true
		return blocked, failure
	}
	switch {
	case p.ready():
		return ready, nil
	case !p.isStarting():
		return idle, nil
	}
	if failure := j.missedDeadline(p); failure != nil {
		return overdue, failure
	}
	return starting, nil
}

func (j *judge) containerFailure(p *Pod) *Failure {
	for _, c := range p.allContainers() {
		count := j.Observed.Crashes[crashKey(p, c)]
		switch {
		case c.CreateError != "":
			return NewFailure(p.name(), c, "cannot be created: "+c.CreateError)
		case count.Reason == "":
		case j.State == Retry:
			return NewFailure(p.name(), c, "exited in a retry, with "+count.Reason)
		case len(count.Times) == maxCrashes && count.Times[0].Since(count.Times[maxCrashes-1]) <= crashWindow:
			return NewFailure(p.name(), c, fmt.Sprintf("exited %d times, last with %s", maxCrashes, count.Reason))
		}
	}
	return nil
}

func (j *judge) missedDeadline(p *Pod) *Failure {
	unready, found := p.firstUnready()
	if !found && !p.Down {
		return nil // it only finishes an update, such as by draining a slot
	}
	deadline := j.deadlineFor(unready)
	if deadline == 0 || !j.confirmedAfter(p, cmp.Or(j.Observed.StartingSince, j.in.Now), deadline) {
		return nil
	}
	cause := fmt.Sprintf("did not become ready within the progress deadline of %s", deadline)
	if j.retriesAfterDeadline() {
		cause = fmt.Sprintf("did not become ready within the progress deadline, nor in a retry of %s", deadline)
	}
	failure := NewFailure(p.name(), unready, cause)
	failure.Overdue = j.Observed.Crashes[crashKey(p, unready)].Reason == ""
	return failure
}

func (j *judge) retriesAfterDeadline() bool {
	return j.State == Retry && j.Failure != nil && j.Failure.Overdue
}

// deadlineFor returns how long a pod may wait for a container, zero for no limit.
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

// isStarting reports whether time counts against a pod's revision. It does not while the pod waits for something else.
func (p *Pod) isStarting() bool {
	has := func(is func(Container) bool) bool { return slices.ContainsFunc(p.allContainers(), is) }
	_, hasUnready := p.firstUnready()
	if p.blockedBy() != "" || has(func(c Container) bool { return c.Pulling }) || p.Down && p.OthersMayBeAtFault && !hasUnready {
		return false
	}
	return has(func(c Container) bool { return c.Started })
}

func (p *Pod) firstUnready() (unready Container, found bool) {
	for _, c := range p.allContainers() {
		if c.Started && !c.Ready {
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

func (j *judge) restarts(p *Pod) bool {
	return slices.ContainsFunc(p.Containers, func(c Container) bool { return slices.Contains(j.Outdated, c.ID) })
}

func (j *judge) isAvailable(p *Pod) bool {
	return p.ready() && !j.restarts(p) && j.confirmedAfter(p, p.ReadySince, p.MinReady)
}

// confirmedAfter reports whether the runtime has confirmed a pod's status after a period, which it cannot during an outage.
// Otherwise it schedules that check.
func (j *judge) confirmedAfter(p *Pod, since pod.Timestamp, period time.Duration) bool {
	return j.requeue.WasReadyFor(minready.Readiness{Pod: p.Key, ReadySince: since, InspectedAt: p.InspectedAt}, period, j.in.Now)
}
