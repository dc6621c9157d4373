package source

import (
	"context"
	"time"

	"k8s.io/apimachinery/pkg/util/wait"
)

// Sync returns once the receiver of Run has taken a set with every change that was made before the call. It blocks
// while a file is being written or the directory is unreadable.
func (f *File) Sync(ctx context.Context) error {
	called := time.Now()
	f.syncs.put(struct{}{})
	return wait.PollUntilContextCancel(ctx, pause, false, func(context.Context) (bool, error) {
		scanned := f.synced.Load()
		return scanned != nil && scanned.After(called), nil
	})
}
