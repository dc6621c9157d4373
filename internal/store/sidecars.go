package store

import (
	"cmp"
	"fmt"

	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/pod"
)

// This file converts [pod.Sidecars] to and from its stored form. Released agents wrote these JSON names, so they cannot
// change.

type storedInjection struct {
	Base               pod.SidecarRevision      `json:"base"`
	Revision           pod.SidecarRevision      `json:"revision"`
	AssignedAt         pod.Timestamp            `json:"updated"`
	LastReadyRevision  pod.SidecarRevision      `json:"good,omitzero"`
	RolledBackRevision pod.SidecarRevision      `json:"refused,omitzero"`
	Failed             bool                     `json:"failed,omitempty"`
	Cause              string                   `json:"cause,omitempty"`
	IntoRunningPod     bool                     `json:"live,omitempty"`
	HotUpgrades        map[string]storedSlots   `json:"hot,omitempty"`
	Derived            map[string]storedDerived `json:"made,omitempty"`
	Retained           map[string]string        `json:"retained,omitempty"`
	LastImages         map[string]string        `json:"lastImages,omitempty"`
	ImmutableChanges   []string                 `json:"unfit,omitempty"`
	ImmutableSince     pod.Timestamp            `json:"unfitSince,omitzero"`
}

type storedDerived struct {
	Resources *corev1.ResourceRequirements `json:"resources,omitempty"`
	Env       []corev1.EnvVar              `json:"env,omitempty"`
}

// storedSlots spreads the state over Phase, TakeoverVersion, PreviousRevision, Restoring and Probing.
type storedSlots struct {
	Phase             string              `json:"phase,omitempty"`
	Since             pod.Timestamp       `json:"since,omitzero"`
	Serving           int                 `json:"serving"`
	Slot              [2]storedSlot       `json:"slot"`
	StartRestarts     int32               `json:"restarts,omitempty"`
	OldRestarts       int32               `json:"stood,omitempty"` // or oldNotRunning
	TakeoverVersion   int64               `json:"taken,omitempty"`
	SupersededVersion int64               `json:"former,omitempty"`
	ReadyRestarts     int32               `json:"readyRestarts,omitempty"`
	PreviousRevision  pod.SidecarRevision `json:"previous,omitzero"`
	Restoring         bool                `json:"restoring,omitempty"`
	ProbeRound        int32               `json:"probeRound,omitempty"`
	Probing           bool                `json:"alone,omitempty"`
}

// oldNotRunning is the stored form of [pod.ContainerRun.NotRunning].
const oldNotRunning = -1

type storedSlot struct {
	Revision            pod.SidecarRevision `json:"revision"`
	Empty               bool                `json:"empty,omitempty"`
	NoHooksOrProbes     bool                `json:"bare,omitempty"`
	Version             int64               `json:"version"`
	AltVersion          int64               `json:"alt"`
	ForceRestartVersion int64               `json:"again,omitempty"`
}

// storedState is the part of storedSlots that identifies a [pod.HotState].
type storedState struct {
	phase                                        string
	hasTakeover, hasPrevious, restoring, probing bool
}

func storedStates() map[pod.HotState]storedState {
	return map[pod.HotState]storedState{
		pod.HotStable:                  {},
		pod.HotStarting:                {phase: "Starting"},
		pod.HotStartingAfterTakeover:   {phase: "Starting", hasTakeover: true},
		pod.HotReady:                   {phase: "Ready", hasTakeover: true},
		pod.HotFailed:                  {phase: "Failed"},
		pod.HotFailedAfterTakeover:     {phase: "Failed", hasTakeover: true},
		pod.HotDrainingWithoutPrevious: {phase: "Resetting"},
		pod.HotDraining:                {phase: "Resetting", hasPrevious: true},
		pod.HotVerifying:               {phase: "Resetting", hasPrevious: true, probing: true},
		pod.HotRestoring:               {phase: "Reverting", restoring: true},
		pod.HotReverting:               {phase: "Reverting"},
		pod.HotRevertingAfterTakeover:  {phase: "Reverting", hasTakeover: true},
		pod.HotProbingOld:              {phase: "Reverting", hasTakeover: true, probing: true},
		pod.HotRestartingOld:           {phase: "Reverting", probing: true},
	}
}

