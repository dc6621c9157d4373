package podmanager

import (
	"cmp"
	"maps"
	"slices"
	"time"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"

	"nodelet.dev/nodelet/internal/apis/specdiff"
	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/podsync/plan"
)

// apply starts the workers of all stored pods, without waiting for their sources.
func (e StateRecovered) apply(m *Manager) {
	m.Node.edit(func(s *nodeState) { s.declaredLabels = e.Namespaces })
	m.suspensions.recover(e)
	if e.DrainedSince != "" {
		Drain{e.DrainedSince}.apply(m)
	}
	// Of two pods with one name, the first becomes active: the one that is not deleted, or else the newer one.
	pods := slices.SortedFunc(slices.Values(e.Pods), func(a, b pod.Instance) int {
		return cmp.Or(pod.ScopedKey(a.Pod).Compare(pod.ScopedKey(b.Pod)), pod.CompareBool(a.Record.Deletion() != nil, b.Record.Deletion() != nil),
			b.Pod.CreationTimestamp.Compare(a.Pod.CreationTimestamp.Time), cmp.Compare(a.Pod.UID, b.Pod.UID))
	})
	for _, in := range pods {
		m.recoverPod(in)
	}
	m.warnOfViolations(m.Pods.Live())
}

// recoverPod starts the worker of a stored pod. The pod counts as desired until its source has synced.
func (m *Manager) recoverPod(in pod.Instance) {
	e := m.Pods.entry(pod.ScopedKey(in.Pod))
	if e.Active != nil {
		duplicate := m.startWorker(Start{Instance: in, Checkpointed: true}, asTerminating)
		m.Emit(duplicate.delete("")...)
		return
	}
	if in.Record.Deletion() == nil {
		e.setDesired(in.Submitted)
		if canMoveToOtherNode(in.Pod) {
			m.Pods.clusterWait.until = m.now.Add(pod.FirstListTimeout)
		}
		in.Record.SandboxBlocked = true
		m.Pods.sandboxBlocked[in.Pod.UID] = in
		in = m.injector.restore(in, m.now)
	}
	instance := m.startWorker(Start{Instance: in, Checkpointed: true}, asActive)
	if !instance.Deleting {
		m.Emit(m.queue.recoverResize(instance, in.Record)...)
	}
	evicted := instance.isSuspendedFor(ReasonEvicted) && !instance.Terminated()
	if evicted && m.Node.isStatic(instance.Pod) { // an older agent evicted it, and it must not wait for the pressure to end
		m.Emit(m.suspensions.resumeEvicted(instance.Key)...)
	}
}

// apply records the initial relist. Pods without a checkpoint become orphans, to be adopted or deleted.
func (e RuntimePodsListed) apply(m *Manager) {
	for _, uid := range slices.Sorted(maps.Keys(e.Pods)) {
		o := e.Pods[uid]
		RuntimeStatusChanged{uid, o}.apply(m)
		instance := m.Pods.Instances[uid]
		if instance != nil && instance.Report.Phase < pod.PhaseTerminated && len(o.Sandboxes) > 0 && !instance.isSuspendedFor(ReasonPreempting) {
			m.Emit(ClaimPorts{instance.Pod}) // the agent may have crashed before it checkpointed the pod's start
		}
	}
	m.Pods.clusterWait.selectPods(m.Pods.sandboxBlocked, e.Pods)
	m.Pods.markRuntimeListed()
	m.correctCheckpoints(e.Pods)
}

// adoptOrphans follows the initial relist. It gives each desired pod its orphan or a place in the queue, and deletes the rest.
func (m *Manager) adoptOrphans() {
	for _, key := range SortedKeys(m.Pods.Entries) {
		m.reconcileEntry(m.Pods.Entries[key])
	}
	m.deleteOrphans()
}

