package problems

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"nodelet.dev/nodelet/internal/apis/agentapi"
	"nodelet.dev/nodelet/internal/apis/apps"
	"nodelet.dev/nodelet/internal/apis/objects"
	"nodelet.dev/nodelet/internal/controller/revision"
)

// The problems of workloads and pods are tested with the whole agent.
func TestFind(t *testing.T) {
	dir := func(p objects.Problem) State { return State{Sources: []Source{{"file", "/m", []objects.Problem{p}}}} }
	url := func(reason string) State {
		const origin = "https://host/TOKEN"
		return State{Sources: []Source{{"http", origin, []objects.Problem{{Origin: origin, Reason: reason, Message: origin}}}}}
	}
	moved := dir(objects.Problem{Origin: "/m/old/db.yaml", Reason: objects.ReasonInSubdirectory})
	moved.RemovedOrigins = []string{"/m/db.yaml"}
	split := dir(objects.Problem{Origin: "/m/db/service.yaml", Reason: objects.ReasonInSubdirectory})
	split.RemovedOrigins = moved.RemovedOrigins
	tag := func(persists bool) State {
		return State{FollowedTags: []agentapi.FollowedTag{{Kind: "SidecarSet", Name: "mesh", Problem: "403", ProblemPersists: persists}}}
	}
	for name, tt := range map[string]struct {
		state State
		want  string
	}{
		"held file":            {dir(objects.Problem{Origin: "/m/a", Reason: "Invalid", KeptLastGood: true}), "InvalidManifest /m/a 0s"},
		"unreadable file":      {dir(objects.Problem{Origin: "/m/a", Reason: "Unreadable"}), "InvalidManifest /m/a 0s"},
		"unreadable directory": {dir(objects.Problem{Origin: "/m", Reason: "Unreadable"}), "SourceUnreadable /m 15m0s"},
		"missing directory":    {dir(objects.Problem{Origin: "/m", Reason: objects.ReasonMissing}), ""},
		"note":                 {dir(objects.Problem{Origin: "/m/LICENSE", Reason: objects.ReasonIgnored}), ""},
		"unreachable URL":      {url("Unreachable"), "SourceUnreadable url 15m0s"},
		"invalid URL content":  {url("Invalid"), "InvalidManifest url 0s"},
		"subdirectory":         {dir(objects.Problem{Origin: "/m/base/db.yaml", Reason: objects.ReasonInSubdirectory}), ""},
		"moved file":           {moved, "ManifestMoved /m/old/db.yaml 0s"},
		"split file":           {split, "ManifestMoved /m/db/service.yaml 0s"},
		"exposed Secrets":      {dir(objects.Problem{Origin: "/m/a", Reason: objects.ReasonSecretsExposed}), "SecretsExposed /m 0s"},
		"invalid policy":       {dir(objects.Problem{Origin: "/m/a", Reason: objects.ReasonInvalidPolicy}), "UnsafeManifest /m/a 0s"},
		"unpublished Service":  {dir(objects.Problem{Origin: "/m/a", Reason: objects.ReasonUnpublished}), "UnsafeManifest /m/a 0s"},
		"unsafe value":         {dir(objects.Problem{Origin: "/m/a", Reason: objects.ReasonUnsafe}), "UnsafeManifest /m/a 0s"},
		"one failed check":     {tag(false), ""},
		"two failed checks":    {tag(true), "TagCheckFailed sidecarset/mesh 0s"},
		"pressure":             {State{Pressures: []agentapi.PressureState{{Condition: "DiskPressure"}}}, "Pressure node 0s"},
		"configuration":        {State{ConfigProblem: "unknown field TOKEN"}, "InvalidConfig node 0s"},
		"receiver fails":       {State{Notifications: Delivery{Failure: "TOKEN", Refusals: 2}}, "NotificationsFailing notificationURL 15m0s"},
		"receiver refuses":     {State{Notifications: Delivery{Failure: "TOKEN", Refusals: 3}}, "NotificationsFailing notificationURL 0s"},
		"runtime":              {State{RuntimeErr: errors.New("refused")}, "RuntimeDown node 30s"},
	} {
		t.Run(name, func(t *testing.T) {
			var got []string
			for _, f := range Find(&tt.state) {
				got = append(got, fmt.Sprint(f.Kind, " ", f.Object, " ", f.Grace))
				require.NotEmpty(t, f.Cause)
				require.NotEmpty(t, f.Remedy)
				require.NotContains(t, f.Cause+f.Remedy, "TOKEN")
			}
			require.Equal(t, tt.want, strings.Join(got, ", "))
		})
	}
}

