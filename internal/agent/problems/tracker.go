package problems

import (
	"cmp"
	"slices"
	"time"

	"nodelet.dev/nodelet/internal/apis/agentapi"
	"nodelet.dev/nodelet/internal/apis/apps"
	"nodelet.dev/nodelet/internal/pod"
)

const (
	// confirmDelay is how long a new problem or an outage must last before a notification reports it.
	confirmDelay = time.Minute
	// transientDelay replaces confirmDelay for a condition that is expected to change soon, such as the outage during a retry.
	transientDelay = 5 * time.Minute
	// resolveDelay is how long a problem or an outage must be absent before it counts as ended. If a problem returns earlier, the
	// periods in which it was present add up, because a crashing pod is ready between its crashes.
	resolveDelay = 5 * time.Minute
	// shortestBreak is how long a problem must be absent to be described as intermittent. A pod without a readiness probe is ready for
	// a moment at each restart, and a workload has no pod while that pod is replaced.
	shortestBreak = 30 * time.Second
)

// Key identifies a problem.
type Key struct{ Kind, Object string }

// KeyOf returns the key of a problem.
func KeyOf(p *agentapi.Problem) Key { return Key{p.Kind, p.Object} }

// Notice is a problem that has lasted long enough for a notification. The field Detail is cleared in both Confirmed and Latest,
// because the details must not leave the machine.
type Notice struct {
	// Confirmed is the last state of the problem that has lasted long enough to be worth a message.
	Confirmed agentapi.Problem
	// Latest is the state of the problem that was measured last. Its field SeemsOver is set if the problem was absent at that time.
	Latest agentapi.Problem
	// IsUndecided means that the problem is absent, but is not known to be over. The Cause of Latest then says why that is not
	// known.
	IsUndecided bool
}

// IsChanging reports whether the latest state of a problem is not confirmed yet.
func (n Notice) IsChanging() bool { return IsNews(&n.Confirmed, &n.Latest) }

// IsNews reports whether two states of one problem differ in a way that deserves a message. A changed cause alone does not
// deserve a message, because the cause changes with each crash.
func IsNews(before, after *agentapi.Problem) bool {
	return before.SeemsOver != after.SeemsOver || before.Down != after.Down || isLaterRelease(before, after)
}

// isLaterRelease reports whether after concerns a later release than before. It is false if before has no release number, which
// is the case for the problems that nodelet 0.1.0 has stored.
func isLaterRelease(before, after *agentapi.Problem) bool {
	return before.Release != 0 && after.Release > before.Release
}

// entry is the history of one condition.
type entry struct {
	// latest is the condition as it was last found. seenAt is when the condition was last found or was last undecided. holds means
	// that the most recent update has found the condition.
	latest agentapi.Problem
	seenAt time.Time
	holds  bool
	// isFailure means that the latest finding had no grace period.
	isFailure bool
	// undecided is the present state of a condition that is absent but may not be over. It is only set if the condition has been
	// undecided ever since it was last found. See [Undecided].
	undecided *agentapi.Problem
	// lasted is the sum of the periods in which the condition was present. downFor is how much of that time the object has been down
	// since it last served.
	lasted, downFor time.Duration
	// downAt is when the object was last seen down.
	downAt time.Time
	// isListed means that the condition has outlasted its grace period. If the condition disappears and returns before the entry is
	// deleted, it is a problem again at once.
	isListed bool
	// confirmed is the last state of the problem that has lasted long enough for a notification. It is nil until some state has
	// lasted that long.
	confirmed *agentapi.Problem
}

// Tracker remembers how long each condition has been present.
type Tracker struct {
	entries map[Key]*entry
	// ordinarySince has the beginning of each ordinary condition that does not count yet.
	ordinarySince map[Key]time.Time
}

// NewTracker returns a Tracker that continues the confirmed problems of the previous agent.
func NewTracker(confirmed []agentapi.Problem, now time.Time) *Tracker {
	t := &Tracker{entries: map[Key]*entry{}}
	for _, p := range confirmed {
		p.SeemsOver = false
		t.entries[KeyOf(&p)] = &entry{
			latest: p, undecided: Undecided(new(State))(p), seenAt: now, holds: true, downAt: now, isListed: true, confirmed: &p,
		}
	}
	return t
}

