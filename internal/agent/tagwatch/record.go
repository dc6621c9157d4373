package tagwatch

import (
	"cmp"
	"slices"
	"time"

	"nodelet.dev/nodelet/internal/controller"
	"nodelet.dev/nodelet/internal/images/local"
	"nodelet.dev/nodelet/internal/pod"
)

// record is what the node remembers of a followed tag. Builds come from the registry and from archives, and the one that has
// changed last counts. The tag on the node cannot tell, because each pull overwrites it, and so does [Watcher.settle].
type record struct {
	// Newest is the build that followers get.
	Newest local.Tagged `json:"newest"`
	// RegistryID is the registry's last answer, and NodeID what the tag on the node was last seen or set to be.
	RegistryID string `json:"registryID,omitempty"`
	NodeID     string `json:"nodeID,omitempty"`

	LastCheck time.Time `json:"lastCheck,omitzero"`
	Problem   string    `json:"problem,omitempty"`
	// FailingSince is when the first of the failed checks in a row began. Persists is [agentapi.FollowedTag.ProblemPersists].
	FailingSince time.Time `json:"failingSince,omitzero"`
	Persists     bool      `json:"persists,omitempty"`
}

// afterCheck returns the record after a check that began at a time. A download that has advanced has not failed yet.
func (r record) afterCheck(began time.Time, err error, advanced bool) record {
	r.Problem = ""
	if err != nil {
		r.Problem = err.Error()
	}
	if err == nil || advanced {
		r.FailingSince, r.Persists = time.Time{}, false
		return r
	}
	r.FailingSince = cmp.Or(r.FailingSince, began)
	// The checks of two followers for the same scheduled time count as one.
	r.Persists = r.Persists || pod.IsPullRefusal(err) || began.Sub(r.FailingSince) >= minInterval-time.Second
	return r
}

// afterReading returns the record after the tag on the node was read. An archive or another pod's pull may have moved it.
func (r record) afterReading(image local.Tagged) record {
	switch {
	case image.ID == "", image.ID == r.NodeID:
	case image.Pulled:
		return r.afterPulling(image)
	case r.isStale(image):
		r.NodeID = image.ID // as a new build, it would stay until the registry's tag moves
	default:
		r.Newest, r.NodeID = image, image.ID
	}
	return r
}

// isStale reports whether an old archive has only filled a missing tag, as on a new machine, while the registry has the newest build.
func (r record) isStale(image local.Tagged) bool {
	isOld := !image.RestoredFrom.IsZero() && image.RestoredFrom.Before(r.LastCheck)
	return isOld && r.Newest.Pulled && image.ID != r.Newest.ID
}

// afterPulling returns the record after the registry has answered.
func (r record) afterPulling(image local.Tagged) record {
	if image.ID != r.RegistryID || image.ID == r.Newest.ID { // the same ID may have a new manifest
		r.Newest = image
	}
	r.RegistryID, r.NodeID = image.ID, image.ID
	return r
}

// verdicts has the last good build and the failed ones of each follower of a tag.
type verdicts []verdict

type verdict struct {
	goodID    string
	failedIDs []string
}

// verdictsOn never returns nil. It omits the followers that have had no good build.
func verdictsOn(tag string, followers []controller.Follower) verdicts {
	out := verdicts{}
	for _, f := range followers {
		if _, follows := f.Tags[tag]; follows && f.Good[tag].ID != "" {
			out = append(out, verdict{f.Good[tag].ID, f.Failed})
		}
	}
	return out
}

// provenID returns the build that the tag should have on the node, where pods that do not follow it start from it. That is the
// newest once it has become good somewhere and failed nowhere, and until then a follower's last good one.
func (r record) provenID(all verdicts) string {
	if i := slices.IndexFunc(all, func(v verdict) bool { return slices.Contains(v.failedIDs, r.Newest.ID) }); i >= 0 {
		return all[i].goodID
	}
	if len(all) == 0 || slices.ContainsFunc(all, func(v verdict) bool { return v.goodID == r.Newest.ID }) {
		return r.Newest.ID
	}
	return all[0].goodID
}
