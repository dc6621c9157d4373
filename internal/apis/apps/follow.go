package apps

import (
	"errors"
	"hash/fnv"
	"strings"
	"time"

	"github.com/robfig/cron/v3"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"nodelet.dev/nodelet/internal/pod"
)

// FollowsTags reports whether an object has the annotation. Without it, the builds that were found stay until a restart
// request, so that removing it changes no pod.
func FollowsTags(o metav1.Object) bool { return o.GetAnnotations()[pod.FollowTagsAnnotation] != "" }

// ParseFollowSchedule parses a value of [pod.FollowTagsAnnotation]. The time zone is the host's, unless CRON_TZ=ZONE comes first.
func ParseFollowSchedule(text string) (cron.Schedule, error) {
	if strings.Contains(text, "TZ=") && !strings.Contains(text, " ") { // the parser would panic
		return nil, errors.New("a schedule must follow the time zone")
	}
	schedule, err := cron.ParseStandard(text)
	if err == nil && schedule.Next(time.Unix(0, 0)).IsZero() {
		return nil, errors.New("no date matches it")
	}
	return schedule, err
}

// NextCheck returns the next time of a schedule, delayed by less than a minute. That offset is fixed for an identity, so that the
// machines of a fleet do not all ask their server at once. The result follows the wall clock.
func NextCheck(schedule cron.Schedule, identity string, now time.Time) time.Time {
	h := fnv.New32a()
	h.Write([]byte(identity))
	offset := time.Duration(h.Sum32()) * time.Second % time.Minute
	return schedule.Next(now.Add(-offset)).Add(offset).Round(0)
}
