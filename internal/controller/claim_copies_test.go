package controller

import (
	"testing"

	"github.com/stretchr/testify/require"

	"nodelet.dev/nodelet/internal/apis/apps"
	"nodelet.dev/nodelet/internal/controller/revision"
	"nodelet.dev/nodelet/internal/controller/workload"
)

// A full disk can keep the end of a copy out of the state file, so that a restarted agent would restore that copy.
func TestCopyIsErasableOnlyOnceItsEndIsSaved(t *testing.T) {
	var state workload.State
	h := &state.Rollout.ReleaseState
	require.NoError(t, h.UnmarshalJSON([]byte(`{"claimCopy": {"stage": "Abandoned", "name": "c"}, "keptCopies": [{"name": "c"}]}`)))
	abandoned, restorable := h.Copy, h.Copy
	restorable.Stage = revision.Restorable
	for name, c := range map[string]struct {
		watch *copyWatch
		want  int
	}{
		"the state file has the restorable copy": {&copyWatch{saved: restorable, saving: abandoned}, 0},
		"the restorable copy is being saved":     {&copyWatch{saving: restorable}, 0},
		"the end is saved":                       {&copyWatch{saved: abandoned, saving: abandoned}, 1},
		"the watch has ended":                    {nil, 1},
	} {
		key := apps.Key{Kind: "Deployment"}
		m := Manager{workloads: &workloads{states: map[apps.Key]workload.State{key: state}, copies: map[apps.Key]*copyWatch{key: c.watch}}}
		require.Len(t, m.ErasableCopies(), c.want, name)
	}
}
