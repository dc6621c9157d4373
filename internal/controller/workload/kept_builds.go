package workload

import (
	"cmp"
	"maps"
	"slices"

	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/apis/podspec"
	"nodelet.dev/nodelet/internal/controller/tags"
	"nodelet.dev/nodelet/internal/pod"
)

// Kept has the builds for which the upgrade hooks of a workload's manifest have prepared the data. Every container starts from them,
// wherever its tag has moved since.
type Kept struct {
	// Builds has the image of each tag, and becomes [pod.Directives.Builds]. A map is never modified once it is stored here.
	Builds map[string]pod.Inputs `json:"builds,omitempty"`
	// HookRelease is the last release whose hooks Builds takes into account.
	HookRelease int `json:"hookRelease,omitempty"`
	// Rebuilt means that a restart has found a moved tag, so that the workload waits for the hooks as with a new version.
	Rebuilt bool `json:"rebuilt,omitempty"`
}

// keepBuilds updates [State.Kept]. A tag gets the build with which the hooks have run, or else the first build that the pods start.
func (r *reconciler) keepBuilds() {
	kept := &r.out.State.Kept
	if !r.in.HasUpgradeHooks || r.out.State.FollowsTags {
		*kept = Kept{}
		return
	}
	known := r.buildsAfterHooks()
	kept.Builds = map[string]pod.Inputs{}
	for c := range pod.Containers(&podspec.Default(&corev1.Pod{Spec: r.spec.Spec}).Spec) {
		_, isFollowed := r.in.HookBuilds.Builds[c.Image]
		if known[c.Image].ImageID == "" && !r.awaitsHook {
			known[c.Image] = r.startedBuild(c.Image)
		}
		if known[c.Image].ImageID != "" && tags.CanMove(c.Image) && c.ImagePullPolicy != corev1.PullAlways && !isFollowed {
			kept.Builds[c.Image] = known[c.Image]
		}
	}
}

// buildsAfterHooks returns the kept builds that still hold, and those of the hooks that have just ended. It records that end.
func (r *reconciler) buildsAfterHooks() map[string]pod.Inputs {
	kept, hooks, known := &r.out.State.Kept, r.in.Hooks, map[string]pod.Inputs{}
	maps.Copy(known, kept.Builds)
	if hooks.Pending.Name != "" {
		return known
	}
	// A return and a ConfigMap of another file bring a new version without running the hooks.
	haveRun := hooks.Upgrade.Release > kept.HookRelease
	isNewVersion := !slices.Contains(r.in.State.Released, r.out.State.Released[0])
	if kept.Rebuilt || haveRun && isNewVersion {
		clear(known)
	}
	// Pods that have run without a record, as under an earlier nodelet version, may be newer than the hooks.
	hasNeverRun := len(kept.Builds) == 0 && len(r.rollout.ReleaseState.Good) == 0 && len(r.in.OwnedPods) == 0
	if hasNeverRun || haveRun && (len(kept.Builds) > 0 || isNewVersion) {
		maps.Copy(known, r.in.HookImages)
	}
	// The undo of a failed release must not leave its build for the next start of the pods that have kept the good one.
	if !haveRun && isNewVersion && r.in.State.Rollout.ReleaseState.Failure != nil {
		for tag, failed := range known {
			known[tag] = cmp.Or(r.startedBuild(tag), failed)
		}
	}
	kept.HookRelease, kept.Rebuilt = hooks.Upgrade.Release, false
	return known
}

// startedBuild returns the build of a tag that the desired revision has started, if any. A build that differs from the good revision
// wins, because a swap leaves the unchanged containers running.
func (r *reconciler) startedBuild(tag string) (build pod.Inputs) {
	state := &r.rollout.ReleaseState
	if f := state.Failure; f != nil { // a pod whose init container fails never runs its spec
		if c, _ := pod.Find(&r.spec.Spec, f.Container); c != nil && c.Image == tag && f.ImageID != "" {
			return pod.Inputs{ImageID: f.ImageID}
		}
	}
	for _, rep := range r.all() {
		for _, c := range rep.Containers {
			hasStarted := rep.revision == r.declared.id && rep.RunsCurrentSpec && c.Started && !r.startsFromGood()
			if hasStarted && c.Image == tag && (build.ImageID == "" || c.ImageDiffers(state.LastGood().Containers[c.Name].Inputs)) {
				build = pod.Inputs{ImageID: c.ImageID, ImageDigest: c.ImageDigest}
			}
		}
	}
	return build
}
