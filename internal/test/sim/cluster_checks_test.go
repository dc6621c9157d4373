package sim

import (
	"fmt"
	"slices"
	"time"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"

	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/podsync/status"
)

// conditionOf returns the status of a condition, or "".
func conditionOf(st *corev1.PodStatus, kind corev1.PodConditionType) corev1.ConditionStatus {
	for _, c := range st.Conditions {
		if c.Type == kind {
			return c.Status
		}
	}
	return ""
}

// lookUp returns the API object that a report addresses, or nil for a local pod.
func (c *cluster) lookUp(p *corev1.Pod) *apiPod {
	if c == nil {
		return nil
	}
	object := c.byUID[p.UID]
	if pod.FromCluster(p) != (object != nil) || object != nil && object.Name != p.Name {
		c.w.violate("INV-24", "%s of source %s is reported under UID %s", p.Name, pod.Source(p), p.UID)
	}
	return object
}

// report checks that a status describes the pod of its UID (INV-24), and changes no condition of another owner (INV-29).
func (c *cluster) report(p *corev1.Pod, st *corev1.PodStatus) {
	object := c.lookUp(p)
	if object == nil || st == nil {
		return
	}
	for _, x := range c.w.node.containers {
		if x.uid != p.UID && slices.ContainsFunc(st.ContainerStatuses, func(s corev1.ContainerStatus) bool { return s.ContainerID == x.statusID() }) {
			c.w.violate("INV-24", "the status of %s shows container %s of %s", p.UID, x.ID, x.uid)
		}
	}
	for _, got := range st.Conditions {
		if want := conditionOf(&p.Status, got.Type); !status.OwnedByNode(got.Type) && got.Status != want {
			c.w.violate("INV-29", "the status of %s changes condition %s from %q to %q", p.UID, got.Type, want, got.Status)
		}
	}
	object.reported = st
}

// expectDeletions is called when the agent receives the pods. It checks that the deleted ones terminate within the grace
// period that the API server has for them. A force-deleted pod has none.
func (c *cluster) expectDeletions() {
	for _, uid := range c.w.oracle.order {
		switch p := c.byUID[uid]; {
		case p == nil: // a local pod
		case c.pods[p.Name] != p:
			c.w.oracle.expectTerminated(c.w.oracle.pod(uid), 0, "the API server")
		case p.DeletionTimestamp != nil:
			grace := time.Duration(*p.DeletionGracePeriodSeconds) * time.Second
			c.w.oracle.expectTerminated(c.w.oracle.pod(uid), grace, "the API server")
		}
	}
}

// wantsRunning reports whether the API server has a pod that is neither deleted nor in a terminal phase.
func (c *cluster) wantsRunning(uid types.UID) bool {
	p := c.byUID[uid]
	return c.pods[p.Name] == p && p.DeletionTimestamp == nil && p.Status.Phase == ""
}

// confirmDeletion checks that the agent removes only a deleted pod from the API server, and only after it has stopped.
func (c *cluster) confirmDeletion(p *corev1.Pod) {
	object := c.lookUp(p)
	if object == nil || object.DeletionTimestamp == nil {
		c.w.violate("INV-24", "the deletion of %s is confirmed but was not requested", p.UID)
		return
	}
	for _, x := range c.w.oracle.runningContainers(p.UID) {
		c.w.violate("INV-2", "the deletion of %s is confirmed while %s runs", p.UID, x.ID)
	}
	object.deletionConfirmed = true
}

// onStart checks that a pod does not start if it must be rejected, or after the API server has its terminal phase.
func (c *cluster) onStart(x *container) {
	if p := c.byUID[x.uid]; p != nil && (p.oversized || p.Status.Phase != "") {
		c.w.violate("INV-2", "%s starts with oversized=%t and phase %q", p.UID, p.oversized, p.Status.Phase)
	}
}

// mismatch compares the running containers with the API server and the local manifests.
func (c *cluster) mismatch() string {
	if c.w.now < c.w.node.delayedUntil {
		return "a faulty call has yet to take effect"
	}
	for _, x := range c.w.chaos.runningContainers() {
		if sb := c.w.node.sandbox(x.SandboxID); sb == nil || !sb.Ready {
			return fmt.Sprintf("%s of %s runs in a dead sandbox", x.ID, x.uid)
		}
		if x.run.stopping { // its grace period can outlast stablePeriod
			return fmt.Sprintf("%s of %s is being stopped", x.ID, x.uid)
		}
		if p := c.byUID[x.uid]; p != nil && c.pods[p.Name] != p {
			return fmt.Sprintf("%s runs although it was removed", p.UID)
		}
	}
	for _, name := range clusterNames {
		if declared := c.w.user.desired[defaultKey(name)] != nil; declared != (c.w.runningLocal(name, "main") != nil) {
			return fmt.Sprintf("local pod %s has declared=%t and running=%t", name, declared, !declared)
		}
		if p := c.pods[name]; p != nil {
			if text := p.mismatch(c.w.oracle.runningContainers(p.UID)); text != "" {
				return fmt.Sprintf("%s %s", p.UID, text)
			}
		}
	}
	return ""
}

func (p *apiPod) mismatch(running []*container) string {
	switch {
	case p.DeletionTimestamp != nil:
		return "is still being deleted"
	case p.oversized || p.evicted || p.completes:
		failed := p.Status.Phase == corev1.PodFailed && (p.oversized || p.evicted)
		if succeeded := p.Status.Phase == corev1.PodSucceeded && p.completes; len(running) > 0 || !failed && !succeeded {
			return fmt.Sprintf("should have terminated, and has phase %q", p.Status.Phase)
		}
	case len(running) != 1 || running[0].Image != imageOf(&p.Spec):
		return "does not run its image"
	case !p.readyFollowsGate():
		return "has a Ready condition that ignores its readiness gate"
	case !p.reportKeepsGate():
		return "is reported with another value of its readiness gate than the API server has"
	}
	return ""
}

func (p *apiPod) readyFollowsGate() bool {
	open := conditionOf(&p.Status, readinessGate) == corev1.ConditionTrue
	return p.reported != nil && open == (conditionOf(p.reported, corev1.PodReady) == corev1.ConditionTrue)
}

// reportKeepsGate complements cluster.report, which accepts the conditions of any version that the worker has.
func (p *apiPod) reportKeepsGate() bool {
	reported := conditionOf(p.reported, readinessGate)
	return reported == "" || reported == conditionOf(&p.Status, readinessGate)
}
