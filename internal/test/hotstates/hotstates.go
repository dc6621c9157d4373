// Package hotstates lists the states of a hot upgrade, so that the tests of several packages can check that they cover each state.
package hotstates

import "nodelet.dev/nodelet/internal/pod"

// All returns every [pod.HotState].
func All() []pod.HotState {
	return []pod.HotState{
		pod.HotStable,
		pod.HotStarting, pod.HotReady, pod.HotStartingAfterTakeover, pod.HotFailed, pod.HotFailedAfterTakeover,
		pod.HotDraining, pod.HotVerifying, pod.HotRestoring, pod.HotDrainingWithoutPrevious,
		pod.HotReverting, pod.HotRevertingAfterTakeover, pod.HotProbingOld, pod.HotRestartingOld,
	}
}
