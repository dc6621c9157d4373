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
type ListeningFunc func(*corev1.Pod, pod.Observation) apps.Listening

// WatchListeners is the effect that replaces the workloads whose sockets are read.
type WatchListeners struct {
	podmanager.ControllerEffect
	Checks map[apps.Key]apps.ListenerCheck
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

func (pl *planner) listeningOf(p *corev1.Pod, observed pod.Observation) apps.Listening {
	if pl.listening == nil {
		return apps.Listening{}
	}
	return pl.listening(p, observed)
}

func (pl *planner) hasTargetPort(p *corev1.Pod) bool {
	return pl.listeningOf(p, pod.Observation{}).State != apps.NoTargetPort
}

// watchListeners returns an effect if the decisions need other checks than before.
func (pl *planner) watchListeners() []podmanager.Effect {
	checks := map[apps.Key]apps.ListenerCheck{}
	for _, p := range pl.order {
		if p.ListenerCheck != apps.NoListenerCheck {
			checks[p.key] = p.ListenerCheck
		}
	}
	if pl.listening == nil || maps.Equal(checks, pl.listenerChecks) {
		return nil
	}
	pl.listenerChecks = checks
	return []podmanager.Effect{WatchListeners{Checks: checks}}
}
