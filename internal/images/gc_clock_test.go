package images

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/runtime"
)

func TestImageUseWithClockSetBack(t *testing.T) {
	list := []runtime.StoredImage{{ID: "sha256:a"}}
	accurate := pod.Timestamp{Wall: time.Unix(1e9, 0), BootID: "a"}
	history, _ := updateUse(nil, list, refSet{"sha256:a": true}, accurate)

	now := pod.Timestamp{Wall: time.Unix(3600, 0), Boot: time.Hour, BootID: "b"}
	history, _ = updateUse(history, list, nil, now)
	require.Equal(t, accurate.Wall, history["sha256:a"].LastUsed.Wall)
	require.Equal(t, list, gcSnapshot{Images: list, History: history, Limits: gcLimits{MinAge: time.Minute}, Now: now}.Removable())

	now.Wall = accurate.Wall.Add(24 * time.Hour)
	history, changed := updateUse(history, list, nil, now)
	require.True(t, changed)
	require.Equal(t, ImageUse{Detected: accurate, LastUsed: now}, history["sha256:a"])
}
