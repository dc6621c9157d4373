package runtime

import (
	"nodelet.dev/nodelet/internal/pod"
)

// reasonUnknown is containerd's reason for a container that exited while containerd was down.
const reasonUnknown = "Unknown"

// explainUnknownExitCodes sets the reason and message of containers whose real exit code was lost.
func explainUnknownExitCodes(o *PodStatus) {
	for i := range o.Containers {
		c := &o.Containers[i]
		switch {
		case c.State != pod.StateExited || c.ExitCode != pod.ExitCodeUnknown || c.Reason == pod.ReasonStatusUnknown:
		case c.Reason == reasonUnknown:
			c.Reason, c.Message = pod.ReasonStatusUnknown, "The container exited while the container runtime was down; its exit code is not known"
		case shimExited(c.SandboxID, o):
			c.Reason = pod.ReasonStatusUnknown
			c.Message = "The containerd shim of the pod was killed or crashed, and the container exited with it; its exit code is not known"
		}
	}
}

// shimExited reports whether a sandbox's shim has exited. It checks processes first, because the sandbox's state lags behind
// the state of its containers. It falls back to the sandbox's state if no shim is visible at all.
func shimExited(sandboxID string, o *PodStatus) bool {
	otherShimsVisible := false
	for _, p := range processes() {
		id, cleanup := shimCommand(p.pid)
		if id == sandboxID && !cleanup {
			return false
		}
		otherShimsVisible = otherShimsVisible || id != ""
	}
	ready := false
	for _, s := range o.Sandboxes {
		ready = ready || s.ID == sandboxID && s.Ready
	}
	return otherShimsVisible || !ready
}
