package sim

import (
	"fmt"
	"slices"
	"time"

	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/agent/problems"
	"nodelet.dev/nodelet/internal/apis/apps"
	"nodelet.dev/nodelet/internal/apis/kruise"
	"nodelet.dev/nodelet/internal/apis/objects"
	"nodelet.dev/nodelet/internal/controller"
	"nodelet.dev/nodelet/internal/pod"
)

const (
	stallCheckPeriod = time.Minute
	// stallBound is how long a release may make no progress without a finding. It covers a start that uses its whole deadline, and a
	// rollback that does the same.
	stallBound = 21 * time.Minute
)

// stallChecks verifies that no release stays undone without a problem (INV-49). It runs the production rules on the published state.
type stallChecks struct {
	published controller.Status
	checkedAt simTime
	// since has the beginning of each state in which a release is undone.
	since map[string]simTime
}

// undoneRelease is a release that has not reached its pods, although no pause is asked for.
type undoneRelease struct {
	// state changes whenever the release makes progress.
	state string
	// objects names the release's object, and the objects for which it may wait. One of them must have a problem.
	objects []string
	// isEvicted means that an eviction has stopped the deadline, which starts again when the pod resumes.
	isEvicted bool
}

func (w *simulation) checkStalls() {
	c := &w.stalls
	if w.now < c.checkedAt+stallCheckPeriod {
		return
	}
	before := c.since
	c.checkedAt, c.since = w.now, map[string]simTime{}
	if w.agent == nil || w.chaos.on || !c.published.Initialized {
		return
	}
	for _, release := range slices.Concat(w.undoneWorkloads(), w.rollouts.undoneSets()) {
		since, isKnown := before[release.state]
		if !isKnown || release.isEvicted && w.hasProblem(release.objects) {
			since = w.now
		}
		c.since[release.state] = since
		if w.now-since >= stallBound && !w.hasProblem(release.objects) {
			w.violate("INV-49", "no progress since %s, and no problem: %s", since, release.state)
		}
	}
}

func (w *simulation) hasProblem(names []string) bool {
	state := &problems.State{
		Status: w.stalls.published, Now: w.wall(), Objects: objects.NewCache(), Services: func() []*corev1.Service { return nil },
	}
	for _, uid := range sortedKeys(w.agent.reports) {
		if report := w.agent.reports[uid]; report.Status != nil {
			p := *report.Pod
			p.Status = *report.Status
			state.Pods = append(state.Pods, p)
		}
	}
	kinds := []string{apps.ProblemUpdateWaiting, apps.ProblemReleaseFailed, apps.ProblemUnavailable}
	return slices.ContainsFunc(problems.Find(state), func(f problems.Finding) bool {
		return slices.Contains(names, f.Object) && slices.Contains(kinds, f.Kind) && f.Grace <= stallBound
	})
}

func (w *simulation) undoneWorkloads() (out []undoneRelease) {
	unfinished := []string{apps.ReasonUpdating, apps.ReasonProgressDeadlineExceeded, apps.ReasonRolledBack}
	for _, p := range w.stalls.published.Workloads {
		deployment, isDeployment := p.Object.(*appsv1.Deployment)
		isPaused, isEvicted := isDeployment && deployment.Spec.Paused, false
		for _, owned := range p.OwnedPods {
			isPaused, isEvicted = isPaused || owned.Stopped, isEvicted || owned.Evicted
		}
		if st := p.Status; slices.Contains(unfinished, st.Reason) && !isPaused {
			state := fmt.Sprintf("%s is %s, with %d pods of revision %s", p.Key, st.Reason, st.Updated, st.Revision)
			out = append(out, undoneRelease{state: state, objects: []string{p.Key.String()}, isEvicted: isEvicted})
		}
	}
	return out
}

// undoneSets compares the stored pods with the manifests, and so does not depend on the status of a set.
func (r *rollouts) undoneSets() (out []undoneRelease) {
	if r == nil {
		return nil
	}
	for _, s := range r.sets {
		if s.strategy.Paused || s.strategy.Type == kruise.NotUpdate || s.annotations[kruise.AnnotationPostGate] != "" {
			continue
		}
		needsLabel := s.strategy.Selector != nil || s.annotations[kruise.AnnotationPreGate] != ""
		matched, behind := 0, []string(nil)
		for _, k := range r.w.agent.activeWorkers() {
			p := r.pods[k.uid]
			if p == nil || !s.matches(p.storedPod) {
				continue
			}
			matched++
			newest, injected := s.appliedTo(p.storedPod)
			isExempt := needsLabel && p.storedPod.Labels[drainedLabel] != "yes" || pod.RunsToCompletion(&p.storedPod.Spec)
			if injected && !newest && !isExempt && k.rec().Phase == pod.PhaseSyncing && !p.stateUnknown() {
				behind = append(behind, objects.OwnerOf(p.storedPod).String())
			}
		}
		if len(behind) > s.partition(matched) {
			out = append(out, undoneRelease{state: fmt.Sprintf("%v lack %s", behind, s), objects: []string{"sidecarset/" + s.name}})
		}
	}
	return out
}
