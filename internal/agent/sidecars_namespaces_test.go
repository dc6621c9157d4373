package agent

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/apis/kruise"
	"nodelet.dev/nodelet/internal/apis/objects"
	"nodelet.dev/nodelet/internal/source"
	"nodelet.dev/nodelet/runtime/fakecri"
)

func TestSidecarsFollowNamespaceManifests(t *testing.T) {
	withAgent(t, fakecri.Options{}, []string{objects.FileSource, "http"}, func(s *testAgent) {
		sets := []*kruise.SidecarSet{s.newSidecarSet("logs", "namespaceSelector: {matchLabels: {mesh: joined, team: red}}\n"+coldUpgradeSpec("log:1"),
			"nodelet.dev/on-delete: Remove", "nodelet.dev/existing-pods: Inject")}
		deliver := func(labelsByFile ...string) string {
			set := objects.Set{Source: objects.FileSource, Pods: []*corev1.Pod{selectedPod("web")}, SidecarSets: sets}
			for _, labels := range labelsByFile {
				text := "{apiVersion: v1, kind: Namespace, metadata: {name: shop, labels: {" + labels + "}}}"
				set.Objects = append(set.Objects, source.Parse(labels, []byte(text)).Objects...)
			}
			s.sendSet(set)
			s.advance(time.Minute)
			return s.images("web")
		}
		const with, without = "log=log:1 main=app:1", "main=app:1"
		require.Equal(t, with, deliver("mesh: joined", "team: red"))
		s.restart()
		s.advance(time.Minute)
		s.send("http")
		s.advance(time.Minute)
		require.Equal(t, with, s.images("web"), "stored labels apply until their source syncs")
		require.Empty(t, s.calls("StopContainer", ""))
		require.Equal(t, without, deliver("mesh: left", "team: red"))
		s.cfg.NamespaceLabels = map[string]map[string]string{"shop": {"mesh": "joined"}}
		s.a.current.Store(s.cfg)
		s.reconfigure()
		require.Equal(t, with, deliver("mesh: left", "team: red"), "the configuration wins")
		require.Equal(t, without, deliver())
	})
}
