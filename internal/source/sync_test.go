package source

import (
	"context"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func TestSyncWaitsForDelivery(t *testing.T) {
	f := &File{Path: t.TempDir(), ScanPeriod: time.Hour}
	out := start(t, f)
	sync := func(timeout time.Duration) error {
		ctx, cancel := context.WithTimeout(t.Context(), timeout)
		defer cancel()
		return f.Sync(ctx)
	}
	waitForUpdate(t, out, "")
	require.NoError(t, sync(testTimeout))
	require.NoError(t, sync(testTimeout), "an idle source scans on request")

	write(t, filepath.Join(f.Path, "a.yaml"), manifest("a", "i"))
	require.ErrorIs(t, sync(200*time.Millisecond), context.DeadlineExceeded, "the set was not received")
	waitForUpdate(t, out, "a=i")
	require.NoError(t, sync(testTimeout))
}
