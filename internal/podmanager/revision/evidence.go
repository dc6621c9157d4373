package revision

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"nodelet.dev/nodelet/internal/apis/apps"
	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/podmanager/minready"
)

// DefaultDeadline applies where no field sets one. It is a Deployment's default.
const DefaultDeadline = 10 * time.Minute

const (
	// maxExits is the number of exits of one container that fails its revision.
	maxExits = 3
	// maxBlockedTime is how long a pod may be down while it waits for something that the good revision may not need.
	maxBlockedTime = 15 * time.Second
	// maxSiblingStart is how long a starting container excuses the exits of another in its pod.
	maxSiblingStart = 2 * time.Minute
	// dependencyCheckPeriod is how often a container with excused exits checks whether its dependencies have started.
	dependencyCheckPeriod = 2 * time.Second
)

// evidence is what has been observed of the revision that is being judged. It is stored, so a reboot resets no count.
type evidence struct {
	// Exits has an entry for each container that has exited, by pod UID and name.
	Exits map[string]exitCount `json:"exits,omitempty"`
	// WasAvailable means that a pod has been available with the revision.
	WasAvailable bool `json:"wasAvailable,omitempty"`
	// StartingSince is the start of the deadline, and BlockedSince that of maxBlockedTime. Each is zero while it is stopped.
	StartingSince pod.Timestamp `json:"startingSince,omitzero"`
	BlockedSince  pod.Timestamp `json:"blockedSince,omitzero"`
}

type exitCount struct {
	// Of identifies the revision that Count applies to.
	Of    string `json:"of,omitempty"`
	Count int    `json:"count,omitempty"`
	// Next is the first attempt whose exit has not been seen.
	Next uint32 `json:"next"`
	// Reason describes the last exit that counted. It is cleared when the pod is available again.
	Reason string `json:"reason,omitempty"`
	// Excuse names the possible dependency that was starting when it exited.
	Excuse string `json:"excuse,omitempty"`
}

// reset forgets the evidence, except which exits have been seen. e may be nil.
func (e *evidence) reset() {
	if e == nil {
		return
	}
	for key, exits := range e.Exits {
		e.Exits[key] = exitCount{Next: exits.Next}
	}
	*e = evidence{Exits: e.Exits}
}

// DeadlineRuns reports whether a revision will fail unless it becomes available in time.
func (h *History) DeadlineRuns() bool { return h.Evidence != nil && !h.Evidence.StartingSince.IsZero() }

func exitKey(p *Pod, c Container) string { return string(p.UID) + "/" + c.NameInPod }

// countExits counts the exits that it has not seen yet.
func (j *judge) countExits() {
	releasing := j.Desired.Template != j.LastGood().Template || len(j.pods(j.onTrial)) > 0
	if !releasing && !j.onProbation() && j.Failure == nil {
		j.Evidence = nil
		return
	}
	begins := j.Evidence == nil
	if begins {
		j.Evidence = &evidence{}
	}
	var all map[string]exitCount
	for i := range j.in.Pods {
		p := &j.in.Pods[i]
		for _, c := range j.judged(p) {
			// Exits from before the release do not count, except those that have started it.
			old := begins && !c.differs(j.LastGood().Containers[c.Name]) && !j.isAdded(c)
			if exits := j.addExits(p, c, old); exits.Next > 0 {
				if all == nil {
					all = map[string]exitCount{}
				}
				all[exitKey(p, c)] = exits
			}
		}
	}
	j.Evidence.Exits = all
}

