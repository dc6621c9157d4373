package podmanager

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/apimachinery/pkg/util/validation/field"

	"nodelet.dev/nodelet/internal/apis"
	"nodelet.dev/nodelet/internal/pod"
)

// debugContainersMax limits the debug containers of a pod, including those that have exited.
const debugContainersMax = 20

// AddDebugContainer adds an ephemeral container that Check allowed. The container is added to the running pod and not
// to its manifest, so sources and workloads see no change, and it is deleted with the pod.
type AddDebugContainer struct {
	UID       types.UID
	Container corev1.EphemeralContainer
}

// Check returns an error if the container cannot be added.
func (e AddDebugContainer) Check(m *Manager) error {
	c := m.pods.instances[e.UID]
	switch {
	case c == nil:
		return errors.New("the pod has not started, or has been replaced")
	case pod.FromCluster(c.pod):
		return fmt.Errorf("the pod belongs to the cluster; use: kubectl debug -n %s %s --image %s",
			c.pod.Namespace, c.pod.Name, e.Container.Image)
	case c.deleting || c.failing:
		return errors.New("the pod is terminating")
	case c.suspended != nil:
		return fmt.Errorf("the pod is not running: %s", c.suspended.Message)
	case c.terminated():
		return fmt.Errorf("the pod has terminated with phase %s", c.report.Status.Phase)
	case len(c.debugContainers()) >= debugContainersMax:
		return fmt.Errorf("the pod has %d debug containers, which is the limit; they are removed when the pod is replaced",
			debugContainersMax)
	}
	name := e.Container.Name
	// A container that a manifest no longer declares keeps its stored exit status, and would not start again.
	if pod.KindOf(&c.pod.Spec, name) != pod.KindUnknown || c.report.Record.Container(name).Exit != nil {
		return fmt.Errorf("the container name %q is already used in the pod; choose another with -c", name)
	}
	next := e.addTo(c.resize.desired)
	// The rest of the pod is admitted already, and has fields that only the node may set.
	errs := slices.DeleteFunc(append(apis.Validate(next), apis.Unsupported(next)...), func(err *field.Error) bool {
		return !strings.HasPrefix(err.Field, "spec.ephemeralContainers")
	})
	if len(errs) > 0 {
		return errs.ToAggregate()
	}
	if why := m.node.SecurityChecker.ForbidsChange(c.resize.desired, next, m.node.policyFor(c.pod)); why != nil {
		return fmt.Errorf("%s; choose another --profile", strings.TrimPrefix(why.Message, "cannot start pod "+pod.KeyOf(next).String()+": "))
	}
	return nil
}

func (e AddDebugContainer) apply(m *Manager) {
	c := m.pods.instances[e.UID]
	m.emit(c.applyPodUpdate(e.addTo(c.resize.desired), m.now)...)
	m.pods.reindex(c.key)
	m.emit(podEvent(c.pod, corev1.EventTypeNormal, "DebugContainerAdded",
		fmt.Sprintf("Added debug container %s with image %s", e.Container.Name, e.Container.Image)))
}

func (e AddDebugContainer) addTo(p *corev1.Pod) *corev1.Pod {
	out := p.DeepCopy()
	out.Spec.EphemeralContainers = append(out.Spec.EphemeralContainers, e.Container)
	return apis.Default(out)
}

// ReasonDebugContainerFailed is the reason of the event for a debug container that was removed because it cannot start.
const ReasonDebugContainerFailed = "DebugContainerFailed"

// DebugFailurePrefix returns the text that precedes the cause in that event. nodelet debug matches it.
func DebugFailurePrefix(container string) string {
	return "Removed debug container " + container + ", which cannot start: "
}

// removeFailedDebugContainers removes the debug containers whose image pull or creation failed. They are in no manifest,
// so the user could not stop the retries without replacing the pod.
func (m *Manager) removeFailedDebugContainers(c *podInstance) {
	for _, debug := range c.debugContainers() {
		i := slices.IndexFunc(c.report.Waits, func(w pod.Wait) bool { return w.Container == debug.Name && w.Reason != "ContainerCreating" })
		if i < 0 || c.deleting || pod.FromCluster(c.pod) {
			continue
		}
		failure, next := c.report.Waits[i], c.resize.desired.DeepCopy()
		next.Spec.EphemeralContainers = slices.DeleteFunc(next.Spec.EphemeralContainers,
			func(e corev1.EphemeralContainer) bool { return e.Name == debug.Name })
		m.emit(c.applyPodUpdate(next, m.now)...)
		m.emit(podEvent(c.pod, corev1.EventTypeWarning, ReasonDebugContainerFailed,
			DebugFailurePrefix(debug.Name)+failure.Reason+": "+failure.Message))
	}
}

// debugContainers returns the ephemeral containers that the manifest does not declare.
func (c *podInstance) debugContainers() (out []corev1.EphemeralContainer) {
	for _, one := range c.pod.Spec.EphemeralContainers {
		if pod.KindOf(&c.desired.Spec, one.Name) == pod.KindUnknown {
			out = append(out, one)
		}
	}
	return out
}

// keepDebugContainers copies the debug containers into a new version of the pod. A declared name takes precedence.
func (c *podInstance) keepDebugContainers(next *corev1.Pod) {
	for _, one := range c.debugContainers() {
		if pod.KindOf(&next.Spec, one.Name) == pod.KindUnknown {
			next.Spec.EphemeralContainers = append(next.Spec.EphemeralContainers, one)
		}
	}
}
