package podmanager

import (
	"errors"

	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/injection"
	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/podsync/plan"
)

// ReasonInjection means that a pod's sidecars cannot be injected. The pod waits instead of starting without them.
const ReasonInjection = "InjectionFailed"

// injector turns a declared pod into the effective one, with the sidecars and directives that the controllers choose.
type injector struct {
	node        *Node
	controllers Controllers
}

func (in *injector) rules() updateRules {
	return updateRules{node: in.node, controllers: in.controllers}
}

// injectNewPod injects the matching sets into a new pod, and also returns the versions that were chosen.
func (in *injector) injectNewPod(desired *corev1.Pod, now pod.Timestamp) (*corev1.Pod, pod.Sidecars, error) {
	sidecars, err := in.controllers.SidecarsFor(desired, now)
	if err != nil {
		return nil, nil, err
	}
	if _, stored := in.controllers.SidecarRevisions(); len(sidecars) > 0 && !stored {
		return nil, nil, errors.New("the revisions of the SidecarSets cannot be stored")
	}
	out, err := in.rules().inject(desired, sidecars)
	if err != nil {
		return nil, sidecars, err
	}
	directives := in.controllers.DirectivesFor(desired, sidecars)
	directives.Outdated = nil
	return pod.WithDirectives(out, directives), sidecars, nil
}

// injectOrphan is injectNewPod for a pod that is adopted. It gets only the sidecars that it runs. An orphan without containers
// says nothing about its sidecars, so it gets the sidecars of a new pod.
func (in *injector) injectOrphan(desired *corev1.Pod, o pod.Observation, now pod.Timestamp) (*corev1.Pod, pod.Sidecars, []Effect) {
	var out *corev1.Pod
	var sidecars pod.Sidecars
	var err error
	if len(o.Containers) == 0 {
		out, sidecars, err = in.injectNewPod(desired, now)
	} else {
		sidecars = in.controllers.SidecarsOfOrphan(desired, o, now)
		out, err = in.rules().inject(desired, sidecars)
	}
	if err != nil {
		message := "Adopted the running pod without its sidecars: " + err.Error()
		return desired, nil, []Effect{PodEvent(desired, corev1.EventTypeWarning, ReasonInjection, message)}
	}
	directives := pod.DirectivesOf(out)
	// The other directives can follow the worker's first report.
	directives.CopiedClaim = in.controllers.DirectivesFor(desired, sidecars).CopiedClaim
	return pod.WithDirectives(out, directives), sidecars, nil
}

// restore returns a stored pod with what its controllers have decided since its checkpoint. Their state reaches the disk first.
func (in *injector) restore(stored pod.Instance, now pod.Timestamp) pod.Instance {
	// Otherwise the worker would restart the containers of a failed Job before any source is read.
	if request, failed := in.controllers.JobFailure(stored.Submitted); failed && stored.Record.Stop == nil {
		stored.Record = plan.RequestStop(stored.Record, stored.Pod, request, now)
	}
	// Older checkpoints lack these values.
	stored.Sidecars = injection.DeriveResourcesAndEnv(stored.Submitted, stored.Sidecars, in.rules().revisions())
	directives := in.controllers.DirectivesFor(stored.Submitted, stored.Sidecars)
	directives.Outdated = pod.DirectivesOf(stored.Pod).Outdated
	stored.Pod = pod.WithDirectives(stored.Pod, directives)
	return stored
}

// renderUpdate returns the pod after an in-place update to the given spec and sidecars.
func (in *injector) renderUpdate(instance *Instance, desired *corev1.Pod, sidecars pod.Sidecars) (*corev1.Pod, error) {
	return in.rules().render(instance, desired, sidecars)
}
