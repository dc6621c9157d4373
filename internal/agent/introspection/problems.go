package introspection

import (
	"time"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"

	"nodelet.dev/nodelet/internal/agent/problems"
	"nodelet.dev/nodelet/internal/apis/agentapi"
	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/podsync"
)

// ContinueProblems takes the problems that the previous agent has confirmed.
func (v *View) ContinueProblems(confirmed []agentapi.Problem) {
	v.problemsMu.Lock()
	defer v.problemsMu.Unlock()
	v.tracker = problems.NewTracker(confirmed, time.Now())
}

// SetRemovedOrigins publishes the files that were in force and are gone.
func (v *View) SetRemovedOrigins(origins []string) { v.removedOrigins.Store(&origins) }

// SetClosedServices publishes the Services that refuse every connection.
func (v *View) SetClosedServices(closed []problems.ClosedService) { v.closedServices.Store(&closed) }

// SetNetworkFaults publishes what keeps traffic from pods that run.
func (v *View) SetNetworkFaults(faults problems.Network) { v.networkFaults.Store(&faults) }

// servingState returns the part of the state that describes releases, and that decides whether applications serve.
func (v *View) servingState(s *Snapshot, pods []corev1.Pod) *problems.State {
	return &problems.State{
		Status: s.Status, Now: v.Now().Wall, Pods: pods, Objects: v.Objects,
		Services: v.LocalServices, ClosedServices: *v.closedServices.Load(), Network: *v.networkFaults.Load(),
	}
}

// Problems returns the things that need a person. It calls neither the runtime nor the sync loop.
func (v *View) Problems() []agentapi.Problem {
	snapshot := v.Snapshot()
	s := v.servingState(snapshot, v.podsWithoutLogs(snapshot))
	s.MemoryKills, s.Outdated = map[types.UID]map[string][]time.Duration{}, map[types.UID][]string{}
	s.Downloading, s.RefusedPulls, s.FollowedTags = len(v.Images.Progress()) > 0, v.Images.Refusals(), v.FollowedTags()
	s.Pressures, s.LowDisks = v.pressureStates(), v.LowDisks()
	s.Drained, s.RuntimeErr = v.SuspensionReason() != "" && !v.shuttingDown.Load(), v.PLEG.Health().Err
	s.RemovedOrigins, s.ConfigProblem, s.Notifications = *v.removedOrigins.Load(), v.reload.Load().Problem, v.Notifications()
	s.Policies, s.PoliciesErr = v.Policies()
	if v.Storage != nil {
		s.Storage = v.Storage.Faults()
	}
	if v.KeptFile != nil {
		s.KeptFile = *v.KeptFile()
	}
	for _, source := range v.Sources {
		s.Sources = append(s.Sources, problems.Source{Name: source.Name, Origin: source.Origin, Problems: source.Problems()})
		s.AwaitsFirstFetch = s.AwaitsFirstFetch || v.awaitsFirstFetch(&source)
	}
	for _, r := range snapshot.Pods.Started {
		if names := v.outdatedContainers(r); len(names) > 0 {
			s.Outdated[r.Pod.UID] = names
		}
		if kills := v.Activity.MemoryKills(r.Pod); kills != nil {
			s.MemoryKills[r.Pod.UID] = kills
		}
	}
	found := problems.Find(s)
	v.problemsMu.Lock()
	defer v.problemsMu.Unlock()
	return v.tracker.Update(found, problems.Undecided(s), time.Now())
}

// Notices returns the problems for notifications, as of the last call of Problems.
func (v *View) Notices() []problems.Notice {
	v.problemsMu.Lock()
	defer v.problemsMu.Unlock()
	return v.tracker.Notices()
}

func (v *View) outdatedContainers(r *podsync.Report) (names []string) {
	if pod.FromCluster(r.Pod) || r.Pod.Spec.RestartPolicy != corev1.RestartPolicyAlways {
		return nil
	}
	for spec := range pod.Containers(&r.Pod.Spec) {
		c, _ := r.Observed.Latest(spec.Name)
		if c.State == pod.StateRunning && c.Uses != "" && !pod.SameHash(c.Uses, v.ConfigHash(r.Pod, spec.Name, c.Uses)) {
			names = append(names, spec.Name)
		}
	}
	return names
}
