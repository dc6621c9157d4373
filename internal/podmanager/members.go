package podmanager

import (
	"slices"
	"time"

	corev1 "k8s.io/api/core/v1"
	podutil "k8s.io/kubernetes/pkg/api/v1/pod"

	"nodelet.dev/nodelet/internal/apis/apps"
	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/podmanager/workload"
)

// members returns the pods that workloads made, by workload and name.
func (m *Manager) members() map[apps.Key]map[string]workload.Member {
	out := map[apps.Key]map[string]workload.Member{}
	for key, e := range m.entries {
		p := e.desired
		if p == nil && e.active != nil {
			p = e.active.desired
		}
		if p == nil {
			continue
		}
		if owner, made := apps.OwnerOf(p); made {
			if out[owner] == nil {
				out[owner] = map[string]workload.Member{}
			}
			out[owner][key.Name] = m.workloadMember(e, p)
		}
	}
	return out
}

func (m *Manager) workloadMember(e *entry, p *corev1.Pod) workload.Member {
	out := workload.Member{Pod: p, Leaving: e.desired == nil}
	if why := m.whySuspended(p, nil); why != nil {
		out.Stopped = why.Reason != ReasonEvicted
	}
	c := e.active
	if c == nil || c.report.Status == nil {
		return out
	}
	out.Settled, out.Unobserved = c.settled(e.desired) && !m.awaitsNewValues(c), c.report.Observed.TakenAt.IsZero()
	out.Phase, out.Created, out.Ended = c.report.Status.Phase, c.report.Record.Started, c.endedAt.at
	if !c.deleting {
		out.ReadySince, out.StartLatency = c.readySince.at, c.startLatency()
	}
	for _, s := range slices.Concat(c.report.Status.InitContainerStatuses, c.report.Status.ContainerStatuses) {
		out.Restarts += s.RestartCount
	}
	return out
}

func (c *instance) startLatency() (longest time.Duration) {
	for _, one := range c.report.Observed.Containers {
		if one.State == pod.StateRunning {
			longest = max(longest, one.StartedAt.Sub(one.CreatedAt))
		}
	}
	return longest
}

// keepTimes notes since when a pod has been what its newest status says.
func (c *instance) keepTimes(now pod.Timestamp) {
	var ready, ended time.Time
	if st := c.report.Status; st != nil {
		if podutil.IsPodReadyConditionTrue(*st) {
			ready = c.readyTime(st)
		}
		if c.ended() {
			ended = now.Wall
			for _, s := range st.ContainerStatuses {
				if t := s.State.Terminated; t != nil && !t.FinishedAt.IsZero() {
					ended = t.FinishedAt.Time
				}
			}
		}
	}
	c.readySince.set(ready, now)
	if ended.IsZero() || c.endedAt.at.IsZero() {
		c.endedAt.set(ended, now)
	}
}

// statusTime is a time from a pod's status. It is converted once, so that a step of the clock does not move it.
type statusTime struct {
	wall time.Time
	at   pod.Timestamp
}

func (t *statusTime) set(wall time.Time, now pod.Timestamp) {
	if wall.IsZero() {
		*t = statusTime{}
	} else if !wall.Equal(t.wall) {
		*t = statusTime{wall, pod.Back(wall, now)}
	}
}

// readyTime returns since when a ready pod has been ready with its present containers. A quick restart may never show
// in the condition. Injected sidecars do not count: a hot upgrade replaces them without downtime.
func (c *instance) readyTime(st *corev1.PodStatus) time.Time {
	since := podutil.GetPodReadyCondition(*st).LastTransitionTime.Time
	for _, s := range slices.Concat(st.InitContainerStatuses, st.ContainerStatuses) {
		own, _ := pod.Find(&c.desired.Spec, s.Name)
		if own != nil && s.Ready && s.State.Running != nil && s.State.Running.StartedAt.After(since) {
			since = s.State.Running.StartedAt.Time
		}
	}
	return since
}

// awaitsNewValues reports whether a container is about to be restarted for a changed ConfigMap or Secret.
func (m *Manager) awaitsNewValues(c *instance) bool {
	return slices.ContainsFunc(pod.RestartsOnChange(c.desired), func(name string) bool {
		sum, _ := pod.RolledOutUses(c.desired, name)
		running, _ := c.report.Observed.Latest(name)
		return !pod.SameHash(running.Uses, sum) && sum == m.settings.Uses(c.desired, name)
	})
}

// settled reports whether a version is at work in all containers of a pod.
func (c *instance) settled(desired *corev1.Pod) bool {
	r := &c.report
	if c.desired != desired || c.deleting || r.Pod != c.pod || r.Observed.TakenAt.IsZero() || !r.Record.Restart.Over() {
		return false
	}
	request, err := pod.ParseRestart(c.pod.Annotations[pod.RestartAnnotation])
	if done := r.Record.Restart; err == nil && (done == nil || done.Annotated != request.Token) {
		return false
	}
	if !c.compared.takenAt.Equal(r.Observed.TakenAt) || c.compared.pod != c.pod || c.compared.status != r.Status {
		c.compared = comparison{takenAt: r.Observed.TakenAt, pod: c.pod, status: r.Status, same: c.runsVersion()}
	}
	return c.compared.same && pod.SameResources(c.resize.wanted, c.pod)
}

// comparison is whether the containers of a pod are those of a version, at the last look.
type comparison struct {
	takenAt time.Time
	pod     *corev1.Pod
	status  *corev1.PodStatus // two looks may be of one moment
	same    bool
}

// runsVersion compares the containers that were seen with those of the newest version.
func (c *instance) runsVersion() bool {
	for _, list := range [][]corev1.Container{c.pod.Spec.InitContainers, c.pod.Spec.Containers} {
		for i := range list {
			spec := &list[i]
			if pod.KindOf(&c.pod.Spec, spec.Name) == pod.KindInit {
				continue
			}
			inst, there := c.report.Observed.Latest(spec.Name)
			if !there || inst.State == pod.StateCreated || !pod.SameHash(inst.Hash, pod.ContainerHash(spec)) {
				return false
			}
		}
	}
	return true
}

// owned reports whether a workload made the pod.
func (c *instance) owned() bool {
	_, made := apps.OwnerOf(c.desired)
	return made
}
