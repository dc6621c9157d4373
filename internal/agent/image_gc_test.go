package agent

import (
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"nodelet.dev/nodelet/internal/images"
	"nodelet.dev/nodelet/runtime/fakecri"
)

// TestImageCollectionByDefault: a disk that is next to empty takes no image
// away, whatever disk the test runs on; one whose size cannot be told is no reason
// to remove any either, and is told.
func TestImageCollectionByDefault(t *testing.T) {
	spare := []fakecri.Image{{Ref: "spare:1", Present: true}}
	for dir, told := range map[string]int{"": 0, filepath.Join(t.TempDir(), "absent"): 1} {
		onStage(t, fakecri.Options{Images: spare, ImageFilesystem: dir}, file, func(s *stage) {
			s.send("file", newPod("a"))
			s.after(4 * images.GCPeriod)
			require.Empty(s, s.calls("RemoveImage", ""))
			require.Empty(s, s.withReason("edge", "FreeDiskSpaceFailed"))
			require.Len(s, s.withReason("edge", "ImageGCFailed"), told, dir)
			s.after(time.Second)
		})
	}
}