func (j *judge) addExits(p *Pod, c Container, old bool) exitCount {
	exits := j.Evidence.Exits[exitKey(p, c)]
	of := p.Template + " " + c.ImageID + " " + c.ValuesHash
	if exits.Of != of && c.ID != "" {
		exits = exitCount{Next: exits.Next}
	}
	for _, exit := range c.Exits {
		switch {
		case exit.Attempt < exits.Next, old, slices.Contains(j.Outdated, exit.ContainerID):
		case exit.Killed && (j.Proves(p) || c.Set != "" && !j.isAdded(c)): // for its load or its dependencies, which a rollback does not change
		case exits.Excuse != "", j.awaitsDependency(p, c): // the run after an excused one may have begun too early as well
			exits.Of, exits.Excuse = of, cmp.Or(j.awaitedDependency(p, c), exits.Excuse)
		default:
			exits.Of, exits.Reason = of, exit.Reason
			exits.Count++
		}
		exits.Next = max(exits.Next, exit.Attempt+1)
	}
	return j.afterRecovery(p, c, exits)
}

// afterRecovery updates the count of a container whose pod is available again, or whose dependencies have started.
func (j *judge) afterRecovery(p *Pod, c Container, exits exitCount) exitCount {
	inBackoff := len(c.Exits) > 0 && c.Exits[len(c.Exits)-1].ContainerID == c.ID
	switch {
	case exits.Reason == "" && exits.Excuse == "":
	case j.available(p):
		exits.Reason, exits.Excuse = "", ""
		if j.Failure != nil && !j.onProbation() { // only a crash loop fails a revision that has served for long
			exits.Count = 0
		}
	case exits.Excuse == "" || !inBackoff || j.awaitsDependency(p, c):
	default: // the back-off that it has built up meanwhile would delay its recovery, or the verdict
		j.Outdated = append(j.Outdated, c.ID)
		exits.Excuse = ""
	}
	return exits
}

// findFailure returns why the revision of some pods has failed, or nil. One available pod outweighs all others.
func (j *judge) findFailure(pods []*Pod) *Failure {
	if slices.ContainsFunc(pods, j.available) {
		j.Evidence.WasAvailable = true
		j.Evidence.StartingSince = pod.Timestamp{}
		return nil
	}
	for _, p := range pods {
		for _, c := range j.judged(p) {
			switch exits := j.Evidence.Exits[exitKey(p, c)]; {
			case p.Suspended:
			case c.CreateError != "":
				return NewFailure(p.name(), c, "cannot be created: "+c.CreateError)
			case exits.Count >= maxExits && exits.Reason != "":
				return NewFailure(p.name(), c, fmt.Sprintf("exited %d times, last with %s", exits.Count, exits.Reason))
			}
		}
	}
	return j.findOverdue(pods)
}

// findOverdue returns a failure if pods have been starting for longer than the deadline.
func (j *judge) findOverdue(pods []*Pod) *Failure {
	starting := slices.DeleteFunc(slices.Clone(pods), func(p *Pod) bool { return !j.isStarting(p) || j.deadline(p) == 0 })
	j.runTimer(&j.Evidence.StartingSince, len(starting) > 0)
	if !j.DeadlineRuns() || slices.ContainsFunc(pods, (*Pod).ready) { // a ready pod may finish its minReadySeconds
		return nil
	}
	for _, p := range starting {
		var unready Container
		if i := slices.IndexFunc(j.judged(p), isUnready); i >= 0 {
			unready = j.judged(p)[i]
		} else if !p.Down {
			continue // it only finishes an update, such as by draining a slot
		}
		if j.confirmedAfter(p, j.Evidence.StartingSince, j.deadline(p)) {
			failure := NewFailure(p.name(), unready, fmt.Sprintf("did not become ready within the progress deadline of %s", j.deadline(p)))
			failure.Overdue = true
			return failure
		}
	}
	return nil
}

// deadline returns how long a pod may take to start, zero for no limit. If it waits only for a sidecar, the deadline of
// that set applies, unless the set is an old one and the workload has its own.
func (j *judge) deadline(p *Pod) time.Duration {
	all := j.judged(p)
	if i := slices.IndexFunc(all, isUnready); i >= 0 && all[i].Set != "" && (j.isAdded(all[i]) || j.in.Deadline == 0) {
		return all[i].Deadline
	}
	if good := j.LastGood(); p.Template == good.Template && !good.Sets.Covers(p.Sets) { // only its sets have changed
		return cmp.Or(j.in.Deadline, DefaultDeadline)
	}
	return j.in.Deadline
}

