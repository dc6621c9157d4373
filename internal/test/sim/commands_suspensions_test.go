package sim

import (
	"fmt"
	"maps"
	"math"
	"slices"
	"strings"
	"time"

	"k8s.io/apimachinery/pkg/types"

	"nodelet.dev/nodelet/internal/agent/executor"
	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/podmanager"
)

// suspensions stops, evicts, drains and shuts down the pods of TestCommands, and tracks which of them should run.
type suspensions struct {
	w *simulation

	stopped, evicted, volumesCleared map[string]bool // by pod name
	drained, shuttingDown            bool
	// confirmedStopped holds the pods that were found stopped and have been suspended ever since.
	confirmedStopped map[string]bool
	// podsStoppedReported is set when the agent lets a drain or shutdown proceed.
	podsStoppedReported bool
	// rolledBack is set once crashes have rolled the Deployment back. The rollback and its retries update the pods.
	rolledBack bool
	// replacedWhileEvicted holds the evicted pods that such an update has replaced.
	replacedWhileEvicted []types.UID
}

func newSuspensions(w *simulation) *suspensions {
	return &suspensions{w: w, stopped: map[string]bool{}, evicted: map[string]bool{}, volumesCleared: map[string]bool{}, confirmedStopped: map[string]bool{}}
}

func shutdownEvent() podmanager.Shutdown {
	return podmanager.Shutdown{PriorityGroups: []podmanager.PriorityGroup{
		{Below: int64(pod.CriticalPriority), Grace: 20 * time.Second}, {Below: math.MaxInt64, Grace: 10 * time.Second},
	}}
}

func (s *suspensions) suspended(name string) bool {
	return s.drained || s.shuttingDown || s.stopped[name] || s.evicted[name]
}

func (s *suspensions) mismatch() string {
	for _, name := range permanentPods {
		if runs := s.w.runningLocal(name, "main") != nil; runs == s.suspended(name) {
			return fmt.Sprintf("%s has running=%t and suspended=%t", name, runs, runs)
		}
		if s.evicted[name] != s.isEvicted(name) {
			return fmt.Sprintf("%s should have evicted=%t", name, s.evicted[name])
		}
	}
	return ""
}

func (s *suspensions) isEvicted(name string) bool {
	_, evicted := s.w.agent.manager.Eviction(defaultKey(name))
	return evicted
}

// runRound mixes commands with faults, and then resumes all pods. They must keep their UIDs, unless an update has
// replaced them while they were evicted.
func (s *suspensions) runRound() {
	w, c := s.w, s.w.chaos
	before := c.runningContainers()
	stop := func() { s.toggleStop(pick(w, permanentPods)) }
	steps := []func(){c.crashKeepingState, c.outage, c.killRandomContainer, c.killSandbox, c.fillDisk, s.reboot}
	for _, command := range []func(){stop, stop, s.toggleDrain, s.toggleShutdown, s.evict, s.evict, s.emptyVolumes, s.resumeEvicted} {
		steps = append(steps, func() {
			if w.agent != nil {
				command()
				s.forgetResumed()
			}
		})
	}
	for range 2 {
		w.interleave(3+w.rng.IntN(8), steps...)
		w.converge(s.mismatch)
		s.emptyVolumes()
		for _, name := range permanentPods {
			s.confirmedStopped[name] = s.suspended(name)
		}
	}
	s.resumeAll()
	for _, old := range before {
		if now := w.runningLocal(old.key.Name, old.Name); now.uid != old.uid && !slices.Contains(s.replacedWhileEvicted, old.uid) {
			w.violate("suspension", "%s resumed as %s", old.uid, now.uid)
		}
	}
}

func (s *suspensions) resumeAll() {
	clear(s.confirmedStopped)
	for _, name := range permanentPods {
		if s.stopped[name] {
			s.toggleStop(name)
		}
	}
	if s.drained {
		s.toggleDrain()
	}
	if s.shuttingDown {
		s.toggleShutdown()
	}
	s.w.converge(func() string {
		s.resumeEvicted()
		if len(s.evicted) > 0 {
			return fmt.Sprintf("%v are not resumed", sortedKeys(s.evicted))
		}
		if s.w.runningLocal("web-0", "mesh") == nil || s.w.runningLocal("web-1", "mesh") == nil {
			return "a sidecar has not resumed"
		}
		return s.mismatch()
	})
}

func (s *suspensions) forgetResumed() {
	maps.DeleteFunc(s.confirmedStopped, func(name string, _ bool) bool { return !s.suspended(name) })
}

