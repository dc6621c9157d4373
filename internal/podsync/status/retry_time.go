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
	graceTimePrefix   = "; grace period ends at "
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
		switch w.Reason {
		case "CrashLoopBackOff":
			prefix = restartTimePrefix
		case "Terminating":
			prefix = graceTimePrefix
		}
		w.Message += prefix + w.Until.Wall.UTC().Format(time.RFC3339)
	}
	return waits
}

// cutRetryTime splits a message before its retry time, if it has one.
func cutRetryTime(message string) (before, retry string) {
	at := max(strings.LastIndex(message, restartTimePrefix), strings.LastIndex(message, retryTimePrefix),
		strings.LastIndex(message, graceTimePrefix))
	if at < 0 {
		return message, ""
	}
	return message[:at], message[at:]
}

// WithoutRetryTime returns a message that stays the same over the attempts.
func WithoutRetryTime(message string) string {
	before, _ := cutRetryTime(message)
	return before
}

// WithCountdown rewrites the retry time in a status message as a countdown.
func WithCountdown(message string, now time.Time) string {
	before, retry := cutRetryTime(message)
	verb, rest, _ := strings.Cut(retry, " at ")
	text := rest[:min(len(rest), len("2006-01-02T15:04:05Z"))]
	at, err := time.Parse(time.RFC3339, text)
	if err != nil {
		return message
	}
	left := max(at.Sub(now), 0).Round(time.Second)
	shown := duration.HumanDuration(left)
	if strings.HasPrefix(retry, graceTimePrefix) { // keeps its seconds, so that a long period visibly counts down
		shown = left.String()
	}
	return fmt.Sprintf("%s%s in %s%s", before, verb, shown, rest[len(text):])
}
