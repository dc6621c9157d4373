package revision

import (
	"encoding/json"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"nodelet.dev/nodelet/internal/apis/claims"
)

const storedCopyName = "data.copy-20270103-120000"

// historyWithCopy returns the release state of a release of db:2, as read from a state file that has the given stage.
func historyWithCopy(t *testing.T, stage string) (rs ReleaseState) {
	t.Helper()
	text := fmt.Sprintf(`{"state": "Trial", "good": [{"template": "1"}], "copiedFor": {"claim": "data", "images": ["db:2"]},
		"claimCopy": {"stage": %q, "claim": "data", "name": %[2]q, "path": "/claims/%[2]s", "images": ["db:1"]}}`, stage, storedCopyName)
	require.NoError(t, json.Unmarshal([]byte(text), &rs))
	return rs
}

// copyCallers has a call for each way in which the controllers can change the stage of a copy.
func copyCallers() map[string]func(ReleaseState) ReleaseState {
	prepare := func(image string, edit func(*NextPod)) func(ReleaseState) ReleaseState {
		return func(rs ReleaseState) ReleaseState {
			p := NextPod{
				Writers: ClaimWriters{Claim: "data", Images: []string{"db=" + image}}, GoodImages: []string{"db=db:1"}, GoodUsesClaim: true, CanStart: true,
			}
			edit(&p)
			rs, _ = rs.PrepareClaim(p, time.Time{})
			return rs
		}
	}
	finish := func(whyNotRestorable string, result claims.Result) func(ReleaseState) ReleaseState {
		return func(rs ReleaseState) ReleaseState {
			if !rs.Copy.IsBusy() { // there is no task
				return rs
			}
			rs.Copy.Why = whyNotRestorable
			return rs.FinishTask(rs.ClaimTask("shop"), result)
		}
	}
	newBuild := prepare("db:1", func(p *NextPod) {
		p.Containers, p.CanStart = []Container{{Name: "db", Image: "db:1", ImageID: "new"}}, false
	})
	return map[string]func(ReleaseState) ReleaseState{
		"new image": prepare("db:3", func(*NextPod) {}),
		"revert":    prepare("db:1", func(*NextPod) {}),
		"repair":    prepare("db:2", func(p *NextPod) { p.IsRepair = true }),
		"new build": func(rs ReleaseState) ReleaseState {
			good := Start{
				Image:   "db:1",
				ImageID: "old",
			}
			rs.Good[0].Containers = map[string]Start{"db": good}
			return newBuild(rs)
		},
		"success":      finish("", claims.Result{}),
		"late success": finish("a hook can write to the claim", claims.Result{}),
		"failure":      finish("", claims.Result{Failure: "I/O error"}),
		"stop":         func(rs ReleaseState) ReleaseState { return rs.AbandonCopy("the pod was stopped") },
		"erasure":      func(rs ReleaseState) ReleaseState { rs, _ = rs.ForgetDirectory(storedCopyName); return rs },
		"other release": func(rs ReleaseState) ReleaseState {
			j := judge{ReleaseState: rs}
			j.forgetOldCopy()
			return j.ReleaseState
		},
	}
}

// Every caller meets every stored stage, so this also shows that no state file causes a panic.
func TestCallersMoveACopyThroughItsStages(t *testing.T) {
	ended := map[string]CopyStage{"new image": "Copying", "new build": "CopyFailed", "erasure": "", "other release": ""}
	for stage, changes := range map[CopyStage]map[string]CopyStage{
		"": {"new image": "Copying", "new build": "CopyFailed"},
		"Copying": {
			"success": "Restorable", "late success": "Abandoned", "failure": "CopyFailed", "revert": "", "stop": "", "new build": "CopyFailed",
		},
		"Restorable": {"new image": "Restoring", "revert": "Restoring", "repair": "Abandoned", "stop": "Abandoned"},
		"Restoring":  {"success": "Restored", "late success": "Restored", "failure": "RestoreFailed"},
		"Restored":   ended, "Abandoned": ended, "CopyFailed": ended, "RestoreFailed": ended, "OfAnotherVersion": ended,
	} {
		for name, call := range copyCallers() {
			want, changed := changes[name]
			if !changed {
				want = stage
			}
			require.Equal(t, want, call(historyWithCopy(t, string(stage))).Copy.Stage, "%s in the stage %q", name, stage)
		}
	}
}

func TestEveryTransitionOfACopy(t *testing.T) {
	ended := []CopyStage{DataRestored, Abandoned, CopyFailed, RestoreFailed}
	inactive := append([]CopyStage{noCopy}, ended...)
	rows := 0
	for event, want := range map[copyEvent]struct {
		from []CopyStage
		next ClaimCopy
	}{
		copyBegan:           {inactive, ClaimCopy{Stage: Copying}},
		copyWasMissed:       {inactive, ClaimCopy{Stage: CopyFailed}},
		copyWasCancelled:    {[]CopyStage{Copying}, ClaimCopy{}},
		goodDataWasCopied:   {[]CopyStage{Copying}, ClaimCopy{Stage: Restorable, Path: "kept"}},
		otherDataWasCopied:  {[]CopyStage{Copying}, ClaimCopy{Stage: Abandoned, Path: "kept"}},
		copyTaskFailed:      {[]CopyStage{Copying}, ClaimCopy{Stage: CopyFailed, Path: "kept"}},
		newerDataIsReliedOn: {[]CopyStage{Restorable}, ClaimCopy{Stage: Abandoned, Path: "kept"}},
		restoreBegan:        {[]CopyStage{Restorable}, ClaimCopy{Stage: Restoring, Path: "kept"}},
		restoreSucceeded:    {[]CopyStage{Restoring}, ClaimCopy{Stage: DataRestored, Path: "kept"}},
		restoreTaskFailed:   {[]CopyStage{Restoring}, ClaimCopy{Stage: RestoreFailed, Path: "kept"}},
		copyWasForgotten:    {ended, ClaimCopy{}},
	} {
		rows += len(want.from)
		for _, stage := range append([]CopyStage{Copying, Restorable, Restoring}, inactive...) {
			c := ClaimCopy{Stage: stage, Path: "kept"}
			if !slices.Contains(want.from, stage) {
				message := fmt.Sprintf(`INV-47: the copy "" in the stage %q has no transition for the event %q`, stage, event)
				require.PanicsWithValue(t, message, func() { c.apply(event) })
				continue
			}
			c.apply(event)
			require.Equal(t, want.next, c, "%q, when %s", stage, event)
		}
	}
	require.Len(t, copyTransitions(), rows)
}