// Update takes the conditions that are present now, and returns the conditions that have lasted long enough to be problems. If
// several conditions have the same kind and object, only the first counts. Callers pass the result of [Undecided] as undecided.
func (t *Tracker) Update(found []Finding, undecided func(agentapi.Problem) *agentapi.Problem, now time.Time) (current []agentapi.Problem) {
	seen, ordinarySince := map[Key]bool{}, map[Key]time.Time{}
	for _, f := range found {
		k := KeyOf(&f.Problem)
		if seen[k] {
			continue
		}
		since := cmp.Or(t.ordinarySince[k], now)
		e := cmp.Or(t.entries[k], &entry{latest: agentapi.Problem{Since: since.Truncate(time.Second)}})
		if f.IsOrdinary && now.Sub(since) < f.Grace && !e.isWaiting() {
			ordinarySince[k] = since
			continue
		}
		t.entries[k], seen[k] = e, true
		delete(ordinarySince, k)
		if since.Before(now) { // the condition now counts from its beginning
			e.observe(f, since)
		}
		e.observe(f, now)
		if e.isListed = e.isListed || e.lasted >= f.Grace; e.isListed {
			current = append(current, e.latest)
		}
		if e.confirms(f, now) {
			e.confirmed = new(e.latest)
		}
	}
	t.ordinarySince = ordinarySince
	for k, e := range t.entries {
		if !seen[k] {
			e.observeAbsence(undecided(e.latest), now)
		}
		if now.Sub(e.seenAt) >= resolveDelay {
			delete(t.entries, k)
		}
	}
	slices.SortFunc(current, CompareUrgency)
	return current
}

// observe records that the condition is present. If it was also present at the previous update, the time between the updates is
// added to its duration.
func (e *entry) observe(f Finding, now time.Time) {
	// A problem of the previous agent has not lasted yet. Its absence only means that this agent needed some time to find it.
	hasReturned := e.lasted > 0 && !e.isPresent() && now.Sub(e.seenAt) >= shortestBreak
	switch elapsed := now.Sub(e.seenAt); {
	case e.confirmed != nil && isLaterRelease(&e.latest, &f.Problem): // the failure of a later release is a new problem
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
	f.Since, f.Intermittent = e.latest.Since, e.latest.Intermittent || hasReturned
	e.latest, e.seenAt, e.holds, e.undecided = f.Problem, now, true, nil
	e.isFailure = f.Grace == 0
}

// observeAbsence records that the condition was not found. While the condition is undecided, its end is postponed. But a
// condition that already seemed to be over does not count as present again just because it has become undecided.
func (e *entry) observeAbsence(undecided *agentapi.Problem, now time.Time) {
	if undecided != nil {
		e.seenAt = now
	}
	if e.isPresent() {
		e.holds, e.undecided = false, undecided
	}
}

func (e *entry) isPresent() bool { return e.holds || e.undecided != nil }

// isWaiting reports whether an ordinary condition would continue the entry. A start that follows a failure is a new attempt instead.
func (e *entry) isWaiting() bool { return e.isPresent() && !e.isFailure }

// confirms reports whether the state of a finding has lasted long enough to be worth a message. A new problem is not confirmed
// during a short outage, such as the outage during a retry, because its message would be outdated within seconds.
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
// that a problem which comes and goes causes a single message.
func (t *Tracker) Notices() (out []Notice) {
	for _, e := range t.entries {
		if e.confirmed == nil {
			continue
		}
		n := Notice{Confirmed: *e.confirmed, Latest: *cmp.Or(e.undecided, &e.latest), IsUndecided: e.undecided != nil}
		n.Confirmed.Detail, n.Latest.Detail = "", ""
		if !e.isPresent() { // the last cause may say that the application is down
			n.Latest.SeemsOver, n.Latest.Down, n.Latest.Cause = true, false, "the problem was absent at the last check"
		}
		out = append(out, n)
	}
	slices.SortFunc(out, func(a, b Notice) int { return CompareUrgency(a.Confirmed, b.Confirmed) })
	return out
}

// CompareUrgency orders problems: outages come first, and problems that seem to be over come last.
func CompareUrgency(a, b agentapi.Problem) int {
	return cmp.Or(
		pod.CompareBool(a.SeemsOver, b.SeemsOver), pod.CompareBool(b.Down, a.Down),
		cmp.Compare(apps.ProblemRank(a.Kind), apps.ProblemRank(b.Kind)), cmp.Compare(a.Object, b.Object),
	)
}
