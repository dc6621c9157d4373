package podsync

import (
	"time"

	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/podsync/plan"
)

// Mail is what others want the worker of a pod to know. Of each thing it has the newest.
type Mail struct {
	// News says that there is more than a listing, be it only a wish to compute again.
	News bool
	// Pod is the desired pod.
	Pod *corev1.Pod
	// Resize is the newest word on resources that the pod asks for.
	Resize *Resize
	Stop   *pod.StopRequest
	// Suspend is the newest word on whether the pod is kept from running.
	Suspend *Suspend
	Restart *pod.RestartRequest
	// Retry says that what the pod waits for may have come, such as an object or an image.
	Retry bool
	// Release clears [pod.Record.Held].
	Release bool
	// InspectAfter asks for a report that is based on an inspection from this time or later.
	InspectAfter pod.Timestamp
	// Observed is what somebody else saw of the pod, and Listed what a listing of all pods
	// shows of it: there the states count, details may be missing.
	Observed *pod.Observation
	Listed   *pod.Observation
	// Probed are results of probes, by container ID.
	Probed map[string]pod.ProbeResults
}

// Resize says what of the resources that a pod asks for the node does not grant, nil when it
// grants all.
type Resize struct{ Pending *pod.PendingResize }

// Suspend asks for a pod to be kept from running, or with no request lets it run.
type Suspend struct{ Request *pod.SuspendRequest }

// AddStop merges a request to end the pod with the one before: the smallest grace wins.
func (m *Mail) AddStop(req pod.StopRequest) {
	if m.Stop != nil {
		req = m.Stop.Merge(req)
	}
	m.Stop = &req
}

// AddObserved keeps the newer of two observations.
func (m *Mail) AddObserved(o pod.Observation) {
	if m.Observed == nil || m.Observed.TakenAt.Before(o.TakenAt) {
		m.Observed = &o
	}
}

// AddProbed keeps the newest result of each kind of probe of a container.
func (m *Mail) AddProbed(v pod.ProbeResults) {
	if m.Probed == nil {
		m.Probed = map[string]pod.ProbeResults{}
	}
	if old, known := m.Probed[v.ContainerID]; known {
		v = old.Merge(v)
	}
	m.Probed[v.ContainerID] = v
}

// News is what happened since the last step; what is nil did not.
type News struct {
	Mail   Mail
	Wave   *WaveResult
	Action *ActionResult
	Saved  *SaveResult
}

// WaveResult is what a wave did, and what the pod looks like after it.
type WaveResult struct {
	Results []plan.Result
	// Ended is when the last action ended, with a monotonic reading.
	Ended    time.Time
	Observed pod.Observation
	// InspectErr is why Observed is missing.
	InspectErr error
}

// ActionResult is how an action in the background ended.
type ActionResult struct {
	Action plan.Action
	Err    error
	Image  Image // of a pull
	// Ended is when it did, with a monotonic reading.
	Ended time.Time
}

// Image is what a pull found or fetched.
type Image struct {
	Ref       string        // what the runtime resolved the image to
	SizeBytes int64         // zero when unknown
	Present   bool          // it was there already
	Took      time.Duration // the pull itself
	Waited    time.Duration // the pull and the wait for its turn
	// Instead is why the registry was not heard, when it should have been.
	Instead error
}

// SaveResult says whether a pod and its record reached the disk.
type SaveResult struct {
	Pod    *corev1.Pod
	Record pod.Record
	Err    error
}
