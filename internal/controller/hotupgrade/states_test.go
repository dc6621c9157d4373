package hotupgrade

import (
	"fmt"
	"iter"
	"maps"
	"reflect"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/test/hotstates"
)

// combinations yields every assignment of the boolean fields of a struct. It finds them by reflection, so that a new fact
// cannot be left out.
func combinations[T any]() iter.Seq[T] {
	return func(yield func(T) bool) {
		var value T
		flags := booleanFields(reflect.ValueOf(&value).Elem())
		for bits := range 1 << len(flags) {
			for i, flag := range flags {
				*flag = bits&(1<<i) != 0
			}
			if !yield(value) {
				return
			}
		}
	}
}

func booleanFields(value reflect.Value) (flags []*bool) {
	for _, field := range value.Fields() {
		if field.Kind() == reflect.Struct {
			flags = append(flags, booleanFields(field)...)
		} else if field.Kind() == reflect.Bool {
			flags = append(flags, (*bool)(field.Addr().UnsafePointer()))
		}
	}
	return flags
}

// step is one input of the state machine, with its result.
type step struct {
	transition

	kind        string
	observation observation
	edit        edit
}

// allSteps yields the transition of a state for every input.
func allSteps(state pod.HotState) iter.Seq[step] {
	return func(yield func(step) bool) {
		for o := range combinations[observation]() {
			for _, o.oldProbe = range []pod.ProbeResult{pod.NoResult, pod.Passed, pod.Failed} {
				yield(step{kind: "observed", observation: o, transition: onObservation(state, o)})
			}
		}
		for e := range combinations[edit]() {
			yield(step{kind: "edit", edit: e, transition: onEdit(state, e)})
			yield(step{kind: "abandoned", edit: e, transition: onRollbackAbandoned(state, e.oldMayLackTraffic)})
		}
		yield(step{kind: "superseded", transition: onSupersededReady(state)})
		yield(step{kind: "all ready", transition: onAllReady(state)})
	}
}

// TestEveryTransition passes every input to every state. It checks that each input has a safe result, and that the state changes
// only in the ways that the table lists.
func TestEveryTransition(t *testing.T) {
	want := map[pod.HotState]map[string][]pod.HotState{
		pod.HotStable: {"edit": {pod.HotStarting}},
		pod.HotStarting: {
			"observed":   {pod.HotFailed, pod.HotReady},
			"edit":       {pod.HotReverting, pod.HotRevertingAfterTakeover, pod.HotStartingAfterTakeover},
			"superseded": {pod.HotStartingAfterTakeover},
		},
		pod.HotReady: {
			"observed":  {pod.HotStartingAfterTakeover},
			"edit":      {pod.HotRevertingAfterTakeover, pod.HotStarting, pod.HotStartingAfterTakeover},
			"all ready": {pod.HotDraining},
		},
		pod.HotStartingAfterTakeover: {
			"observed": {pod.HotFailedAfterTakeover, pod.HotReady},
			"edit":     {pod.HotRevertingAfterTakeover},
		},
		pod.HotFailed: {
			"observed":   {pod.HotReady},
			"edit":       {pod.HotReverting, pod.HotRevertingAfterTakeover, pod.HotStarting, pod.HotStartingAfterTakeover},
			"abandoned":  {pod.HotReverting, pod.HotRevertingAfterTakeover},
			"superseded": {pod.HotFailedAfterTakeover},
		},
		pod.HotFailedAfterTakeover: {
			"observed":  {pod.HotReady},
			"edit":      {pod.HotRevertingAfterTakeover, pod.HotStartingAfterTakeover},
			"abandoned": {pod.HotRevertingAfterTakeover},
		},
		pod.HotDraining:                {"observed": {pod.HotStable, pod.HotRestoring, pod.HotVerifying}, "edit": {pod.HotStarting}},
		pod.HotVerifying:               {"observed": {pod.HotStable, pod.HotRestoring}, "edit": {pod.HotStarting}},
		pod.HotRestoring:               {"observed": {pod.HotStable}, "edit": {pod.HotStarting}},
		pod.HotDrainingWithoutPrevious: {"observed": {pod.HotStable}, "edit": {pod.HotStarting}},
		pod.HotReverting:               {"observed": {pod.HotStable}, "edit": {pod.HotStarting}},
		pod.HotRevertingAfterTakeover:  {"observed": {pod.HotStable, pod.HotProbingOld, pod.HotReverting}, "edit": {pod.HotStartingAfterTakeover}},
		pod.HotProbingOld:              {"observed": {pod.HotStable, pod.HotRestartingOld}, "edit": {pod.HotStartingAfterTakeover}},
		pod.HotRestartingOld:           {"observed": {pod.HotStable}, "edit": {pod.HotStarting}},
	}
	require.ElementsMatch(t, hotstates.All(), slices.Collect(maps.Keys(want)))
	for _, state := range hotstates.All() {
		got := map[string][]pod.HotState{}
		for s := range allSteps(state) {
			if problem := unsafeStep(s); problem != "" {
				t.Fatalf("from %q, %s: %+v", state, problem, s)
			}
			if s.next != state && !slices.Contains(got[s.kind], s.next) {
				got[s.kind] = append(got[s.kind], s.next)
				slices.Sort(got[s.kind])
			}
		}
		require.Equal(t, want[state], got, "from %q", state)
	}
}

