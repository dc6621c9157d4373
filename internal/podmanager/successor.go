package podmanager

import (
	"cmp"
	"fmt"
	"maps"
	"slices"

	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/apis"
	"nodelet.dev/nodelet/internal/apis/apps"
	"nodelet.dev/nodelet/internal/apis/specdiff"
	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/podmanager/admission"
	"nodelet.dev/nodelet/internal/podmanager/sidecarset"
	"nodelet.dev/nodelet/internal/podmanager/workload"
)

// updatePlanner decides how a running pod reaches its next version, and whether that version can start.
type updatePlanner struct {
	node      *node
	sources   *sources
	pods      *podTable
	sidecars  *sidecars
	queue     *queue
	workloads *workloads
}

// updatePlan is the smallest action that brings a running pod to a desired version.
type updatePlan struct {
	class specdiff.Class
	// replaceReason explains a replacement that the edited fields alone do not require.
	replaceReason string
	// sidecars are those of the pod after an update in place.
	sidecars pod.Sidecars
	// For an in-place update of a workload's pod, next is the resulting pod and recreated lists the affected
	// containers.
	next      *corev1.Pod
	recreated []string
	// unobserved means that the plan depends on containers that were not inspected yet.
	unobserved bool
}

// disrupts reports whether the plan stops a container because its definition changes.
func (u updatePlan) disrupts() bool { return u.class == specdiff.Replace || len(u.recreated) > 0 }

// plan compares a running pod with its desired version. A workload's pod must end up equal to a new pod. Other pods
// follow the rules of Kubernetes for updates, which compare only declared fields.
func (s *updatePlanner) plan(c *podInstance, desired *corev1.Pod, now pod.Timestamp) updatePlan {
	u := updatePlan{class: specdiff.Classify(c.desired, desired), sidecars: c.sidecars}
	owner := s.sources.ownerOf(desired)
	switch {
	case u.class == specdiff.Replace && pod.FromCluster(c.pod):
		u.class = specdiff.ImageUpdate // the API server allows only in-place changes
	case owner != nil && workload.NeedsReplacement(owner, c.desired, desired):
		u.class = specdiff.Replace
	case owner == nil || u.class == specdiff.None || u.class == specdiff.Replace || !workload.TemplateChanged(c.desired, desired):
	case c.report.Observed.TakenAt.IsZero():
		u.unobserved = true
	default:
		s.compareWithNew(&u, c, desired, now)
		if u.replaceReason != "" || workload.UsesRecreateStrategy(owner) && u.disrupts() {
			u.class = specdiff.Replace
		}
	}
	return u
}

// compareWithNew plans an update in place, and sets u.replaceReason if its result would differ from a new pod.
func (s *updatePlanner) compareWithNew(u *updatePlan, c *podInstance, desired *corev1.Pod, now pod.Timestamp) {
	if c.suspended != nil && c.suspended.Reason == ReasonEvicted {
		u.replaceReason = "it was evicted"
		return
	}
	u.sidecars = sidecarset.RecomputeResourcesAndEnv(desired, c.sidecars, s.sidecars.revisions)
	var fresh *corev1.Pod
	injected, err := s.sidecars.chooseRevisions(desired, now)
	if err == nil {
		fresh, err = s.sidecars.inject(desired, injected)
	}
	if err == nil {
		u.next, err = s.sidecars.renderUpdate(c, desired, u.sidecars)
	}
	if err != nil {
		u.replaceReason = err.Error() // admission reports it for the replacement
		return
	}
	running := specdiff.RunningPod{Pod: c.resize.desired, Observed: c.report.Observed, ConfigHash: s.node.ConfigHash}
	u.recreated = running.RecreatedContainers(u.next)
	u.replaceReason = cmp.Or(s.sidecars.diffFromNewPod(desired, c.sidecars, injected),
		running.Drift(u.next, apis.Default(s.node.withClasses(fresh))))
}

// disruptionCheck adapts plan to [workload.Input].
func (s *updatePlanner) disruptionCheck(now pod.Timestamp) func(*corev1.Pod) bool {
	return func(next *corev1.Pod) bool {
		c := s.pods.activeInstance(pod.ScopedKey(next))
		return c != nil && !c.deleting && s.plan(c, next, now).disrupts()
	}
}

// Transient reasons for postponing an update, which get no event.
const (
	reasonPulling    = "Pulling"
	reasonUnobserved = "RuntimeNotReady"
)

// check returns why the active pod must keep its version, or nil, and records the images to pull. For a replacement, it
// sets u.next to the pod whose resources must be reserved.
func (s *updatePlanner) check(e *entry, u *updatePlan, now pod.Timestamp) *rejection {
	c := e.active
	switch {
	case u.unobserved || u.class == specdiff.Replace && !s.pods.runtimeListed:
		return newRejection(reasonUnobserved, "the container runtime has not reported the pod yet")
	case u.class == specdiff.Replace:
		in, why := s.queue.check(e.desired, nil, now)
		if why != nil {
			return why
		}
		u.next = apis.Default(in.Pod)
	case u.next == nil || !u.disrupts() && pod.SameResources(c.pod, u.next):
		return nil
	}
	keep := s.canServe(e)
	if why := cmp.Or(s.checkResources(e, u, now), s.checkPorts(c, u.next)); why != nil && !c.releasesResources {
		if keep {
			return why
		}
		// In place, the new version would run with the old resources.
		u.class, u.next, u.replaceReason = specdiff.Replace, c.pod, "it is not serving, and its next version must wait for resources"
	}
	if !keep || !u.disrupts() {
		return nil
	}
	return s.checkDependencies(c, u)
}