// adopt makes an orphan the active pod of its name if it has the desired spec or UID, and deletes all other orphans
// with that name. It reports whether there were any.
func (m *Manager) adopt(e *Entry) bool {
	uids := m.Pods.orphansOf(e.Key)
	if len(uids) == 0 {
		return false
	}
	uid := uids[0]
	if desiredUID := e.Desired.UID; desiredUID != "" && slices.Contains(uids, desiredUID) {
		uid = desiredUID
	}
	for _, other := range uids {
		if other != uid {
			m.deleteOrphan(other)
		}
	}
	if declaresOtherUID(e.Desired, uid) { // a different pod, which must terminate first
		m.deleteOrphan(uid)
		return true
	}
	o := m.Pods.takeOrphan(uid)
	identity, _ := o.Identity()
	manifestChanged := e.Desired.UID == "" && !pod.SameHash(identity.Spec, m.Node.specHash(e.Desired))
	if manifestChanged || m.queue.controllers.ClaimWait(e.Desired) != nil { // an adopted pod would start without waiting
		p := reconstruct(uid, o)
		p.CreationTimestamp.Time, _ = sandboxTimes(o)
		// Store the deletion with the pod, so that a restarted agent does not mistake it for the desired pod.
		rec := plan.RequestStop(pod.Record{}, p, pod.StopRequest{Delete: true, Reason: "Replaced"}, m.now)
		m.startActivePod(pod.Instance{Submitted: p, Pod: p, Record: rec}, o)
		return true
	}
	injected, injections, effects := m.injector.injectOrphan(e.Desired, o, m.now)
	m.Emit(effects...)
	p := specdiff.Apply(nil, injected, uid)
	p.CreationTimestamp.Time, _ = sandboxTimes(o)
	instance := m.startActivePod(pod.Instance{Submitted: e.Desired, Pod: withAllocatedResources(p, o), Sidecars: injections}, o)
	instance.edit(func(s *instanceState) { s.resize.desired = pod.WithResources(s.Pod, p) })
	m.Emit(ClaimPorts{instance.Pod})
	m.Emit(PodEvent(instance.Pod, corev1.EventTypeNormal, "Adopted", "Adopted the running pod, whose record was lost"))
	return true
}

// deleteOrphans deletes the orphans that are known to be undesired, and duplicates of running pods.
func (m *Manager) deleteOrphans() {
	if !m.Pods.RuntimeListed {
		return
	}
	for _, uid := range slices.Sorted(maps.Keys(m.Pods.orphans)) {
		id, identified := m.Pods.orphans[uid].Identity()
		p := identityPod(id)
		adoptable := identified && m.Pods.adoptable(pod.ScopedKey(p), m.Sources.declares(p) || m.Sources.mayHoldBack(p))
		if !adoptable && m.Sources.isSourceSynced(p) {
			m.deleteOrphan(uid)
		}
	}
	m.Emit(m.Pods.allowSandboxes(m.Sources)...)
}

// deleteOrphan terminates an orphan within the grace period from its labels.
func (m *Manager) deleteOrphan(uid types.UID) {
	o := m.Pods.takeOrphan(uid)
	p := reconstruct(uid, o)
	rec := plan.RequestStop(pod.Record{}, p, pod.StopRequest{Delete: true}, m.now)
	m.startWorker(Start{Submitted: p, Pod: p, Record: rec, Observed: o}, asTerminating)
}

// reconstruct rebuilds enough of a pod from runtime labels to terminate it gracefully.
func reconstruct(uid types.UID, o pod.Observation) *corev1.Pod {
	id, _ := o.Identity()
	p := identityPod(id)
	p.UID = uid
	always := corev1.ContainerRestartPolicyAlways
	seen := map[string]bool{}
	for _, c := range slices.Backward(o.Containers) {
		if seen[c.Name] {
			continue
		}
		seen[c.Name] = true
		c, _ = o.Latest(c.Name) // position of the first attempt, values of the latest
		spec := corev1.Container{Name: c.Name, Image: c.Image}
		if h := pod.DecodeHandler(c.PreStop); h != nil {
			spec.Lifecycle = &corev1.Lifecycle{PreStop: h}
		}
		switch c.Kind {
		case pod.KindSidecar:
			spec.RestartPolicy = &always
			p.Spec.InitContainers = append(p.Spec.InitContainers, spec)
		case pod.KindInit:
			p.Spec.InitContainers = append(p.Spec.InitContainers, spec)
		case pod.KindEphemeral:
			p.Spec.EphemeralContainers = append(p.Spec.EphemeralContainers, corev1.EphemeralContainer{
				EphemeralContainerCommon: corev1.EphemeralContainerCommon(spec),
			})
		case pod.KindNormal, pod.KindUnknown:
			p.Spec.Containers = append(p.Spec.Containers, spec)
		}
	}
	return p
}

func identityPod(id pod.Identity) *corev1.Pod {
	grace := id.GraceSeconds
	return &corev1.Pod{
		Namespace: id.Key.Namespace, Name: id.Key.Name, UID: id.UID,
		Annotations: map[string]string{pod.SourceAnnotation: id.Source, pod.OriginAnnotation: id.Origin},
		Spec:        corev1.PodSpec{TerminationGracePeriodSeconds: &grace, RestartPolicy: corev1.RestartPolicyNever},
	}
}

// sandboxTimes returns the creation times of a pod's oldest and newest sandbox.
func sandboxTimes(o pod.Observation) (oldest, newest time.Time) {
	for _, s := range o.Sandboxes {
		if oldest.IsZero() || s.CreatedAt.Before(oldest) {
			oldest = s.CreatedAt
		}
		newest = pod.Latest(newest, s.CreatedAt)
	}
	return oldest, newest
}
