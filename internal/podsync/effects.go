package podsync

import (
	"time"

	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/podsync/plan"
)

// Effect is one thing to do for a pod. None may block: what takes its time is started, and
// its result comes back as [News].
type Effect interface{ effect() }

// The effects.
type (
	// Event tells the user of something.
	Event struct{ plan.Event }
	// Report is the newest public state of a pod. It is immutable.
	Report struct {
		Pod    *corev1.Pod
		Status *corev1.PodStatus
		Phase  pod.Phase
		Waits  []pod.Wait
		// Deletion is the request by which the pod is on its way out, nil while it is
		// wanted.
		Deletion *pod.Stop
		// Plan is the newest plan, Record what is remembered of the pod, and Observed
		// what the runtime last said of it: for metrics and for the state dump.
		Plan     plan.Plan
		Record   pod.Record
		Observed pod.Observation
		// InspectedAt is when the worker began the last successful inspection that Status reflects, or zero.
		InspectedAt pod.Timestamp
	}
	// Probe replaces the probes of the pod. Those that run already go on.
	Probe struct{ Targets []pod.ProbeTarget }
	// Save stores the record. With Wait, a [SaveResult] tells when the disk has it.
	Save struct{ Wait bool }
	// StartWave runs actions side by side, inspects the pod, and answers with a
	// [WaveResult]. With SaveFirst the record is on disk before: a [SaveResult] tells of
	// that, too, and a pod that is to run gets none of the actions when it fails.
	StartWave struct {
		Actions   []plan.Action
		Observed  pod.Observation // that it was planned from
		SaveFirst bool
	}
	// CancelWave ends the actions of the wave that is under way, not the inspection.
	CancelWave struct{}
	// StartAction runs an action in the background and answers with an [ActionResult].
	StartAction struct {
		Action   plan.Action
		Observed pod.Observation // that it was planned from
		// Timeout is how long it may take; zero for no limit.
		Timeout time.Duration
	}
	// CancelAction ends an action in the background. Its result comes all the same.
	CancelAction struct{ Action plan.Action }
	// Wake asks for the next step after so long if nothing happens before; it replaces
	// the one before. Never is negative.
	Wake struct{ After time.Duration }
	// Delay tells that the runtime reports no effect of a wave, which is tried again after
	// so long.
	Delay struct {
		Wave  []plan.Action
		After time.Duration
	}
)

func (Event) effect()        {}
func (Report) effect()       {}
func (Probe) effect()        {}
func (Save) effect()         {}
func (StartWave) effect()    {}
func (CancelWave) effect()   {}
func (StartAction) effect()  {}
func (CancelAction) effect() {}
func (Wake) effect()         {}
func (Delay) effect()        {}