// orderedShutdown checks that a drain or shutdown without faults stops the critical pod last, and reports its
// completion.
func (s *suspensions) orderedShutdown() {
	w := s.w
	critical, all := w.runningLocal("critical", "main"), w.chaos.runningContainers()
	s.podsStoppedReported = false
	pick(w, []func(){s.toggleDrain, s.toggleShutdown})()
	w.converge(s.mismatch)
	for _, c := range all {
		if c != critical && c.run.exitedAt > critical.run.exitedAt-critical.script.stopDelay {
			w.violate("suspension", "the critical pod was signalled while %s of %s ran", c.Name, c.key.Name)
		}
	}
	if !s.podsStoppedReported {
		w.violate("suspension", "all pods have stopped, and the agent has not reported it")
	}
	s.resumeAll()
}

// onStart checks that a suspended pod stays down, also across restarts of the agent.
func (s *suspensions) onStart(c *container) {
	if s.confirmedStopped[c.key.Name] {
		s.w.violate("suspension", "%s of %s starts while the pod is suspended", c.Name, c.key.Name)
	}
}

func (s *suspensions) toggleStop(name string) {
	w, key := s.w, defaultKey(name)
	record := podmanager.Stopped{Since: w.wall(), Cluster: new(false)}
	switch {
	case !s.stopped[name] && w.persistSuspension(podmanager.ReasonStopped, key, encode(record)):
		s.stopped[name] = true
		w.send(podmanager.Stop{Key: key, Stopped: record})
	case s.stopped[name] && w.disk.SaveEntries(podmanager.ReasonStopped, nil, []string{key.String()}) == nil:
		delete(s.stopped, name)
		w.send(podmanager.Resume{Key: key})
	}
}

func (s *suspensions) toggleDrain() {
	switch since := s.w.wall().Format(time.RFC3339); {
	case !s.drained && s.w.disk.PutMeta(executor.MetaDrained, []byte(since)) == nil:
		s.drained = true
		s.w.send(podmanager.Drain{Since: since})
	case s.drained && s.w.disk.PutMeta(executor.MetaDrained, nil) == nil:
		s.drained = false
		s.w.send(podmanager.Undrain{})
	}
}

func (s *suspensions) toggleShutdown() {
	if s.shuttingDown = !s.shuttingDown; s.shuttingDown {
		s.w.send(shutdownEvent())
	} else {
		s.w.send(podmanager.ShutdownCancelled{})
	}
}

func (s *suspensions) reboot() {
	s.shuttingDown = false
	s.forgetResumed()
	s.w.chaos.reboot()
}

func (s *suspensions) evict() {
	if p := s.w.evictAny(); p != nil {
		s.evicted[p.Name] = true
	}
}

// onEvent ends the eviction of a pod that a rollback or its retry replaces. An update always replaces an evicted pod, and only
// node pressure would keep the new pod from starting. This scenario reports no pressure.
func (s *suspensions) onEvent(e podmanager.RecordEvent) {
	s.rolledBack = s.rolledBack || e.Reason == "RolledBack"
	name := e.Object.Name
	updatesPod := s.rolledBack && strings.HasPrefix(name, "web-")
	if e.Reason == "Replacing" && updatesPod && s.evicted[name] {
		s.replacedWhileEvicted = append(s.replacedWhileEvicted, e.Object.UID)
		delete(s.evicted, name)
		delete(s.volumesCleared, name)
		s.forgetResumed()
	}
}

func (s *suspensions) resumeEvicted() {
	name := s.w.resumeNextEvicted()
	delete(s.evicted, name)
	delete(s.volumesCleared, name)
}

// emptyVolumes checks that an evicted pod is listed for volume cleanup only once, and only while none of its containers
// runs.
func (s *suspensions) emptyVolumes() {
	w := s.w
	for _, p := range w.agent.manager.EvictedPodsWithVolumes(diskSignal) {
		if running := len(w.oracle.runningContainers(p.UID)); running > 0 || s.volumesCleared[p.Name] {
			w.violate("eviction", "the volumes of %s are emptied with %d running containers and emptied=%t", p.Name, running, s.volumesCleared[p.Name])
		}
		why, _ := w.agent.manager.Eviction(pod.KeyOf(p))
		why.Emptied = true
		if w.persistSuspension(podmanager.ReasonEvicted, pod.KeyOf(p), encode(why)) {
			s.volumesCleared[p.Name] = true
			w.send(podmanager.VolumesEmptied{Key: pod.KeyOf(p), Volumes: []string{"scratch"}})
		}
	}
}
