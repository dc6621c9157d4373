package introspection

import (
	"cmp"
	"slices"
	"strings"
	"sync"
	"time"

	"nodelet.dev/nodelet/internal/agent/problems"
	"nodelet.dev/nodelet/internal/apis/apps"
	"nodelet.dev/nodelet/internal/apis/objects"
	"nodelet.dev/nodelet/internal/controller"
	"nodelet.dev/nodelet/internal/controller/workload"
)

// releaseTimes has the number and the time of each application's releases, so that a message can name its release.
type releaseTimes struct {
	mu       sync.Mutex
	byOrigin map[string][]releaseTime // oldest first
}

type releaseTime struct {
	number int
	at     time.Time
}

// SetReleases publishes the releases of an origin.
func (v *View) SetReleases(origin string, releases []apps.Release) {
	var times []releaseTime
	for i := range releases {
		times = append(times, releaseTime{releases[i].Number, releases[i].Time})
	}
	v.releases.mu.Lock()
	defer v.releases.mu.Unlock()
	if v.releases.byOrigin[origin] = times; times == nil {
		delete(v.releases.byOrigin, origin)
	}
}

// numberAt is [problems.State.ReleaseAt].
func (r *releaseTimes) numberAt(origin string, at time.Time) int {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, release := range slices.Backward(r.byOrigin[origin]) {
		if !release.at.After(at) {
			return release.number
		}
	}
	return 0
}

// failedReleases returns the result of [problems.DescribeFailedReleases]. It does not list the pods unless some rollout has failed.
func (v *View) failedReleases(s *Snapshot) map[apps.Key]string {
	workloadFailed := func(w workload.Progress) bool {
		return w.Status.Failure != nil || apps.RolloutPhase(w.Key.Kind, &w.Status) == apps.RolloutFailed
	}
	setFailed := func(set controller.SidecarSetView) bool { return set.Progress.Failure != nil }
	if !slices.ContainsFunc(s.Workloads, workloadFailed) && !slices.ContainsFunc(s.SidecarSets, setFailed) {
		return nil
	}
	return problems.DescribeFailedReleases(&problems.State{
		Status: s.Status, Now: v.Now().Wall, Pods: v.PodList(s).Items, ReleaseAt: v.releases.numberAt, Services: v.LocalServices,
	})
}

// withFailuresDescribed returns a snapshot in which the message of each failed release has the wording of its problem. The controllers
// cannot write that message, because they do not know the numbers of releases.
func (v *View) withFailuresDescribed(s *Snapshot) *Snapshot {
	descriptions := v.failedReleases(s)
	if len(descriptions) == 0 {
		return s
	}
	out := *s
	out.Workloads, out.SidecarSets = slices.Clone(s.Workloads), slices.Clone(s.SidecarSets)
	for i := range out.Workloads {
		w := &out.Workloads[i]
		w.Status.Message = cmp.Or(descriptions[w.Key], w.Status.Message)
	}
	for i := range out.SidecarSets {
		set := &out.SidecarSets[i]
		set.Progress.Message = cmp.Or(descriptions[objects.RefOf(set.Set)], set.Progress.Message)
	}
	return &out
}

// DescribeLatestFailures gives the latest release of each history the wording of its problem, if that release has failed. The stored
// cause says neither what is serving nor what happens next, because both change.
func (v *View) DescribeLatestFailures(histories []apps.History) {
	descriptions := map[string]string{}
	for key, description := range v.failedReleases(v.Snapshot()) {
		descriptions[key.String()] = description
	}
	for _, h := range histories {
		latest := &h.Releases[len(h.Releases)-1]
		if object, _, _ := strings.Cut(latest.Cause, ": "); descriptions[object] != "" && h.RemovedAt.IsZero() {
			latest.Cause = object + ": " + descriptions[object]
		}
	}
}