// checkDependencies rejects an update that lacks a ConfigMap, Secret, claim or image.
func (s *updatePlanner) checkDependencies(c *podInstance, u *updatePlan) *rejection {
	if s.node.CheckObjects != nil {
		if err := s.node.CheckObjects(u.next); err != nil {
			return newRejection(pod.ReasonOf(err, "CreateContainerConfigError"), err.Error())
		}
	}
	return c.awaitImages(u, s.node.images)
}

// canServe reports whether a pod serves, or could serve again. Otherwise its update does not wait, so that a
// fix or a revert applies at once.
func (s *updatePlanner) canServe(e *entry) bool {
	c := e.active
	if c.terminated() || pod.Stopped(c.desired) || pod.Stopped(e.desired) {
		return false
	}
	owner, owned := apps.OwnerOf(c.desired)
	if owned && !slices.Contains(s.workloads.states[owner].Rollout.Unverified, workload.RevisionOf(c.desired)) {
		return true
	}
	// Until it runs the new revision, a restarting pod still has its previous containers.
	failing := owned && c.readySince.at.IsZero() && c.isUpToDate(c.desired)
	return !failing && c.hasRun()
}

// checkResources rejects an update that does not fit beside the other pods.
func (s *updatePlanner) checkResources(e *entry, u *updatePlan, now pod.Timestamp) *rejection {
	c, next := e.active, u.next
	if u.class != specdiff.Replace {
		request := []admission.Resize{admission.NewResize(c.pod, next, now)}
		if v := admission.AdmitResizes(admission.AmountsOf(s.node.Allocatable), s.pods.admittedPods(), request)[0]; v.Reason != "" {
			return &rejection{Wait: pod.Wait{Reason: "Resize" + v.Reason, Message: v.Message}, cause: v.Reason}
		}
		return nil
	}
	recreate := workload.UsesRecreateStrategy(s.sources.ownerOf(e.desired))
	var others []admission.AdmittedPod
	for _, h := range s.pods.admittedPods() {
		switch {
		case h.UID == c.pod.UID:
		case recreate && s.pods.isSibling(h, e.desired):
			others = append(others, admission.NewAdmittedPod(next, false))
		default:
			others = append(others, h)
		}
	}
	_, why := s.queue.check(e.desired, others, now)
	if why != nil && why.mayFitLater && len(admission.PreemptionVictims(s.node.forAdmission(next), others, next)) > 0 {
		return nil // it preempts
	}
	return why
}

// checkPorts rejects an update that needs a host port which another pod holds and is not about to give up.
func (s *updatePlanner) checkPorts(c *podInstance, next *corev1.Pod) *rejection {
	for _, port := range pod.HostPorts(&next.Spec) {
		binds := func(p *corev1.Pod) bool { return slices.ContainsFunc(pod.HostPorts(&p.Spec), port.Conflicts) }
		if slices.Contains(pod.HostPorts(&c.pod.Spec), port) {
			continue
		}
		for _, e := range s.pods.updatable() {
			other := e.active
			if other != c && other.holdsResources() && binds(other.pod) && (binds(e.desired) || !binds(other.desired)) {
				return newRejection(admission.ReasonPorts, fmt.Sprintf("pod %s holds host port %s", pod.KeyOf(other.pod), port))
			}
		}
	}
	return nil
}

// awaitImages records the images that the update needs, and returns why it must wait for them, or nil.
func (c *podInstance) awaitImages(u *updatePlan, states map[string]pod.ImageState) *rejection {
	spec := u.next.Spec
	if u.class != specdiff.Replace {
		spec.InitContainers, spec.Containers, spec.Volumes = nil, nil, nil
		for _, name := range u.recreated {
			container, _ := pod.Find(&u.next.Spec, name)
			spec.Containers = append(spec.Containers, *container)
		}
	}
	next := &corev1.Pod{ObjectMeta: u.next.ObjectMeta, Spec: spec}
	next.UID = c.pod.UID // for the events of the pull
	needed := pod.NeededImages(next)
	for _, running := range c.report.Observed.Containers {
		if running.Live() && !needed[running.Image].PullAlways {
			delete(needed, running.Image)
		}
	}
	c.update.images = needed // includes present images, to protect them from garbage collection
	var missing *rejection
	for _, image := range slices.Sorted(maps.Keys(needed)) {
		state := states[image]
		switch {
		case state.Failure != "":
			return newRejection("ErrImagePull", state.Failure)
		case !state.Present && missing == nil:
			missing = newRejection(reasonPulling, fmt.Sprintf("image %q is being pulled for the next version", image))
		}
	}
	return missing
}
