package podmanager

import (
	"cmp"
	"fmt"
	"slices"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"

	"nodelet.dev/nodelet/internal/apis"
	"nodelet.dev/nodelet/internal/apis/apps"
	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/podmanager/admission"
	"nodelet.dev/nodelet/internal/podmanager/workload"
)

// queue decides which pods get node resources: new pods, suspended pods that released theirs, and resizes.
type queue struct {
	node        *node
	sources     *sources
	pods        *podTable
	suspensions *suspensions
	sidecars    *sidecars

	waiting map[pod.ObjectKey]*queueEntry // pods without a worker
	round   int
}

type queueEntry struct {
	round       int       // the admission round in which the pod was queued
	replacement bool      // replaces a pod that has just terminated
	reported    string    // cause of the last event
	uid         types.UID // of that event's pod; a cluster can replace a waiting pod
}

func newQueue(n *node, from *sources, pods *podTable, suspended *suspensions, sets *sidecars) *queue {
	return &queue{node: n, sources: from, pods: pods, suspensions: suspended, sidecars: sets, waiting: map[pod.ObjectKey]*queueEntry{}}
}

func (q *queue) add(key pod.ObjectKey) {
	if q.waiting[key] == nil {
		q.waiting[key] = &queueEntry{round: q.round}
	}
}

func (q *queue) remove(key pod.ObjectKey) { delete(q.waiting, key) }

// prioritizeReplacement lets a replacement pod take its predecessor's resources first, for one admission round.
func (q *queue) prioritizeReplacement(key pod.ObjectKey) {
	if w := q.waiting[key]; w != nil {
		w.replacement = true
	}
}

// candidate is a pod that awaits admission.
type candidate struct {
	key       pod.ObjectKey
	suspended *podInstance // nil for a new pod
	priority  int32
	rank      int // within a priority: replacements, then suspended pods, then new pods
	round     int
}

// nextRound drops obsolete queue entries and returns the candidates in admission order.
func (q *queue) nextRound() (out []candidate) {
	q.round++
	for key, w := range q.waiting {
		e := q.pods.entries[key]
		if e == nil || e.desired == nil || e.active != nil || !e.isStopped() {
			delete(q.waiting, key)
			continue
		}
		c := candidate{key: key, priority: pod.Priority(q.node.withClasses(e.desired)), rank: 2, round: w.round}
		if w.replacement {
			c.rank, w.replacement = 0, false
		}
		out = append(out, c)
	}
	for _, c := range q.pods.liveWithPendingWork() {
		if c.releasesResources && q.pods.entries[c.key].desired != nil {
			out = append(out, candidate{key: c.key, suspended: c, priority: pod.Priority(c.pod), rank: 1})
		}
	}
	slices.SortFunc(out, func(a, b candidate) int {
		return cmp.Or(cmp.Compare(b.priority, a.priority), cmp.Compare(a.rank, b.rank), cmp.Compare(a.round, b.round),
			a.key.Compare(b.key))
	})
	return out
}

// admit returns the candidate's pod if it acquires resources, or nil. The caller starts a new pod; the effects resume a
// suspended one. Preempted pods are marked as terminating.
func (q *queue) admit(c candidate, admittedPods []admission.AdmittedPod, now pod.Timestamp) (*pod.Instance, []Effect) {
	if c.suspended != nil {
		return q.readmit(c.suspended, admittedPods)
	}
	e := q.pods.entries[c.key]
	if why := q.suspensions.reason(e.desired, nil); why != nil {
		return nil, q.keepPending(e.desired, corev1.EventTypeNormal, pod.Wait{Reason: why.Reason, Message: why.Message}, why.Reason)
	}
	if q.awaitsOldPods(e.desired) {
		why := pod.Wait{Reason: "Recreating", Message: "waiting for all pods of the previous revision to stop"}
		return nil, q.keepPending(e.desired, corev1.EventTypeNormal, why, why.Reason)
	}
	in, why := q.check(e.desired, admittedPods, now)
	if why == nil {
		q.remove(c.key)
		return &in, nil
	}
	if pod.FromCluster(e.desired) {
		return nil, q.rejectOrKeepPending(e, in.Pod, why, admittedPods)
	}
	out := q.keepPending(in.Pod, corev1.EventTypeWarning, why.Wait, why.cause)
	if why.mayFitLater {
		out = append(out, q.preempt(admittedPods, in.Pod)...)
	}
	return nil, out
}

