package notify

import (
	"slices"

	"nodelet.dev/nodelet/internal/agent/problems"
	"nodelet.dev/nodelet/internal/apis/agentapi"
	"nodelet.dev/nodelet/internal/apis/apps"
)

// reported is what a receiver was last told about each problem. It is nil until the receiver has accepted a message.
type reported map[problems.Key]report

type report struct {
	agentapi.Problem
	// wasUnconfirmed means that a message about something else has reported this state before it was confirmed.
	wasUnconfirmed bool
	// isUnsteady means that such a state had to be corrected. From then on only confirmed states are news, because two crash loops
	// would otherwise take turns in causing messages, each with good news about the other.
	isUnsteady bool
}

// followedBy returns what the receiver knows about a problem after the next message, and how that message lists the problem.
func (r *report) followedBy(n problems.Notice) (next report, listed agentapi.Problem) {
	if r.isUnsteady && n.IsChanging() { // no correction would follow, so the message announces neither an end nor a new outage
		n.Latest.SeemsOver, n.Latest.Down = false, n.Latest.Down && r.Down
		return *r, n.Latest
	}
	return report{Problem: n.Latest, wasUnconfirmed: n.IsChanging(), isUnsteady: r.isUnsteady}, n.Latest
}

// news is the content of a message, as compared with what the receiver already knows.
type news struct {
	changed, unchanged, ended []agentapi.Problem
	// isFirst means that the receiver knows nothing, so all problems count as changed.
	isFirst bool
	// isDue means that some change is confirmed, and so deserves a message.
	isDue bool
	// after is what the receiver knows once it has accepted the message.
	after reported
}

// compare returns the news for the current problems.
func (before reported) compare(notices []problems.Notice) news {
	out := news{isFirst: before == nil, after: reported{}}
	mayEndSoon := false
	for _, n := range notices {
		key := problems.KeyOf(&n.Confirmed)
		old, known := before[key]
		if !known && !out.isFirst && n.Latest.SeemsOver { // its first mention must not be its end
			continue
		}
		next, listed := old.followedBy(n)
		mayEndSoon = mayEndSoon || n.Latest.SeemsOver
		if before.covers(&next.Problem) {
			out.unchanged = append(out.unchanged, listed)
		} else {
			out.changed = append(out.changed, listed)
			out.isDue = out.isDue || !known || !next.wasUnconfirmed
			next.isUnsteady = old.isUnsteady || old.wasUnconfirmed
		}
		out.after[key] = next
	}
	for key, old := range before {
		if _, remains := out.after[key]; !remains {
			// Problems with a common cause end within minutes of each other, and so share one message.
			out.ended, out.isDue = append(out.ended, old.Problem), out.isDue || !mayEndSoon
		}
	}
	for _, list := range [][]agentapi.Problem{out.changed, out.unchanged, out.ended} {
		slices.SortFunc(list, problems.CompareUrgency)
	}
	return out
}

// covers reports whether a state tells the receiver nothing new. A failed release that is down already says that its workload is
// unavailable.
func (before reported) covers(p *agentapi.Problem) bool {
	if old, known := before[problems.KeyOf(p)]; known {
		return !problems.IsNews(&old.Problem, p)
	}
	return p.Kind == apps.ProblemUnavailable && before[problems.Key{Kind: apps.ProblemReleaseFailed, Object: p.Object}].Down
}
