package status

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"k8s.io/apimachinery/pkg/util/duration"

	"nodelet.dev/nodelet/internal/pod"
)

// Prefixes of the retry time in a message. The time is absolute so that the status does not change every second.
const (
	restartTimePrefix = "; restarts at "
	retryTimePrefix   = "; next try at "
)

// withRetryTimes returns a copy of waits with the retry times appended to the messages.
func withRetryTimes(waits []pod.Wait) []pod.Wait {
	waits = slices.Clone(waits)
	for i := range waits {
		w := &waits[i]
		if w.Until.IsZero() {
			continue
		}
		prefix := retryTimePrefix
		if w.Reason == "CrashLoopBackOff" {
			prefix = restartTimePrefix
		}
		w.Message += prefix + w.Until.Wall.UTC().Format(time.RFC3339)
	}
	return waits
}

// WithCountdown rewrites the retry time in a status message as a countdown. It moves to the front because tables may
// truncate the message.
func WithCountdown(message string, now time.Time) string {
	for _, prefix := range []string{restartTimePrefix, retryTimePrefix} {
		before, rest, found := strings.Cut(message, prefix)
		text := rest[:min(len(rest), len("2006-01-02T15:04:05Z"))]
		at, err := time.Parse(time.RFC3339, text)
		if !found || err != nil {
			continue
		}
		verb := strings.TrimSuffix(strings.TrimPrefix(prefix, "; "), " at ")
		return fmt.Sprintf("%s in %s; %s%s", verb, duration.HumanDuration(max(at.Sub(now), 0).Round(time.Second)), before, rest[len(text):])
	}
	return message
}