// readmit resumes a pod that released its resources, if they are free. Other admission rules do not apply again.
func (q *queue) readmit(c *podInstance, admittedPods []admission.AdmittedPod) (admitted *pod.Instance, out []Effect) {
	why := q.suspensions.reason(q.pods.entries[c.key].desired, c)
	switch {
	case why != nil && why.Reason == ReasonStopped:
		return nil, nil
	case !c.isStopped():
		if c.suspended == nil || c.suspended.Reason == ReasonPreempting { // a preempted cluster pod fails without a suspension
			return nil, nil
		}
		c.releasesResources = false // it still holds its resources
		return nil, c.setSuspended(why)
	}
	r := admission.Admit(q.node.forAdmission(c.pod), admittedPods, c.pod)
	if r == nil || !r.MayFitLater {
		c.releasesResources = false
		return new(c.checkpoint()), c.setSuspended(why)
	}
	if why == nil {
		out = q.preempt(admittedPods, c.pod)
	}
	if c.suspended != nil && c.suspended.Reason != r.Reason { // the amounts in a message change whenever other pods do
		out = append(out, c.setSuspended(&pod.SuspendRequest{Reason: r.Reason, Message: r.Message})...)
	}
	return nil, out
}

// check is a dry run of admission. It returns the pod with its sidecars and its priority and overhead, and any rejection.
func (q *queue) check(desired *corev1.Pod, admittedPods []admission.AdmittedPod, now pod.Timestamp) (pod.Instance, *rejection) {
	injected, injections, err := q.sidecars.injectNewPod(desired, now)
	if err != nil {
		return pod.Instance{Submitted: desired, Pod: desired}, newRejection(reasonInjection, err.Error())
	}
	p, why := q.node.check(injected, admittedPods)
	return pod.Instance{Submitted: desired, Pod: p, Sidecars: injections}, why
}

// preempt suspends pods to free resources for a critical one. They resume when they fit again.
func (q *queue) preempt(admittedPods []admission.AdmittedPod, critical *corev1.Pod) (out []Effect) {
	victims := admission.PreemptionVictims(q.node.forAdmission(critical), admittedPods, apis.Default(critical))
	for i := range admittedPods {
		if !slices.Contains(victims, admittedPods[i].UID) {
			continue
		}
		admittedPods[i].Terminating = true
		c := q.pods.instances[admittedPods[i].UID]
		c.releasesResources = true
		out = append(out, c.setSuspended(&pod.SuspendRequest{
			Reason: ReasonPreempting, Disrupts: true,
			Message: "Preempted to free resources for the critical Pod " + pod.KeyOf(critical).String() +
				"; the pod resumes when both fit",
		})...)
		q.pods.reindex(c.key)
	}
	return out
}

// rejectOrKeepPending fails a cluster pod so that its controller replaces it, unless it only waits for terminating pods. A pod
// with an unsupported field waits too: the scheduler does not know that limit, and would send every replacement here.
// So does a pod whose device plug-in is restarting.
func (q *queue) rejectOrKeepPending(e *entry, p *corev1.Pod, why *rejection, admittedPods []admission.AdmittedPod) (out []Effect) {
	if why.Reason == reasonUnsupported || why.Reason == pod.ReasonNoDevicePlugin {
		return q.keepPending(p, corev1.EventTypeWarning, why.Wait, why.cause)
	}
	if why.mayFitLater {
		out = q.preempt(admittedPods, p)
		remaining := slices.DeleteFunc(slices.Clone(admittedPods), func(h admission.AdmittedPod) bool { return h.Terminating })
		if admission.Admit(q.node.forAdmission(p), remaining, p) == nil {
			return append(out, q.keepPending(p, corev1.EventTypeWarning, why.Wait, why.cause)...)
		}
	}
	q.remove(pod.ScopedKey(e.desired))
	e.rejectedUID = e.desired.UID
	why.Message = "Pod was rejected: " + why.Message
	event := podEvent(e.desired, corev1.EventTypeWarning, why.Reason, why.Message)
	return append(out, CountRejection{why.Reason}, Reject{e.desired, why.Wait}, event)
}

