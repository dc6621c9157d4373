package sim

import (
	"fmt"
	"time"

	"nodelet.dev/nodelet/internal/controller"
	"nodelet.dev/nodelet/internal/controller/revision"
)

const trialPeriod = 10 * time.Minute

// trialCheck checks INV-46: only a new release ends a trial early. So in the ten minutes after the user's last release, a revision
// may become good only if a pod had been available with it before that release.
type trialCheck struct {
	releasedAt simTime
	// delivered is what the agent has last read in the manifests, and deliveredAt is when it first did.
	delivered   release
	deliveredAt simTime
	// provenAt is when each revision was first the candidate or the good revision.
	provenAt map[string]simTime
	// mustPass is set while a release serves again that has failed by crashing after it was available. The next release would
	// not make it the good revision.
	mustPass bool
	// hasFailure is set while the agent reports a failed release.
	hasFailure bool
}

// arrivedAt returns when the last release reached the agent. A container can start from a moved tag before the agent has read the
// manifests that come with it.
func (k *trialCheck) arrivedAt() simTime { return max(k.releasedAt, k.deliveredAt) }

func (r *releases) onStatus(s controller.Status) {
	if r == nil || r.releasesInHaste {
		return
	}
	r.trials.mustPass, r.trials.hasFailure = false, false
	for _, w := range s.Workloads {
		r.checkTrial(w.Key.Name, w.State.Rollout.ReleaseState)
	}
	for _, set := range s.SidecarSets {
		latest, _ := set.Revisions.Latest()
		for _, group := range sortedKeys(latest.Groups) {
			r.checkTrial(set.Set.Name, latest.Groups[group])
		}
	}
}

func (r *releases) checkTrial(owner string, h revision.ReleaseState) {
	if len(h.Good) == 0 {
		return
	}
	r.startWasPostponed = r.startWasPostponed || h.State == revision.Postponed && h.Desired.Template == h.LastGood().Template
	k, now := &r.trials, r.w.now
	k.hasFailure = k.hasFailure || h.Failure != nil
	if h.Candidate != nil && h.Release.EarlierFailure != nil && len(h.CrashedLate) > 0 {
		k.mustPass = true
	}
	good, newest := owner+describeRevision(h.LastGood()), owner+describeRevision(h.Newest())
	// A first install has no trial. After a failure, the good revision may get the files that it has last seen.
	if _, installed := k.provenAt[owner]; !installed || h.Failure != nil {
		k.provenAt[owner], k.provenAt[good] = 0, 0
	}
	for _, name := range []string{good, newest} {
		if _, known := k.provenAt[name]; !known {
			k.provenAt[name] = now
		}
	}
	if since := k.provenAt[good]; since > k.releasedAt && now-k.releasedAt < trialPeriod {
		r.w.violate("INV-46", "%s is the good revision after a trial of %v, although nothing else was released", good, now-since)
	}
}

func describeRevision(r revision.Revision) string {
	parts := []string{r.Template}
	for _, name := range sortedKeys(r.Containers) {
		parts = append(parts, fmt.Sprintf("%s=%s,%s", name, r.Containers[name].ImageID, r.Containers[name].ConfigMaps))
	}
	return fmt.Sprint(parts)
}
