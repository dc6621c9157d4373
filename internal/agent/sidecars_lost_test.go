package agent

import (
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"nodelet.dev/nodelet/internal/apis/kruise"
	"nodelet.dev/nodelet/internal/apis/objects"
	"nodelet.dev/nodelet/runtime/fakecri"
)

// After the state file is lost, running pods keep their sidecars, even if new pods get different ones. The set's update
// strategy decides when they change.
func TestSidecarsOfLostState(t *testing.T) {
	tests := []struct {
		name, before, after string
		state, images, end  string
	}{
		{
			name: "nothing is injected any more", before: coldSet("log:1"), after: coldSet("log:1") + "\ninjectionStrategy: {paused: true}",
			state: "Updated", images: "log=log:1 main=app:1",
		},
		{
			name: "pods are not updated", before: coldSet("log:1"), after: coldSet("log:2") + "\nupdateStrategy: {type: NotUpdate}",
			state: "Old", images: "log=log:1 main=app:1",
		},
		{
			name: "new pods get a version that is not known any more", before: coldSet("log:1") + "\ncustomVersion: one",
			after: coldSet("log:2") + "\ncustomVersion: two\nupdateStrategy: {paused: true}\ninjectionStrategy: {revision: {customVersion: one}}",
			state: "Old", images: "log=log:1 main=app:1",
		},
		{
			name: "the newest version has not come to it yet", before: hotSet("mesh:1"), after: hotSet("mesh:2") + "\nupdateStrategy: {paused: true}",
			state: "Old", images: "main=app:1 mesh-1=mesh:1 mesh-2=empty:1",
		},
	}
	for _, test := range tests {
		t.Run(test.name, func(t *testing.T) {
			onStage(t, fakecri.Options{}, []string{objects.FileName}, func(s *stage) {
				s.deliver([]*kruise.SidecarSet{s.setOf("logs", test.before)}, labelled("a"))
				s.after(time.Minute)
				s.deliver([]*kruise.SidecarSet{s.setOf("logs", test.after)}, labelled("a"))
				s.after(time.Minute)
				require.Equal(t, test.images, s.images("a"))
				created := len(s.calls("CreateContainer", ""))
				s.stop()
				s.cfg.RootDirectory += "-other"
				s.start()
				for range 2 { // the second pass uses the records stored at adoption
					s.deliver([]*kruise.SidecarSet{s.setOf("logs", test.after)}, labelled("a"))
					s.after(time.Minute)
					require.Equal(t, test.images, s.images("a"))
					require.Len(t, s.calls("CreateContainer", ""), created)
					require.Equal(t, test.state, s.set("logs").Pods[0].State)
					s.restart()
				}
				s.deliver([]*kruise.SidecarSet{s.setOf("logs", strings.NewReplacer("paused: true", "paused: false", "NotUpdate", "RollingUpdate", "log:1", "log:2").Replace(test.after))}, labelled("a"))
				s.after(5 * time.Minute)
				require.Equal(t, "Updated", s.set("logs").Pods[0].State)
			})
		})
	}
}

// A hot upgrade continues after the state file is lost, and neither slot is stopped early.
func TestUpgradeOfLostState(t *testing.T) {
	onStage(t, fakecri.Options{}, []string{objects.FileName}, func(s *stage) {
		set := func(image string) []*kruise.SidecarSet {
			return []*kruise.SidecarSet{s.setOf("mesh", hotSet(image), `nodelet.dev/min-ready-seconds: "300"`)}
		}
		s.deliver(set("mesh:1"), labelled("a"))
		s.after(10 * time.Minute)
		s.deliver(set("mesh:2"), labelled("a"))
		s.after(time.Minute)
		require.Equal(t, "main=app:1 mesh-1=mesh:1 mesh-2=mesh:2", s.images("a"))
		created := len(s.calls("CreateContainer", ""))
		s.stop()
		s.cfg.RootDirectory += "-other"
		s.start()
		s.deliver(set("mesh:2"), labelled("a"))
		s.after(time.Minute)
		require.Equal(t, "main=app:1 mesh-1=mesh:1 mesh-2=mesh:2", s.images("a"))
		require.Len(t, s.calls("CreateContainer", ""), created)
		s.after(10 * time.Minute)
		require.Equal(t, "main=app:1 mesh-1=empty:1 mesh-2=mesh:2", s.images("a"))
		require.Equal(t, "1/1/1/1", counts(s.set("mesh").Status))
	})
}
