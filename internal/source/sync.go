package source

import (
	"context"
	"time"

	"k8s.io/apimachinery/pkg/util/wait"
)

// Sync blocks until a set with all earlier changes has been received from Run. That is delayed while a file is being
// written or the directory is unreadable.
func (f *File) Sync(ctx context.Context) error {
	called := time.Now()
	f.syncs.put(struct{}{})
	return wait.PollUntilContextCancel(ctx, minScanInterval, false, func(context.Context) (bool, error) {
		scanned := f.synced.Load()
		return scanned != nil && scanned.After(called), nil
	})
}
