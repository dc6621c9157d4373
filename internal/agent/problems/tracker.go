package problems

import (
	"cmp"
	"slices"
	"time"

	"nodelet.dev/nodelet/internal/apis/agentapi"
	"nodelet.dev/nodelet/internal/pod"
)

const (
	// confirmDelay is how long a new problem or an outage must last before a notification reports it.
	confirmDelay = time.Minute
	// transientDelay replaces confirmDelay for a state that is expected to pass.
	transientDelay = 5 * time.Minute
	// resolveDelay is how long a problem or an outage must be absent to have ended. Until then the periods of a problem add up,
	// because a crashing pod is ready between its crashes.
	resolveDelay = 5 * time.Minute
)

// Key identifies a problem.
type Key struct{ Kind, Object string }

// KeyOf returns the key of a problem.
func KeyOf(p *agentapi.Problem) Key { return Key{p.Kind, p.Object} }

// Notice is a problem that has lasted long enough for a notification. Neither of its versions has a Detail.
type Notice struct {
	// Confirmed is the last state of the problem that has lasted long enough to be worth a message.
	Confirmed agentapi.Problem
	// Latest is the state that was measured last. It has SeemsOver if the problem was absent.
	Latest agentapi.Problem
	// IsUndecided means that the problem is absent, but not known to be over. Latest then says why.
	IsUndecided bool
}

// IsChanging reports whether the latest state of a problem is not confirmed yet.
func (n Notice) IsChanging() bool { return IsNews(&n.Confirmed, &n.Latest) }

// IsNews reports whether two states of one problem differ in a way that deserves a message. Another cause alone does not, because
// the cause changes with each crash.
func IsNews(before, after *agentapi.Problem) bool {
	return before.SeemsOver != after.SeemsOver || before.Down != after.Down || isLaterRelease(before, after)
}

// isLaterRelease is false for a problem without a release, as stored by nodelet 0.1.0.
func isLaterRelease(before, after *agentapi.Problem) bool {
	return before.Release != 0 && after.Release > before.Release
}

// entry is the history of one condition.
type entry struct {
	// latest is the condition as it was last seen, at seenAt. holds means that the last update has seen it.
	latest agentapi.Problem
	seenAt time.Time
	holds  bool
	// whyUndecided is set if the condition has not been measured since it last held. See [State.WhyUndecided].
	whyUndecided string
	// lasted is the sum of the periods in which the condition has held. downFor is the part of it since the object last served.
	lasted, downFor time.Duration
	// downAt is when the object was last seen down.
	downAt time.Time
	// isListed means that the condition has outlasted its grace period. It is then a problem whenever it returns.
	isListed bool
	// confirmed is [Notice.Confirmed], or nil while the problem is too young for a notification.
	confirmed *agentapi.Problem
}

// Tracker remembers since when conditions hold.
type Tracker struct{ entries map[Key]*entry }

// NewTracker returns a Tracker that continues the confirmed problems of the previous agent.
func NewTracker(confirmed []agentapi.Problem, now time.Time) *Tracker {
	t := &Tracker{entries: map[Key]*entry{}}
	for _, p := range confirmed {
		p.SeemsOver = false
		t.entries[KeyOf(&p)] = &entry{latest: p, seenAt: now, holds: true, downAt: now, isListed: true, confirmed: &p}
	}
	return t
}

