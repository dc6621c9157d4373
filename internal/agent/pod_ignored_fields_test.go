package agent

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/runtime/fakecri"
)

// Fields that have no effect on a single node are reported by path, once per pod version.
func TestIgnoredFieldsAreReported(t *testing.T) {
	withAgent(t, fakecri.Options{}, []string{"file"}, func(s *testAgent) {
		p := editedPod(newPod("web"), func(p *corev1.Pod) { p.Spec.NodeName = "other" })
		s.send("file", p)
		s.settle()
		require.Equal(s, 1, s.eventCounts("web")["WithoutEffect"])
		require.Contains(s, strings.Join(s.events("web"), "\n"), "spec.nodeName has no effect")
		s.restart()
		s.send("file", p)
		s.settle()
		require.Equal(s, 1, s.eventCounts("web")["WithoutEffect"], "a restart does not repeat the event")
	})
}
