package sidecarset_test

import (
	"fmt"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/apis/kruise"
	"nodelet.dev/nodelet/internal/controller/sidecarset"
	"nodelet.dev/nodelet/internal/pod"
)

func revised(t *testing.T, h sidecarset.History, spec string) sidecarset.History {
	t.Helper()
	s := decodeSet(t, spec)
	s.Name = setName
	return h.Revise(kruise.WithDefaults(s), pod.Timestamp{Wall: startTime})
}

func revisionNumbers(h sidecarset.History) []int64 {
	var out []int64
	for _, r := range h {
		out = append(out, r.Number)
	}
	return out
}

// After 15 edits, revisions 6 to 15 remain. A reused revision gets number 16.
func TestHistory(t *testing.T) {
	var h sidecarset.History
	require.Equal(t, h, h.Trim(nil))
	_, err := h.RevisionForNewPod(&corev1.Pod{}, nil)
	require.Error(t, err)
	for i := range 15 {
		h = revised(t, h, coldSpec(fmt.Sprintf("v%d", i+1), "")).Trim(nil)
	}
	require.Equal(t, []int64{6, 7, 8, 9, 10, 11, 12, 13, 14, 15}, revisionNumbers(h))
	seventh := h[1].Name
	h = revised(t, h, coldSpec("v7", "")).Trim(nil)
	require.Equal(t, []int64{6, 8, 9, 10, 11, 12, 13, 14, 15, 16}, revisionNumbers(h))
	latest, _ := h.Latest()
	require.Equal(t, seventh, latest.Name)
	again := revised(t, h, coldSpec("v7", "customVersion: other\nupdateStrategy: {paused: true}"))
	require.Equal(t, revisionNumbers(h), revisionNumbers(again), "fields that are not injected create no revision")
	require.Equal(t, "other", again[len(again)-1].CustomVersion)
	require.True(t, again[len(again)-1].Set.Spec.UpdateStrategy.Paused)

	shuffled := slices.Clone(h)
	slices.Reverse(shuffled)
	sidecarset.SortHistory(shuffled)
	require.Equal(t, h, shuffled)
}

// Revisions that are in use or pinned are kept beyond the history limit.
func TestTrimKeepsUsedAndPinnedRevisions(t *testing.T) {
	h := revised(t, nil, coldSpec("v1", "customVersion: stable"))
	for i := range 5 {
		h = revised(t, h, coldSpec(fmt.Sprintf("v%d", i+2), ""))
	}
	h = revised(t, h, coldSpec("v9", "revisionHistoryLimit: 0\ninjectionStrategy: {revision: {customVersion: stable}}"))
	revision := func(i int) pod.SidecarRevision { return pod.SidecarRevision{Name: h[i].Name} }
	used := sidecarset.RevisionsInUse([]pod.Sidecars{{setName: {
		Base: revision(1), Revision: revision(2), HotUpgrades: map[string]pod.Slots{"m": {Slot: [2]pod.Slot{{Revision: revision(3)}, {Revision: revision(2)}}}},
	}}})
	require.Equal(t, []int64{1, 2, 3, 4, 7}, revisionNumbers(h.Trim(used)))
	require.Equal(t, []int64{1, 7}, revisionNumbers(h.Trim(nil)))
}

// TestRevisionForNewPod checks which revision a new pod gets.
func TestRevisionForNewPod(t *testing.T) {
	history := revised(t, nil, coldSpec("v1", "customVersion: one"))
	history = revised(t, history, coldSpec("v2", "customVersion: one"))
	first := history[0].Name
	for name, c := range map[string]struct {
		spec string
		want string // images of pods a and b, or part of the error
	}{
		"latest by default":               {"", "v3,v3"},
		"latest while updates are paused": {"updateStrategy: {paused: true}", "v3,v3"},
		"latest with the customVersion":   {"injectionStrategy: {revision: {customVersion: one}}", "v2,v2"},
		"by name":                         {"injectionStrategy: {revision: {customVersion: two, revisionName: " + first + "}}", "v1,v1"},
		"an unknown name":                 {"injectionStrategy: {revision: {revisionName: gone}}", `revision "gone" not found; use one of ` + first},
		"an unknown version":              {"injectionStrategy: {revision: {customVersion: gone}}", `no revision has version "gone"`},
		"Partial with a number":           {"injectionStrategy: {revision: {customVersion: one, policy: Partial}}\nupdateStrategy: {partition: 1}", "v3,v3"},
		"Partial with a selector":         {"injectionStrategy: {revision: {customVersion: one, policy: Partial}}\nupdateStrategy: {selector: {matchLabels: {name: a}}}", "v3,v2"},
		"Partial with a percentage: all":  {"injectionStrategy: {revision: {customVersion: one, policy: Partial}}\nupdateStrategy: {partition: 100%}", "v2,v2"},
		"Partial with a percentage: none": {"injectionStrategy: {revision: {customVersion: one, policy: Partial}}\nupdateStrategy: {partition: 0%}", "v3,v3"},
		"Partial while paused":            {"injectionStrategy: {revision: {customVersion: one, policy: Partial}}\nupdateStrategy: {paused: true}", "v2,v2"},
	} {
		t.Run(name, func(t *testing.T) {
			h := revised(t, history, coldSpec("v3", c.spec))
			var got []string
			for _, name := range []string{"a", "b"} {
				p := &corev1.Pod{Name: name, Labels: map[string]string{"name": name}}
				v, err := h.RevisionForNewPod(p, nil)
				if err != nil {
					require.ErrorContains(t, err, c.want)
					require.ErrorContains(t, h.CheckPinned(), c.want)
					return
				}
				got = append(got, v.Set.Spec.Containers[0].Image)
			}
			require.NoError(t, h.CheckPinned())
			require.Equal(t, c.want, got[0]+","+got[1])
		})
	}
}

// A percentage partition selects about that share of the pods, and the same pods each time.
func TestRevisionForNewPodWithPercentPartition(t *testing.T) {
	h := revised(t, nil, coldSpec("v1", "customVersion: one"))
	h = revised(t, h, coldSpec("v2", "injectionStrategy: {revision: {customVersion: one, policy: Partial}}\nupdateStrategy: {partition: 30%}"))
	old := 0
	for i := range 1000 {
		p := &corev1.Pod{Namespace: "n", Name: fmt.Sprintf("p%d", i)}
		v, err := h.RevisionForNewPod(p, nil)
		require.NoError(t, err)
		again, err := h.RevisionForNewPod(p, nil)
		require.NoError(t, err)
		require.Equal(t, v, again)
		if v.Set.Spec.Containers[0].Image == "v1" {
			old++
		}
	}
	require.InDelta(t, 300, old, 60)
}