// Update takes the conditions that hold now, and returns the problems. Of the conditions with one kind and object, the first counts.
// whyUndecided is [State.WhyUndecided].
func (t *Tracker) Update(found []Finding, whyUndecided func(Key) string, now time.Time) (current []agentapi.Problem) {
	seen := map[Key]bool{}
	for _, f := range found {
		k := KeyOf(&f.Problem)
		if seen[k] {
			continue
		}
		e := cmp.Or(t.entries[k], &entry{latest: agentapi.Problem{Since: now.Truncate(time.Second)}})
		t.entries[k], seen[k] = e, true
		e.observe(f, now)
		if e.isListed = e.isListed || e.lasted >= f.Grace; e.isListed {
			current = append(current, e.latest)
		}
		if e.confirms(f, now) {
			e.confirmed = new(e.latest)
		}
	}
	for k, e := range t.entries {
		if !seen[k] {
			e.observeAbsence(whyUndecided(k), now)
		}
		if now.Sub(e.seenAt) >= resolveDelay {
			delete(t.entries, k)
		}
	}
	slices.SortFunc(current, CompareUrgency)
	return current
}

// observe adds the time since the previous update.
func (e *entry) observe(f Finding, now time.Time) {
	switch elapsed := now.Sub(e.seenAt); {
	case e.confirmed != nil && isLaterRelease(&e.latest, &f.Problem): // its failure is a new problem
		e.lasted, e.downFor = 0, 0
	case e.holds && e.latest.Down:
		e.lasted, e.downFor = e.lasted+elapsed, e.downFor+elapsed
	case e.holds:
		e.lasted += elapsed
	case f.IsTransient: // the outages of several retries do not add up
		e.downFor = 0
	}
	if f.Down {
		e.downAt = now
	} else {
		e.downFor = 0
	}
	f.Since = e.latest.Since
	e.latest, e.seenAt, e.holds, e.whyUndecided = f.Problem, now, true, ""
}

// observeAbsence postpones the end of a condition that is undecided. A condition that already seemed over does not return by that.
func (e *entry) observeAbsence(whyUndecided string, now time.Time) {
	if whyUndecided != "" {
		e.seenAt = now
	}
	if e.isPresent() {
		e.holds, e.whyUndecided = false, whyUndecided
	}
}

func (e *entry) isPresent() bool { return e.holds || e.whyUndecided != "" }

// confirms reports whether the state of a finding has lasted long enough to be worth a message. A new problem is not confirmed during
// a short outage, such as that of a retry, because its message would be outdated within seconds.
func (e *entry) confirms(f Finding, now time.Time) bool {
	delay := confirmDelay
	if f.IsTransient {
		delay = transientDelay
	}
	outageHasLasted := e.downFor >= delay
	switch {
	case e.confirmed == nil || isLaterRelease(e.confirmed, &f.Problem):
		return e.lasted >= max(f.Grace, delay) && (!f.Down || outageHasLasted)
	case f.Down == e.confirmed.Down:
		return true
	case f.Down:
		return outageHasLasted
	}
	return now.Sub(e.downAt) >= resolveDelay
}

// Notices returns the problems for notifications, the most urgent first. It includes the problems that have ended only recently, so
// that a problem which comes and goes is a single message.
func (t *Tracker) Notices() (out []Notice) {
	for _, e := range t.entries {
		if e.confirmed == nil {
			continue
		}
		n := Notice{Confirmed: *e.confirmed, Latest: e.latest, IsUndecided: e.whyUndecided != ""}
		n.Confirmed.Detail, n.Latest.Detail = "", ""
		n.Latest.SeemsOver, n.Latest.Down = !e.isPresent(), e.isPresent() && e.latest.Down
		n.Latest.Cause = cmp.Or(e.whyUndecided, e.latest.Cause)
		out = append(out, n)
	}
	slices.SortFunc(out, func(a, b Notice) int { return CompareUrgency(a.Confirmed, b.Confirmed) })
	return out
}

// CompareUrgency orders problems: outages come first, and problems that seem to be over come last.
func CompareUrgency(a, b agentapi.Problem) int {
	kinds := agentapi.ProblemKinds()
	return cmp.Or(
		pod.CompareBool(a.SeemsOver, b.SeemsOver), pod.CompareBool(b.Down, a.Down),
		cmp.Compare(slices.Index(kinds, a.Kind), slices.Index(kinds, b.Kind)), cmp.Compare(a.Object, b.Object),
	)
}
