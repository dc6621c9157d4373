package agent

import (
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"nodelet.dev/nodelet/internal/images"
	"nodelet.dev/nodelet/runtime/fakecri"
)

// Image GC removes nothing from a nearly empty disk, regardless of the test host's disk. If the capacity is unknown, it
// reports that and removes nothing.
func TestImageGCDefaults(t *testing.T) {
	spare := []fakecri.Image{{Ref: "spare:1", Present: true}}
	for dir, wantEvents := range map[string]int{"": 0, filepath.Join(t.TempDir(), "absent"): 1} {
		withAgent(t, fakecri.Options{Images: spare, ImageFilesystem: dir}, fileSource, func(s *testAgent) {
			s.send("file", newPod("a"))
			s.advance(4 * images.GCPeriod)
			require.Empty(s, s.calls("RemoveImage", ""))
			require.Empty(s, s.eventsWithReason("edge", "FreeDiskSpaceFailed"))
			require.Len(s, s.eventsWithReason("edge", "ImageGCFailed"), wantEvents, dir)
			s.advance(time.Second)
		})
	}
}
