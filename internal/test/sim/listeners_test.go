package sim

import (
	"slices"
	"time"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/apimachinery/pkg/util/sets"

	"nodelet.dev/nodelet/internal/agent/listeners"
	"nodelet.dev/nodelet/internal/apis/apps"
	"nodelet.dev/nodelet/internal/controller"
	"nodelet.dev/nodelet/internal/pod"
)

// socketMode is what the agent can learn about the sockets of the long-running workloads of a run.
type socketMode int

const (
	hiddenSockets socketMode = iota
	noService
	visibleSockets
)

// socketModeOf draws no random number, so that the mode does not affect the other choices of a run.
func socketModeOf(seed uint64) socketMode {
	modes := []socketMode{hiddenSockets, noService, visibleSockets, visibleSockets, visibleSockets}
	return modes[seed%uint64(len(modes))]
}

const (
	// listenDelay is longer than a pod without a probe must run to be available, so a rollout that ignores sockets goes too fast.
	listenDelay        = 5 * time.Second
	socketReadPeriod   = 500 * time.Millisecond
	serviceCheckPeriod = 10 * time.Second
)

// hasListened reports whether a started container is old enough to have opened its port.
func (w *simulation) hasListened(c *container) bool {
	return w.now >= max(c.healthyAt, c.run.startedAt+listenDelay)
}

// socketWatcher models [listeners.Watcher], which has its own timers. Its readings die with the agent.
type socketWatcher struct {
	a        *agent
	checks   map[apps.Key]apps.ListenerCheck
	readings map[types.UID]socketReading
	polling  bool
}

// socketReading is valid only while the same containers run.
type socketReading struct {
	apps.Listening
	owner        apps.Key
	containerIDs []string
}

func startSocketWatcher(a *agent) *socketWatcher {
	s := &socketWatcher{a: a, readings: map[types.UID]socketReading{}}
	a.after(serviceCheckPeriod, s.checkServices)
	return s
}

// listening is a [controller.ListeningFunc].
func (s *socketWatcher) listening(p *corev1.Pod, observed pod.Observation) apps.Listening {
	if owner, _ := apps.OwnerOf(p); s.a.w.sockets == noService || owner.Kind == "Job" || owner.Kind == "CronJob" {
		return apps.Listening{State: apps.NoTargetPort}
	}
	if r, found := s.readings[p.UID]; found && slices.Equal(r.containerIDs, listeners.RunningContainers(observed)) {
		return r.Listening
	}
	return apps.Listening{State: apps.PortsUnchecked}
}

func (s *socketWatcher) watch(checks map[apps.Key]apps.ListenerCheck) {
	s.checks = checks
	s.a.after(0, s.dropOutdated)
	if !s.polling {
		s.polling = true
		s.a.after(0, s.poll)
	}
}

// dropOutdated forgets the pods that may open a port while they are not watched.
func (s *socketWatcher) dropOutdated() {
	changed := sets.New[apps.Key]()
	for uid, r := range s.readings {
		if !r.WasOpen && s.checks[r.owner] == apps.NoListenerCheck {
			delete(s.readings, uid)
			changed.Insert(r.owner)
		}
	}
	s.report(changed)
}

func (s *socketWatcher) poll() {
	if s.polling = len(s.checks) > 0; s.polling {
		s.a.after(socketReadPeriod, s.poll)
		s.readPods(func(r socketReading) bool { return s.checks[r.owner] != apps.NoListenerCheck })
	}
}

// checkServices models [listeners.Checker], which finds open ports outside rollouts too.
func (s *socketWatcher) checkServices() {
	s.a.after(serviceCheckPeriod, s.checkServices)
	s.readPods(func(r socketReading) bool { return r.WasOpen })
}

// readPods reads the workloads' pods that have no probe, and reports the changed readings that keep accepts.
func (s *socketWatcher) readPods(keep func(socketReading) bool) {
	changed := sets.New[apps.Key]()
	for _, uid := range sortedKeys(s.a.reports) {
		report := s.a.reports[uid]
		ids := listeners.RunningContainers(report.Observed)
		if len(ids) == 0 || !pod.FromWorkload(report.Pod) || apps.ServersAreProbed(&report.Pod.Spec) {
			continue
		}
		owner, _ := apps.OwnerOf(report.Pod)
		last := s.listening(report.Pod, report.Observed)
		if r := (socketReading{s.read(ids, last), owner, ids}); r.State != last.State && keep(r) {
			s.a.w.logf("the ports of %s %v have state %d", report.Pod.Name, ids, r.State)
			s.readings[uid] = r
			changed.Insert(owner)
		}
	}
	s.report(changed)
}

func (s *socketWatcher) report(changed sets.Set[apps.Key]) {
	if len(changed) > 0 {
		s.a.handle(controller.ListenersChanged{Owners: changed})
	}
}

// read returns the next reading of a pod. An open port is final, and an error replaces no earlier result.
func (s *socketWatcher) read(containerIDs []string, last apps.Listening) apps.Listening {
	w := s.a.w
	first := w.node.container(containerIDs[0])
	fails := w.sockets == hiddenSockets || w.node.down || first == nil || !first.alive
	serves := func(c *container) bool { return !pod.Injected(c.spec) && w.hasListened(c) }
	switch {
	case fails && last.State == apps.PortsUnchecked:
		return apps.Listening{State: apps.PortsUnreadable}
	case fails, last.State == apps.NoTargetPort, last.State == apps.PortOpen:
		return last
	case !slices.ContainsFunc(w.oracle.runningContainers(first.uid), serves):
		return apps.Listening{State: apps.PortsClosed}
	case last.State == apps.PortsClosed:
		return apps.Listening{State: apps.PortOpen, WasOpen: true, Since: w.timestamp()}
	}
	return apps.Listening{State: apps.PortOpen, WasOpen: true}
}