func encodeInjection(in pod.Injection) storedInjection {
	return storedInjection{
		Base:               in.Base,
		Revision:           in.Revision,
		AssignedAt:         in.AssignedAt,
		LastReadyRevision:  in.LastReadyRevision,
		RolledBackRevision: in.RolledBackRevision,
		Failed:             in.Failed,
		Cause:              in.Cause,
		IntoRunningPod:     in.IntoRunningPod,
		HotUpgrades:        convertValues(in.HotUpgrades, encodeSlots),
		Derived:            convertValues(in.Derived, func(v pod.DerivedValues) storedDerived { return storedDerived(v) }),
		Retained:           in.Retained,
		LastImages:         in.LastImages,
		ImmutableChanges:   in.ImmutableChanges,
		ImmutableSince:     in.ImmutableSince,
	}
}

func decodeSidecars(stored map[string]storedInjection) (pod.Sidecars, error) {
	for set, injection := range stored {
		for sidecar, slots := range injection.HotUpgrades {
			if err := slots.validate(); err != nil {
				return nil, fmt.Errorf("sidecar %s of SidecarSet %s: %w", sidecar, set, err)
			}
		}
	}
	return convertValues(stored, decodeInjection), nil
}

func decodeInjection(in storedInjection) pod.Injection {
	return pod.Injection{
		Base:               in.Base,
		Revision:           in.Revision,
		AssignedAt:         in.AssignedAt,
		LastReadyRevision:  in.LastReadyRevision,
		RolledBackRevision: in.RolledBackRevision,
		Failed:             in.Failed,
		Cause:              in.Cause,
		IntoRunningPod:     in.IntoRunningPod,
		HotUpgrades:        convertValues(in.HotUpgrades, decodeSlots),
		Derived:            convertValues(in.Derived, func(v storedDerived) pod.DerivedValues { return pod.DerivedValues(v) }),
		Retained:           in.Retained,
		LastImages:         in.LastImages,
		ImmutableChanges:   in.ImmutableChanges,
		ImmutableSince:     in.ImmutableSince,
	}
}

func encodeSlots(in pod.Slots) storedSlots {
	state := storedStates()[in.State]
	out := storedSlots{
		Phase:             state.phase,
		Restoring:         state.restoring,
		Probing:           state.probing,
		Since:             in.Since,
		Serving:           in.Serving,
		Slot:              [2]storedSlot{storedSlot(in.Slot[0]), storedSlot(in.Slot[1])},
		StartRestarts:     in.StartRestarts,
		ReadyRestarts:     in.ReadyRestarts,
		OldRestarts:       in.OldRun.Restarts,
		TakeoverVersion:   in.TakeoverVersion,
		SupersededVersion: in.SupersededVersion,
		PreviousRevision:  in.PreviousRevision,
		ProbeRound:        in.ProbeRound,
	}
	if in.OldRun.NotRunning {
		out.OldRestarts = oldNotRunning
	}
	return out
}

// decodeSlots converts slots that have passed validate.
func decodeSlots(in storedSlots) pod.Slots {
	state, _ := in.state()
	out := pod.Slots{
		State:             state,
		Since:             in.Since,
		Serving:           in.Serving,
		Slot:              [2]pod.Slot{pod.Slot(in.Slot[0]), pod.Slot(in.Slot[1])},
		StartRestarts:     in.StartRestarts,
		ReadyRestarts:     in.ReadyRestarts,
		OldRun:            pod.ContainerRun{Restarts: in.OldRestarts},
		TakeoverVersion:   in.TakeoverVersion,
		SupersededVersion: in.SupersededVersion,
		PreviousRevision:  in.PreviousRevision,
		ProbeRound:        in.ProbeRound,
	}
	if in.OldRestarts == oldNotRunning {
		out.OldRun = pod.ContainerRun{NotRunning: true}
	}
	return out
}

func (s storedSlots) validate() error {
	if s.Serving != 0 && s.Serving != 1 {
		return fmt.Errorf("there is no slot %d", s.Serving)
	}
	_, err := s.state()
	return err
}

func (s storedSlots) state() (pod.HotState, error) {
	found := storedState{
		phase:       s.Phase,
		hasTakeover: s.TakeoverVersion != 0,
		hasPrevious: !s.PreviousRevision.IsZero(),
		restoring:   s.Restoring,
		probing:     s.Probing,
	}
	for state, stored := range storedStates() {
		if stored == found {
			return state, nil
		}
	}
	return "", fmt.Errorf("its hot upgrade has an unknown state in phase %s", cmp.Or(s.Phase, "Stable"))
}

// convertValues converts each value of a map. It returns nil for an empty one.
func convertValues[From, To any](in map[string]From, convert func(From) To) map[string]To {
	if len(in) == 0 {
		return nil
	}
	out := make(map[string]To, len(in))
	for key, value := range in {
		out[key] = convert(value)
	}
	return out
}
