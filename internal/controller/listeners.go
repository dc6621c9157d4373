package controller

import (
	"maps"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/util/sets"

	"nodelet.dev/nodelet/internal/apis/apps"
	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/podmanager"
)

// ListeningFunc returns what is known about the sockets of a pod with the observed containers. It must do no I/O.
type ListeningFunc func(*corev1.Pod, pod.Observation) pod.Listening

// WatchListeners is the effect that replaces the workloads whose sockets are read.
type WatchListeners struct {
	podmanager.ControllerEffect
	Checks map[apps.Key]pod.ListenerCheck
}

// ListenersChanged is the event that the [ListeningFunc] has new results for the pods of some workloads.
type ListenersChanged struct {
	podmanager.ControllerEvent
	Owners sets.Set[apps.Key]
}

func (e ListenersChanged) handle(m *Manager) {
	maps.Copy(m.changes.owners, e.Owners)
	m.changes.schedule(stepRollOut)
}

func (pl *planner) listeningOf(p *corev1.Pod, observed pod.Observation) pod.Listening {
	if pl.listening == nil {
		return pod.Listening{}
	}
	return pl.listening(p, observed)
}

func (pl *planner) hasTargetPort(p *corev1.Pod) bool {
	return pl.listeningOf(p, pod.Observation{}).State != pod.NoTargetPort
}

// watchListeners returns an effect if the decisions need other checks than before.
func (pl *planner) watchListeners() []podmanager.Effect {
	checks := map[apps.Key]pod.ListenerCheck{}
	for _, p := range pl.order {
		if p.ListenerCheck != pod.NoListenerCheck {
			checks[p.key] = p.ListenerCheck
		}
	}
	if pl.listening == nil || maps.Equal(checks, pl.listenerChecks) {
		return nil
	}
	pl.listenerChecks = checks
	return []podmanager.Effect{WatchListeners{Checks: checks}}
}
