package agent

import (
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"nodelet.dev/nodelet/internal/apis/apps"
	"nodelet.dev/nodelet/internal/test/needs"
)

func TestRestartGivesPodsTheSidecarsOfANewPod(t *testing.T) {
	needs.Long(t)
	selecting, other := logSidecarSet(""), strings.Replace(logSidecarSet(""), "logs: v2", "logs: v3", 1)
	newImage := strings.Replace(selecting, "log:1", "log:2", 1)
	const inPlace = "start helper, start log, start main, start proxy"
	for _, c := range []struct{ name, before, after, action string }{
		{"new set", other, selecting, "replace"},
		{"no longer selected", selecting, other, "replace"},
		{"deleted set", selecting, "", "replace"},
		{"paused injection", selecting, selecting + "\ninjectionStrategy: {paused: true}", "replace"},
		{"paused update", selecting, newImage + "\nupdateStrategy: {paused: true}", "replace"},
		{"NotUpdate", selecting, newImage + "\nupdateStrategy: {type: NotUpdate}", "replace"},
		{"edit that needs a new pod", selecting, logSidecarSet("workingDir: /tmp"), "replace"},
		{"finished update", selecting, newImage, inPlace},
		{"unchanged set", selecting, selecting, inPlace},
	} {
		kinds := []string{"Deployment", "StatefulSet"} // with and without a surge pod
		if c.name == "new set" {
			kinds = append(kinds, "DaemonSet")
		}
		for _, kind := range kinds {
			t.Run(c.name+"/"+kind, func(t *testing.T) {
				app := newWebApp(kind).edit("label logs v2, regular proxy")
				app.sidecarSet = c.before
				var state map[string]string
				withWebApp(t, app, func(r *webFixture) {
					app.sidecarSet = c.after
					r.apply("")
					require.Len(r, r.calls("RunPodSandbox", "web-0"), 1)
					require.Equal(r, c.action, r.actionsOf(r.restartWorkload)["web-0"])
					require.Empty(r, r.actions(""), "the rollout has ended")
					state = r.observedState()
				})
				requireEqualToNew(t, app, state, c.name)
			})
		}
	}
}

func TestRestartWithBadNewSidecarIsRolledBack(t *testing.T) {
	needs.Long(t)
	for _, kind := range []string{"Deployment", "StatefulSet"} {
		t.Run(kind, func(t *testing.T) {
			app := newWebApp(kind).edit("label logs v2")
			app.sidecarSet = ""
			withWebApp(t, app, func(r *webFixture) {
				before := r.running()
				app.sidecarSet = strings.Replace(logSidecarSet(""), "log:1", "log:bad", 1)
				r.apply("")
				r.restartWorkload()
				r.advance(time.Hour)
				require.Equal(r, apps.ReasonRolledBack, r.a.Status(r.Context()).Workloads[0].Status.Reason)
				require.Subset(r, r.running(), before)
				require.Len(r, r.getPod("web-0").Spec.Containers, 2)
			})
		})
	}
}
