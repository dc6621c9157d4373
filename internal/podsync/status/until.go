package status

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"k8s.io/apimachinery/pkg/util/duration"

	"nodelet.dev/nodelet/internal/pod"
)

// What a message says before the moment at which a wait ends. That is a moment and not how
// long it takes, since a status must not change all the time.
const (
	restarts = "; restarts at "
	retries  = "; next try at "
)

// withEnds returns waits whose messages say when they end.
func withEnds(waits []pod.Wait) []pod.Wait {
	waits = slices.Clone(waits)
	for i := range waits {
		w := &waits[i]
		if w.Until.IsZero() {
			continue
		}
		what := retries
		if w.Reason == "CrashLoopBackOff" {
			what = restarts
		}
		w.Message += what + w.Until.Wall.UTC().Format(time.RFC3339)
	}
	return waits
}

// InTime returns a message of a status as people read it now: it begins with how long the
// wait still takes, since a table may have no room for the end of it.
func InTime(message string, now time.Time) string {
	for _, what := range []string{restarts, retries} {
		before, rest, found := strings.Cut(message, what)
		text := rest[:min(len(rest), len("2006-01-02T15:04:05Z"))]
		at, err := time.Parse(time.RFC3339, text)
		if !found || err != nil {
			continue
		}
		verb := strings.TrimSuffix(strings.TrimPrefix(what, "; "), " at ")
		return fmt.Sprintf("%s in %s; %s%s", verb, duration.HumanDuration(max(at.Sub(now), 0).Round(time.Second)), before, rest[len(text):])
	}
	return message
}
