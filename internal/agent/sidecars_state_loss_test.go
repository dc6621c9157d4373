package agent

import (
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"nodelet.dev/nodelet/internal/apis/kruise"
	"nodelet.dev/nodelet/internal/apis/objects"
	"nodelet.dev/nodelet/internal/test/needs"
	"nodelet.dev/nodelet/runtime/fakecri"
)

// After the state file is lost, running pods keep their sidecars, even if new pods get different ones. The set's update
// strategy decides when they change.
func TestSidecarsSurviveStateLoss(t *testing.T) {
	needs.Long(t)
	tests := []struct {
		name, before, after string
		state, images, end  string
	}{
		{
			name: "injection is paused", before: coldUpgradeSpec("log:1"), after: coldUpgradeSpec("log:1") + "\ninjectionStrategy: {paused: true}",
			state: "Updated", images: "log=log:1 main=app:1",
		},
		{
			name: "pods are not updated", before: coldUpgradeSpec("log:1"), after: coldUpgradeSpec("log:2") + "\nupdateStrategy: {type: NotUpdate}",
			state: "Old", images: "log=log:1 main=app:1",
		},
		{
			name: "pinned revision was lost", before: coldUpgradeSpec("log:1") + "\ncustomVersion: one",
			after: coldUpgradeSpec("log:2") + "\ncustomVersion: two\nupdateStrategy: {paused: true}\ninjectionStrategy: {revision: {customVersion: one}}",
			state: "Old", images: "log=log:1 main=app:1",
		},
		{
			name: "pod is not updated yet", before: hotUpgradeSpec("mesh:1"), after: hotUpgradeSpec("mesh:2") + "\nupdateStrategy: {paused: true}",
			state: "Old", images: "main=app:1 mesh-1=mesh:1 mesh-2=empty:1",
		},
	}
	for _, test := range tests {
		t.Run(test.name, func(t *testing.T) {
			withAgent(t, fakecri.Options{}, []string{objects.FileSource}, func(s *testAgent) {
				s.sendWithSidecarSets([]*kruise.SidecarSet{s.newSidecarSet("logs", test.before)}, selectedPod("a"))
				s.advance(time.Minute)
				s.sendWithSidecarSets([]*kruise.SidecarSet{s.newSidecarSet("logs", test.after)}, selectedPod("a"))
				s.advance(time.Minute)
				require.Equal(t, test.images, s.images("a"))
				created := len(s.calls("CreateContainer", ""))
				s.stop()
				s.cfg.RootDirectory += "-other"
				s.start()
				for range 2 { // the second pass uses the records stored at adoption
					s.sendWithSidecarSets([]*kruise.SidecarSet{s.newSidecarSet("logs", test.after)}, selectedPod("a"))
					s.advance(time.Minute)
					require.Equal(t, test.images, s.images("a"))
					require.Len(t, s.calls("CreateContainer", ""), created)
					require.Equal(t, test.state, s.sidecarSetState("logs").Pods[0].State)
					s.restart()
				}
				s.sendWithSidecarSets([]*kruise.SidecarSet{s.newSidecarSet("logs", strings.NewReplacer("paused: true", "paused: false", "NotUpdate", "RollingUpdate", "log:1", "log:2").Replace(test.after))}, selectedPod("a"))
				s.advance(5 * time.Minute)
				require.Equal(t, "Updated", s.sidecarSetState("logs").Pods[0].State)
			})
		})
	}
}

// A hot upgrade continues after the state file is lost, and neither of its two containers is stopped early.
func TestHotUpgradeSurvivesStateLoss(t *testing.T) {
	withAgent(t, fakecri.Options{}, []string{objects.FileSource}, func(s *testAgent) {
		set := func(image string) []*kruise.SidecarSet {
			return []*kruise.SidecarSet{s.newSidecarSet("mesh", hotUpgradeSpec(image), `nodelet.dev/min-ready-seconds: "300"`)}
		}
		s.sendWithSidecarSets(set("mesh:1"), selectedPod("a"))
		s.advance(10 * time.Minute)
		s.sendWithSidecarSets(set("mesh:2"), selectedPod("a"))
		s.advance(time.Minute)
		require.Equal(t, "main=app:1 mesh-1=mesh:1 mesh-2=mesh:2", s.images("a"))
		created := len(s.calls("CreateContainer", ""))
		s.stop()
		s.cfg.RootDirectory += "-other"
		s.start()
		s.sendWithSidecarSets(set("mesh:2"), selectedPod("a"))
		s.advance(time.Minute)
		require.Equal(t, "main=app:1 mesh-1=mesh:1 mesh-2=mesh:2", s.images("a"))
		require.Len(t, s.calls("CreateContainer", ""), created)
		s.advance(10 * time.Minute)
		require.Equal(t, "main=app:1 mesh-1=empty:1 mesh-2=mesh:2", s.images("a"))
		require.Equal(t, "1/1/1/1", podCounts(s.sidecarSetState("mesh").Status))
	})
}