// isStarting reports whether time counts against a pod's revision. It does not while the pod waits for something else.
func (j *judge) isStarting(p *Pod) bool {
	has := func(is func(Container) bool) bool { return slices.ContainsFunc(j.judged(p), is) }
	switch {
	case p.Suspended, j.blocked(p) != "", has(func(c Container) bool { return c.Pulling }):
		return false
	case has(func(c Container) bool { return len(c.Exits) > 0 && j.awaitsDependency(p, c) }):
		return false
	case p.Down && !has(isUnready) && !p.OnlyChange: // it waits for the containers of another revision
		return false
	case j.Proves(p) && has(wasKilled): // like the kill, the back-off after it does not count
		return false
	case j.Failure != nil && j.Evidence.WasAvailable && !j.onTrial(p) && !j.onProbation():
		// A failed probe is no reason to retry a bad release.
		return has(func(c Container) bool { return j.Evidence.Exits[exitKey(p, c)].Reason != "" })
	}
	return has(func(c Container) bool { return c.Started })
}

func isUnready(c Container) bool { return c.Started && !c.Ready }
func wasKilled(c Container) bool { return len(c.Exits) > 0 && c.Exits[len(c.Exits)-1].Killed }

// findBlocked returns a failure that only postpones the revision, if a pod is down while it waits for something.
func (j *judge) findBlocked(pods []*Pod) *Failure {
	i := slices.IndexFunc(pods, func(p *Pod) bool { return j.blocked(p) != "" && !p.Suspended && !p.Surge })
	blocked := i >= 0 && j.in.OnFailure != apps.OnFailureHold
	held, limit := len(j.Held) > 0, maxBlockedTime
	if held { // only a Deployment's deadline overrides the rule for data
		limit = j.in.Deadline
		blocked = blocked && limit > 0 && j.deadlineEndsHold()
	}
	j.runTimer(&j.Evidence.BlockedSince, blocked)
	if !blocked || !j.elapsed(j.Evidence.BlockedSince, limit) {
		return nil
	}
	failure := NewFailure(pods[i].name(), Container{}, "cannot start: "+j.blocked(pods[i]))
	failure.Waiting, failure.Overdue = true, held
	return failure
}

// blocked returns what a pod waits for, or "".
func (j *judge) blocked(p *Pod) (why string) {
	if p.Unadmitted {
		return "the node has not admitted it"
	}
	for _, c := range j.judged(p) {
		why = cmp.Or(why, c.Blocked)
	}
	return why
}

// runTimer starts or stops a timer. A reboot starts it again, because downtime of the node says nothing about a revision.
func (j *judge) runTimer(since *pod.Timestamp, runs bool) {
	switch {
	case !runs:
		*since = pod.Timestamp{}
	case since.IsZero() || since.BootID != j.in.Now.BootID:
		*since = j.in.Now
	}
}

// confirmedAfter reports whether the runtime has confirmed a pod's status after a period, which it cannot during an outage.
func (j *judge) confirmedAfter(p *Pod, since pod.Timestamp, period time.Duration) bool {
	return j.requeue.WasReadyFor(minready.Readiness{Pod: p.Pod, ReadySince: since, InspectedAt: p.InspectedAt}, period, j.in.Now)
}

// NewFailure returns the failure of a container, or of the whole pod if c is zero.
func NewFailure(podName string, c Container, cause string) *Failure {
	return &Failure{
		RevisionFailure: apps.RevisionFailure{Pod: podName, Container: c.NameInPod, Cause: cause},
		ImageID:         c.ImageID, Set: c.Set, LogPath: c.LogPath,
	}
}