// unsafeStep returns how a step endangers the pod's traffic, or "".
func unsafeStep(s step) string {
	does := func(a action) bool { return slices.Contains(s.actions, a) }
	o := s.observation
	hasProof := o.newHealthy && (o.newVerified || o.needsNoVerification)
	switch {
	case does(markReady) && !o.newHealthy, does(promoteNew) && !s.edit.newHealthy:
		return "an unhealthy slot is trusted"
	case does(reportUpgraded) && !hasProof:
		return "the upgrade finishes without proof"
	case (does(finish) || does(restartOld)) && !o.standbyEmptied:
		return "the standby slot is not empty yet"
	case does(restartOld) && o.oldConfigOutdated:
		return "the old slot restarts with the configuration that failed"
	case does(restorePrevious) && (s.cause == "" || !does(rollBackPod)):
		return "only the slot is restored, or without a cause"
	}
	return ""
}

// TestSlotsMatchTheirState applies the actions of every sequence of transitions, and checks that the slots then have exactly the
// fields set that belong to their state. The state file relies on that, because it infers the state from those fields.
func TestSlotsMatchTheirState(t *testing.T) {
	old, next := pod.SidecarRevision{Name: "old"}, pod.SidecarRevision{Name: "next"}
	stable := pod.Slots{Slot: [2]pod.Slot{{Revision: old, Version: 1}, {Revision: old, Empty: true, AltVersion: 1}}}
	withoutPrevious := stable
	withoutPrevious.State = pod.HotDrainingWithoutPrevious

	reached := map[pod.HotState]bool{}
	for queue := []pod.Slots{stable, withoutPrevious}; len(queue) > 0; queue = queue[1:] {
		slots := queue[0]
		if reached[slots.State] {
			continue
		}
		reached[slots.State] = true
		tried := map[string]bool{}
		for s := range allSteps(slots.State) {
			if len(s.actions) == 0 && s.next == slots.State {
				continue
			}
			if key := fmt.Sprint(s.next, s.actions); !tried[key] {
				tried[key] = true
				h := Sidecar{Slots: slots, wanted: next, UnusedVersion: 10 + int64(len(reached))}
				h.Slots.SupersededVersion = 2
				h.Containers[slots.Serving] = ContainerState{RunsCurrentSpec: true}
				if s.edit.oldMayLackTraffic {
					h.Containers[slots.Serving].Restarts++
				}
				h.Slots.OldRun = pod.ContainerRun{}
				h.apply(s.transition)
				requireConsistent(t, h.Slots, fmt.Sprintf("from %q: %+v", slots.State, s))
				queue = append(queue, h.Slots)
			}
		}
	}
	require.Len(t, reached, len(hotstates.All()))
}

func requireConsistent(t *testing.T, slots pod.Slots, how string) {
	t.Helper()
	in := func(states ...pod.HotState) bool { return slices.Contains(states, slots.State) }
	serving, standby := slots.Slot[slots.Serving], slots.Slot[slots.Standby()]
	require.Equal(t, in(pod.HotStarting, pod.HotReady, pod.HotStartingAfterTakeover, pod.HotFailed, pod.HotFailedAfterTakeover), !standby.Empty, how)
	require.Equal(t, in(pod.HotReady, pod.HotStartingAfterTakeover, pod.HotFailedAfterTakeover, pod.HotRevertingAfterTakeover, pod.HotProbingOld), slots.TakeoverVersion != 0, how)
	require.Equal(t, in(pod.HotDraining, pod.HotVerifying), !slots.PreviousRevision.IsZero(), how)
	require.Equal(t, standby.Version, serving.AltVersion, how)
	if !standby.Empty {
		require.Equal(t, serving.Version, standby.AltVersion, how)
		require.Greater(t, standby.Version, serving.Version, how)
	}
}

func TestUnknownStatePanics(t *testing.T) {
	require.Panics(t, func() { onObservation("Lost", observation{}) })
	require.Panics(t, func() { onEdit("Lost", edit{}) })
}
