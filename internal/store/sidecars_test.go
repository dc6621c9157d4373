package store

import (
	"encoding/json"
	"maps"
	"reflect"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/test/hotstates"
)

// Every field is set, so the test fails if the conversion forgets a new one.
func TestInjectionSurvivesStorage(t *testing.T) {
	revision := func(name string) pod.SidecarRevision {
		return pod.SidecarRevision{Name: name, ConfigHashes: pod.ConfigHashes{"proxy": name}}
	}
	at := func(boot string) pod.Timestamp { return pod.Timestamp{BootID: boot} }
	slot := pod.Slot{Revision: revision("a"), Empty: true, NoHooksOrProbes: true, Version: 1, AltVersion: 2, ForceRestartVersion: 3}
	draining := pod.Slots{
		State: pod.HotDraining, Since: at("a"), Serving: 1, Slot: [2]pod.Slot{slot, {Revision: revision("b")}}, StartRestarts: 1, ReadyRestarts: 2,
		OldRun: pod.ContainerRun{Restarts: 3}, SupersededVersion: 4, PreviousRevision: revision("c"), ProbeRound: 5,
	}
	ready := pod.Slots{State: pod.HotReady, TakeoverVersion: 6, OldRun: pod.ContainerRun{NotRunning: true}}
	want := pod.Injection{
		Base: revision("a"), Revision: revision("b"), AssignedAt: at("b"), LastReadyRevision: revision("c"),
		Failed: true, RolledBackRevision: revision("d"), Cause: "exited", IntoRunningPod: true,
		HotUpgrades: map[string]pod.Slots{"draining": draining, "ready": ready},
		Derived:     map[string]pod.DerivedValues{"a": {Resources: &corev1.ResourceRequirements{}, Env: []corev1.EnvVar{{Name: "A"}}}},
		Retained:    map[string]string{"a": "b"}, LastImages: map[string]string{"c": "d"}, ImmutableChanges: []string{"e"}, ImmutableSince: at("d"),
	}
	require.Empty(t, unsetFields(want))
	require.Empty(t, unsetFields(slot))
	require.Equal(t, []string{"TakeoverVersion"}, unsetFields(draining), "no state has that and a previous revision")

	text, err := encodeSpecs(pod.Instance{Pod: &corev1.Pod{}, Sidecars: pod.Sidecars{"mesh": want}})
	require.NoError(t, err)
	got, err := decodeInstance(text, nil)
	require.NoError(t, err)
	require.Equal(t, want, got.Sidecars["mesh"])
}

func unsetFields[T any](value T) (names []string) {
	for field, v := range reflect.ValueOf(value).Fields() {
		if v.IsZero() {
			names = append(names, field.Name)
		}
	}
	return names
}

func TestStoredHotStates(t *testing.T) {
	stored := map[pod.HotState]string{
		pod.HotStable:                  `{}`,
		pod.HotStarting:                `{"phase": "Starting"}`,
		pod.HotStartingAfterTakeover:   `{"phase": "Starting", "taken": 7}`,
		pod.HotReady:                   `{"phase": "Ready", "taken": 7}`,
		pod.HotFailed:                  `{"phase": "Failed"}`,
		pod.HotFailedAfterTakeover:     `{"phase": "Failed", "taken": 7}`,
		pod.HotDrainingWithoutPrevious: `{"phase": "Resetting"}`,
		pod.HotDraining:                `{"phase": "Resetting", "previous": "mesh-1"}`,
		pod.HotVerifying:               `{"phase": "Resetting", "previous": "mesh-1", "alone": true}`,
		pod.HotRestoring:               `{"phase": "Reverting", "restoring": true}`,
		pod.HotReverting:               `{"phase": "Reverting"}`,
		pod.HotRevertingAfterTakeover:  `{"phase": "Reverting", "taken": 7, "stood": -1}`,
		pod.HotProbingOld:              `{"phase": "Reverting", "taken": 7, "alone": true}`,
		pod.HotRestartingOld:           `{"phase": "Reverting", "alone": true}`,
	}
	require.ElementsMatch(t, hotstates.All(), slices.Collect(maps.Keys(stored)))
	for state, text := range stored {
		var slots storedSlots
		require.NoError(t, json.Unmarshal([]byte(text), &slots))
		require.NoError(t, slots.validate())
		require.Equal(t, state, decodeSlots(slots).State)
		require.Equal(t, slots, encodeSlots(decodeSlots(slots)))
	}
}

func TestDamagedHotStateIsRejected(t *testing.T) {
	for slots, want := range map[string]string{
		`{"phase": "Lost"}`: "sidecar proxy of SidecarSet mesh: its hot upgrade has an unknown state in phase Lost",
		`{"serving": 2}`:    "sidecar proxy of SidecarSet mesh: there is no slot 2",
	} {
		_, err := decodeInstance([]byte(`{"pod": {}, "sidecars": {"mesh": {"hot": {"proxy": `+slots+`}}}}`), nil)
		require.EqualError(t, err, want)
	}
}