func TestRemedyForDiskPressureNamesClaims(t *testing.T) {
	require.Contains(t, Find(&State{Pressures: []agentapi.PressureState{{Condition: "DiskPressure"}}})[0].Remedy, "nodelet claims")
}

func TestCauseOfFailedReleaseQuotesNoCommand(t *testing.T) {
	failure := &apps.RevisionFailure{
		Pod: "web-0", Cause: `exited 3 times, last with code 128 (StartError): command "hunter2": not found`, Log: []string{"hunter2"},
		Brief:   "exited 3 times, last with code 128 (StartError)",
		Changed: []apps.Change{revision.ImageChange("web:1", "web@sha256:"+strings.Repeat("a", 64))},
	}
	failed := newInventory(&State{}).describeRevision(failedRevision{
		object: apps.ParseKey("deployment/web"), failure: failure, releaseState: &revision.ReleaseState{State: revision.Retry},
		measured: readiness{desired: 1},
	})
	var f findings
	f.addFailedRelease(failed)
	require.Equal(t, "the application is down (0 of 1 pods are ready); its release (image web@sha256:aaaaaaaaaaaa) has failed: "+
		"pod web-0 exited 3 times, last with code 128 (StartError); retry 0 of 2 is running", f[0].Cause)
	require.Contains(t, failed.verdict(failed.lastAdvice).Line(), `command "hunter2": not found`)
}

func undecidedIf(isDrained bool) func(agentapi.Problem) *agentapi.Problem {
	s := State{
		Drained:     isDrained,
		Initialized: true,
	}
	return Undecided(&s)
}

// A timeline has one character for every 30 seconds:
//
//	.  the condition is absent
//	x  the condition is present
//	D  the condition is present, with an outage
//	r  the condition is present, with the outage of a retry
//	o  the condition is present, but ordinary
//	2  the condition is present for a later release
//	?  the condition is absent, but undecided
func TestTracker(t *testing.T) {
	problem := agentapi.Problem{Kind: apps.ProblemUnavailable, Object: "web", Detail: "private", Release: 1}
	for name, tt := range map[string]struct {
		grace                      time.Duration
		wasConfirmed               bool
		measured, listed, confirms string
	}{
		"too short":             {2 * time.Minute, false, "xxxx..........xxxx", "..................", ".................."},
		"lasts":                 {2 * time.Minute, false, "xxxxxx...........", "....xx...........", "....xxxxxxxxxxx.."},
		"crash loop":            {2 * time.Minute, false, "DDD....DDD....D", ".........D....D", ".........DDDDDD"},
		"comes back":            {2 * time.Minute, false, "xxxxx......xxxxx", "....x......xxxxx", "....xxxxxxxxxxxx"},
		"outlasts a restart":    {2 * time.Minute, true, ".xxx", ".xxx", "xxxx"},
		"ends with a restart":   {2 * time.Minute, true, "...........", "...........", "xxxxxxxxxx."},
		"shorter than a minute": {0, false, "xx...........", "xx...........", "............."},
		"a minute":              {0, false, "xxx", "xxx", "..x"},
		"goes down and returns": {0, true, "xDDxDDDxxxxxxxxxxx", "xDDxDDDxxxxxxxxxxx", "xxxxxxDDDDDDDDDDxx"},
		"waits for a restart":   {0, false, "xxDxx", "xxDxx", "...xx"},
		"retry":                 {0, true, "xrrrrxrrrrrrrrrrr", "xDDDDxDDDDDDDDDDD", "xxxxxxxxxxxxxxxxD"},
		"undecided":             {0, true, "x????????????...........", "x.......................", "xxxxxxxxxxxxxxxxxxxxxx.."},
		"starts do not add up":  {2 * time.Minute, false, "ooo.ooo.ooo", "...........", "..........."},
		"start revives nothing": {2 * time.Minute, true, "x.oo.oo.oo.o", "x...........", "xxxxxxxxxx.."},
		"start hangs":           {2 * time.Minute, false, "oooooo", "....xx", "....xx"},
		"start fails":           {2 * time.Minute, false, "ooxoxo", "....xx", "....xx"},
		"later release":         {0, true, "xx.2222", "xx.2222", "xxxxx22"},
	} {
		t.Run(name, func(t *testing.T) {
			symbol := func(list ...agentapi.Problem) string {
				switch {
				case len(list) == 0:
					return "."
				case list[0].Down:
					return "D"
				}
				return map[int]string{1: "x", 2: "2"}[list[0].Release]
			}
			now := time.Unix(1000, 0)
			tracker := NewTracker(map[bool][]agentapi.Problem{true: {problem}}[tt.wasConfirmed], now)
			var listed, confirmed strings.Builder
			for _, c := range tt.measured {
				f := Finding{Problem: problem, Grace: tt.grace, IsTransient: c == 'r', IsOrdinary: c == 'o'}
				f.Down, f.Release = c == 'D' || c == 'r', cmp.Or(map[rune]int{'2': 2}[c], 1)
				found := []Finding{f, {Problem: problem}}
				if c == 'o' {
					found = found[:1]
				}
				if c == '.' || c == '?' {
					found = nil
				}
				listed.WriteString(symbol(tracker.Update(found, undecidedIf(c == '?'), now)...))
				var states []agentapi.Problem
				for _, n := range tracker.Notices() {
					require.Empty(t, n.Confirmed.Detail+n.Latest.Detail)
					require.Equal(t, c == '.' || c == 'o' && strings.HasSuffix(listed.String(), "."), n.Latest.SeemsOver)
					states = append(states, n.Confirmed)
				}
				confirmed.WriteString(symbol(states...))
				now = now.Add(30 * time.Second)
			}
			require.Equal(t, []string{tt.listed, tt.confirms}, []string{listed.String(), confirmed.String()})
		})
	}
}

