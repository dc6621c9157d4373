package workerdeps

import (
	"context"
	"slices"
	"sync"
	"time"

	"k8s.io/apimachinery/pkg/types"

	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/podsync"
	"nodelet.dev/nodelet/internal/podsync/cache"
	"nodelet.dev/nodelet/internal/podsync/plan"
	"nodelet.dev/nodelet/runtime"
)

// retryPeriod is how often it is looked for what pods wait for and nobody tells of.
const retryPeriod = 2 * time.Second

// retrier looks for images and for the pod network while pods wait for them: somebody may
// import the one and repair the other, and a back-off is no reason to wait longer. It belongs
// to the goroutine of RunRetries.
type retrier struct {
	runtime *runtime.Client
	pods    *cache.Cache
	// seen are the images that were looked for last, and whether they were there.
	seen map[string]bool
}

// RunRetries calls retry with the pods for which something came that they wait for and nobody tells
// of, until ctx ends.
func (r *Runtime) RunRetries(ctx context.Context, retry func(context.Context, []types.UID)) error {
	w := &retrier{runtime: r.Client, pods: r.Pods}
	ticker := time.NewTicker(retryPeriod)
	defer ticker.Stop()
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-ticker.C:
		}
		if came := w.look(ctx); len(came) > 0 {
			retry(ctx, came)
		}
	}
}

// look returns the pods for which something came.
func (w *retrier) look(ctx context.Context) (came []types.UID) {
	seen := map[string]bool{}
	networkReady := sync.OnceValue(func() bool {
		status, err := w.runtime.Status(ctx)
		return err == nil && status.NetworkReady
	})
	for _, r := range w.pods.Started() {
		if f := r.Record.Sandbox.Failure; f != nil && f.Class == pod.ClassNetwork && networkReady() {
			came = append(came, r.Pod.UID)
		}
		if !lacksImage(r) {
			continue
		}
		for image, need := range pod.NeededImages(r.Pod) {
			here, asked := seen[image]
			if !asked {
				ref, err := w.runtime.ImageRef(ctx, image)
				if err != nil {
					continue
				}
				here = ref != ""
				seen[image] = here
			}
			// One that is always to be pulled does not help by being here, unless it was not before.
			before, known := w.seen[image]
			if here && !before && (known || !need.Always) {
				came = append(came, r.Pod.UID)
			}
		}
	}
	w.seen = seen
	return slices.Compact(came)
}

// lacksImage reports whether a container of a pod waits for an image that could not be had.
func lacksImage(r *podsync.Report) bool {
	for _, cr := range r.Record.Containers {
		if plan.IsPull(cr.Failure) {
			return true
		}
	}
	return false
}
