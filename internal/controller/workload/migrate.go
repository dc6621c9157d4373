package workload

import (
	"slices"

	"nodelet.dev/nodelet/internal/apis/apps"
	"nodelet.dev/nodelet/internal/controller/revision"
)

// earlierRollout has the fields that earlier nodelet versions stored instead of [Rollout.ReleaseState]. initReleaseState converts and
// clears them.
type earlierRollout struct {
	// Unverified lists the revisions that have never been available. All other revisions count as working.
	Unverified []string `json:"unproven,omitempty"`
	// Failed means that the desired revision has failed, and FailedPod is the pod that was rolled back, if any.
	Failed    bool   `json:"failed,omitempty"`
	FailedPod string `json:"failedPod,omitempty"`
}

// initReleaseState creates the release state of a workload that is new, or whose state an earlier nodelet version has written.
func (r *reconciler) initReleaseState() {
	rollout, earlier := r.rollout, r.rollout.earlierRollout
	rollout.earlierRollout = earlierRollout{}
	if rollout.Current == nil {
		// Pods can predate the state. The lowest ordinal is the last to be updated, so it has the oldest revision.
		first := slices.IndexFunc(r.regular, func(rep *replica) bool { return rep.exists })
		if first < 0 {
			rollout.Current = r.declared.spec
			return
		}
		rollout.Current = templateFrom(r.regular[first].Pod)
		rollout.Replicas = len(r.in.OwnedPods)
		// Without a record, only readiness shows that a later revision works.
		for _, rep := range r.existing() {
			if rep.revision != r.regular[first].revision && !rep.ready() {
				earlier.Unverified = append(earlier.Unverified, rep.revision)
			}
		}
	}
	// The first nodelet versions stored revision IDs without the part for labels.
	if rollout.Declared == apps.WithoutLabels(r.declared.id) {
		rollout.Declared = r.declared.id
	}
	good := []string{r.in.version(rollout.Current).id}
	for _, rep := range r.existing() {
		good = append(good, rep.revision)
	}
	good = slices.DeleteFunc(good, func(id string) bool {
		return slices.Contains(earlier.Unverified, id) || slices.Contains(earlier.Unverified, apps.WithoutLabels(id))
	})
	var failure *revision.Failure
	if (earlier.Failed || earlier.FailedPod != "") && rollout.Declared == r.declared.id {
		failure = revision.NewFailure(earlier.FailedPod, revision.Container{}, "did not become available")
		failure.At = r.in.Now
		failure.Overdue = earlier.FailedPod != ""
	}
	rollout.ReleaseState = revision.FromEarlierVersion(good, r.podsToJudge(), failure)
}
