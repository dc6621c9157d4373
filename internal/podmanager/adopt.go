package podmanager

import (
	"cmp"
	"errors"
	"maps"
	"slices"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/podmanager/sidecarset"
	"nodelet.dev/nodelet/internal/podmanager/specdiff"
	"nodelet.dev/nodelet/internal/podsync/plan"
)

// apply starts the workers of all pods that the agent before this one left. They need no
// source: whose they are is in their record.
func (e Recovered) apply(m *Manager) {
	maps.Copy(m.suspensions.stopped, e.Stopped)
	maps.Copy(m.suspensions.evicted, e.Evicted)
	if e.DrainedSince != "" {
		Drain{e.DrainedSince}.apply(m)
	}
	if err := errors.Join(m.sidecars.recover(e.SidecarSets), m.workloads.recover(e.Workloads)); err != nil {
		m.do(Failure{err})
	}
	pods := slices.SortedFunc(slices.Values(e.Pods), func(a, b pod.Instance) int {
		return cmp.Or(pod.CompareKeys(pod.KeyOf(a.Pod), pod.KeyOf(b.Pod)), compareDeletion(a, b),
			b.Pod.CreationTimestamp.Compare(a.Pod.CreationTimestamp.Time), cmp.Compare(a.Pod.UID, b.Pod.UID))
	})
	for _, in := range pods {
		at := m.entry(pod.KeyOf(in.Pod))
		if at.active != nil {
			// Two instances of one name are left over: the one that is being deleted, or else
			// the older one, ends on its own.
			m.delete(m.runAside(at, Start{Instance: in, Stored: true}), "")
			continue
		}
		if in.Record.Deletion() == nil {
			at.desired = in.User
			in.Record = m.recoverFailedJob(in)
			in.Sidecars = sidecarset.Keep(in.User, in.Sidecars, m.sidecars.library) // an older record may not say
		}
		c := m.run(at, Start{Instance: in, Stored: true})
		if !c.deleting {
			m.recoverResize(c, in.Record)
		}
	}
}

// compareDeletion puts pods that are being deleted behind others.
func compareDeletion(a, b pod.Instance) int {
	deleted := func(in pod.Instance) int {
		if in.Record.Deletion() != nil {
			return 1
		}
		return 0
	}
	return cmp.Compare(deleted(a), deleted(b))
}

// runAside starts the worker of an instance that ends beside the one of its name.
func (m *Manager) runAside(at *entry, s Start) *instance {
	active := at.active
	c := m.run(at, s)
	at.active, at.leaving = active, append(at.leaving, c)
	return c
}

// apply takes in what runs: what is not known by record waits to be adopted or deleted.
func (e Listed) apply(m *Manager) {
	for _, uid := range slices.Sorted(maps.Keys(e.Pods)) {
		o := e.Pods[uid]
		Observed{uid, o}.apply(m)
		if c := m.instances[uid]; c != nil && c.report.Phase < pod.PhaseTerminated && len(o.Sandboxes) > 0 {
			m.do(ClaimPorts{c.pod}) // a crash may have taken back that it was started
		}
	}
	m.listed = true
	m.settleAll()
	m.deleteOrphans()
	m.due.admission, m.due.rollout = true, true
}

// apply passes on to the worker of a pod what the runtime shows, or keeps it where there is none.
func (e Observed) apply(m *Manager) {
	switch {
	case m.instances[e.UID] != nil:
		m.do(Observe(e))
	case len(e.Observed.Sandboxes)+len(e.Observed.Containers) == 0:
		delete(m.orphans, e.UID)
	case e.Observed.TakenAt.Before(m.cleared): // the next listing shows it if it is there
	default:
		m.orphans[e.UID] = e.Observed
	}
}