// keepPending publishes a pod as pending, and records an event when the cause changes.
func (q *queue) keepPending(p *corev1.Pod, kind string, why pod.Wait, cause string) []Effect {
	out := []Effect{Pending{p, why}}
	if w := q.waiting[pod.ScopedKey(p)]; w.reported != cause || w.uid != p.UID {
		w.reported, w.uid = cause, p.UID
		if kind == corev1.EventTypeWarning {
			out = append(out, CountRejection{why.Reason})
		}
		out = append(out, podEvent(p, kind, why.Reason, why.Message))
		if pod.FromCluster(p) {
			out = append(out, ReportPendingToCluster{p, why})
		}
	}
	return out
}

func sameOwner(a, b *corev1.Pod) bool {
	return a.Namespace == b.Namespace && a.Annotations[apps.Annotation] == b.Annotations[apps.Annotation]
}

// awaitsOldPods reports whether the strategy Recreate holds a new pod back. This is decided at admission, so that the
// old pods keep running until the new images are pulled.
func (q *queue) awaitsOldPods(p *corev1.Pod) bool {
	if !workload.UsesRecreateStrategy(q.sources.ownerOf(p)) {
		return false
	}
	for _, c := range q.pods.instances {
		stopping := c.deleting || c.update.blockedBy != nil
		if stopping && !c.isStopped() && sameOwner(c.desired, p) && workload.RevisionOf(c.desired) != workload.RevisionOf(p) {
			return true
		}
	}
	return false
}

// surgeCheck adapts cannotSurge to [workload.Input].
func (q *queue) surgeCheck(now pod.Timestamp) func(*corev1.Pod, int) string {
	return func(surge *corev1.Pod, replicas int) string { return q.cannotSurge(surge, replicas, now) }
}

// cannotSurge returns why a surge pod, with its sidecars, cannot run beside the replicas of its workload, or "".
func (q *queue) cannotSurge(surge *corev1.Pod, replicas int, now pod.Timestamp) string {
	if e := q.pods.entries[pod.ScopedKey(surge)]; e != nil && e.desired != nil && !sameOwner(e.desired, surge) {
		return "another pod is named " + surge.Name
	}
	injected, rejected := q.check(surge, nil, now)
	if why := exclusiveResourceReason(&injected.Pod.Spec); why != "" || rejected != nil {
		return why // a pod that an empty node rejects would fail in place too
	}
	// The pod must fit now, and when all replicas have its requests.
	var before, after []admission.AdmittedPod
	for _, h := range q.pods.admittedPods() {
		if !h.Terminating && h.Key != pod.KeyOf(surge) {
			before = append(before, h)
			if !q.pods.isSibling(h, surge) {
				after = append(after, h)
			}
		}
	}
	after = append(after, slices.Repeat([]admission.AdmittedPod{admission.NewAdmittedPod(apis.Default(injected.Pod), false)}, replicas)...)
	for _, admittedPods := range [][]admission.AdmittedPod{before, after} {
		if _, why := q.check(surge, admittedPods, now); why != nil {
			return fmt.Sprintf("an additional pod does not fit on the node (%s)", why.Reason)
		}
	}
	return ""
}

// exclusiveResourceReason returns why two copies of a pod cannot run side by side, or "".
func exclusiveResourceReason(spec *corev1.PodSpec) string {
	if spec.HostNetwork {
		return "the pod uses the host network"
	}
	written := map[string]bool{}
	containers := slices.Concat(spec.InitContainers, spec.Containers)
	for i := range containers {
		for _, port := range containers[i].Ports {
			if port.HostPort != 0 {
				return fmt.Sprintf("the pod uses host port %d", port.HostPort)
			}
		}
		for _, mount := range containers[i].VolumeMounts {
			written[mount.Name] = written[mount.Name] || !mount.ReadOnly
		}
	}
	for i := range spec.Volumes {
		switch v := &spec.Volumes[i]; {
		case !written[v.Name]:
		case v.HostPath != nil:
			return fmt.Sprintf("volume %s is a writable hostPath", v.Name)
		case v.PersistentVolumeClaim != nil && !v.PersistentVolumeClaim.ReadOnly:
			return fmt.Sprintf("volume %s is a writable claim", v.Name)
		case v.NFS != nil && !v.NFS.ReadOnly:
			return fmt.Sprintf("volume %s is a writable NFS export", v.Name)
		}
	}
	return ""
}