func TestDurationSaysWhenAProblemWasAbsent(t *testing.T) {
	// The symbols are those of TestTracker.
	for measured, want := range map[string]string{
		"xxxxx":        "for 4m",
		"xx..x":        "on and off for 4m",
		"xx??x":        "for 4m",
		"xx.x.....xxx": "for 2m",
	} {
		now := time.Unix(1000, 0)
		tracker := NewTracker(nil, now)
		var listed []agentapi.Problem
		for _, c := range measured {
			now = now.Add(time.Minute)
			found := map[rune][]Finding{'x': {{Kind: apps.ProblemUnavailable, Object: "web"}}}[c]
			listed = tracker.Update(found, undecidedIf(c == '?'), now)
		}
		require.Equal(t, want, listed[0].DescribeDuration(now), measured)
	}
}

func TestMomentWithoutAProblemDoesNotMakeItIntermittent(t *testing.T) {
	outage := Finding{Kind: apps.ProblemUnavailable, Object: "web", Down: true}
	start := outage
	start.IsOrdinary, start.Grace = true, time.Hour
	for name, between := range map[string][][]Finding{
		"ready between two crashes": {nil},
		"a new attempt":             slices.Repeat([][]Finding{{start}}, 30),
	} {
		now := time.Unix(1000, 0)
		tracker := NewTracker(nil, now)
		var listed []agentapi.Problem
		for _, found := range slices.Concat([][]Finding{{outage}, {outage}}, between, [][]Finding{{outage}}) {
			now = now.Add(5 * time.Second)
			listed = tracker.Update(found, undecidedIf(false), now)
		}
		require.False(t, listed[0].Intermittent, name)
	}
}

func TestReadinessSaysWhenItIsASum(t *testing.T) {
	require.Equal(t, "the application is serving (2 of 2 pods are ready)",
		readiness{ready: 2, desired: 2, workloads: 1}.describe(applicationIsServing))
	require.Equal(t, "the application is serving (2 of 2 pods are ready in its 2 workloads)",
		readiness{ready: 2, desired: 2, workloads: 2}.describe(applicationIsServing))
}