// adopt makes a running pod that has no record the instance of a name, when it was made from the
// same spec, or has the UID that the source says. Another one ends first. It returns false when nothing
// runs under the name.
func (m *Manager) adopt(key types.NamespacedName, e *entry) bool {
	uids := m.orphansOf(key)
	if len(uids) == 0 {
		return false
	}
	uid := uids[0]
	if own := e.desired.UID; own != "" && slices.Contains(uids, own) {
		uid = own
	}
	for _, other := range uids {
		if other != uid {
			m.deleteOrphan(other)
		}
	}
	if e.desired.UID != "" && e.desired.UID != uid { // another pod, which ends first
		m.deleteOrphan(uid)
		return true
	}
	o := m.orphans[uid]
	delete(m.orphans, uid)
	identity, _ := o.Identity()
	if e.desired.UID == "" && !pod.SameHash(identity.Spec, pod.SpecHash(e.desired)) {
		p := reconstruct(uid, o)
		p.CreationTimestamp = metav1.NewTime(oldest(o))
		// Its end is on record from the start: it is not to be taken for the wanted one by an
		// agent that comes after this one.
		rec := plan.RequestStop(pod.Record{}, p, pod.StopRequest{Delete: true, Reason: "Replaced"}, m.now)
		m.start(e, pod.Instance{User: p, Pod: p, Record: rec}, o)
		return true
	}
	composed, has := m.composeRunning(e.desired, o)
	p := specdiff.Apply(nil, composed, uid)
	p.CreationTimestamp = metav1.NewTime(oldest(o))
	c := m.start(e, pod.Instance{User: e.desired, Pod: p, Sidecars: has}, o)
	m.do(ClaimPorts{c.pod})
	m.event(c.pod, corev1.EventTypeNormal, "Adopted", "The pod was running already; its record was lost")
	return true
}

// orphansOf returns the orphans of a name, the newest sandbox first, but after those in which
// something was made: a sandbox that the runtime was asked for by an agent that died may be
// there only later, beside the one that was made in its place and has worked since.
func (m *Manager) orphansOf(key types.NamespacedName) []types.UID {
	var uids []types.UID
	for uid, o := range m.orphans {
		if id, ok := o.Identity(); ok && id.Key == key {
			uids = append(uids, uid)
		}
	}
	slices.SortFunc(uids, func(a, b types.UID) int {
		return cmp.Or(
			cmp.Compare(min(1, len(m.orphans[b].Containers)), min(1, len(m.orphans[a].Containers))),
			newest(m.orphans[b]).Compare(newest(m.orphans[a])), cmp.Compare(a, b))
	})
	return uids
}

// deleteOrphans deletes the orphans that nobody wants, once that is known.
func (m *Manager) deleteOrphans() {
	if !m.listed {
		return
	}
	for _, uid := range slices.Sorted(maps.Keys(m.orphans)) {
		id, ok := m.orphans[uid].Identity()
		if p := identityPod(id); !m.heard(p) || ok && (m.wanted(p) || m.awaitsAdoption(id.Key)) {
			continue
		}
		m.deleteOrphan(uid)
	}
}

// awaitsAdoption reports whether an orphan of the name is to be adopted later: an instance before
// it is still on its way out.
func (m *Manager) awaitsAdoption(key types.NamespacedName) bool {
	e := m.entries[key]
	return e != nil && e.desired != nil && (e.active == nil || e.active.deleting)
}

// deleteOrphan runs an orphan to its end with its own grace, known from its labels.
func (m *Manager) deleteOrphan(uid types.UID) {
	o := m.orphans[uid]
	delete(m.orphans, uid)
	p := reconstruct(uid, o)
	rec := plan.RequestStop(pod.Record{}, p, pod.StopRequest{Delete: true}, m.now)
	m.runAside(m.entry(pod.KeyOf(p)), Start{Instance: pod.Instance{User: p, Pod: p, Record: rec}, Observed: o})
}

// reconstruct makes a pod from what the runtime's labels tell, enough to end it in order.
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
		c, _ = o.Latest(c.Name) // the place is the first one's, what counts is the newest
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
		ObjectMeta: metav1.ObjectMeta{
			Namespace: id.Key.Namespace, Name: id.Key.Name, UID: id.UID,
			Annotations: map[string]string{pod.SourceAnnotation: id.Source, pod.OriginAnnotation: id.Origin},
		},
		Spec: corev1.PodSpec{TerminationGracePeriodSeconds: &grace, RestartPolicy: corev1.RestartPolicyNever},
	}
}

func oldest(o pod.Observation) time.Time {
	var at time.Time
	for _, s := range o.Sandboxes {
		if at.IsZero() || s.CreatedAt.Before(at) {
			at = s.CreatedAt
		}
	}
	return at
}

func newest(o pod.Observation) time.Time {
	var at time.Time
	for _, s := range o.Sandboxes {
		if s.CreatedAt.After(at) {
			at = s.CreatedAt
		}
	}
	return at
}
