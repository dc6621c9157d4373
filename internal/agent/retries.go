package agent

import (
	"context"
	"slices"
	"sync"
	"time"

	"k8s.io/apimachinery/pkg/types"

	"nodelet.dev/nodelet/internal/host"
	"nodelet.dev/nodelet/internal/images"
	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/pod/prereq"
	"nodelet.dev/nodelet/internal/podsync"
	"nodelet.dev/nodelet/internal/podsync/cache"
	"nodelet.dev/nodelet/internal/podsync/plan"
	"nodelet.dev/nodelet/runtime"
)

// retryPeriod is the polling interval for conditions that have no notification.
const retryPeriod = 2 * time.Second

// retrier ends a pod's back-off early when its image is imported or the pod network is repaired.
type retrier struct {
	runtime *runtime.Client
	images  *images.Manager
	pods    *cache.Cache
	// imagePresent records which images were present at the last poll.
	imagePresent map[string]bool
}

// run calls retry with the unblocked pods until ctx is done.
func (r *retrier) run(ctx context.Context, retry func(context.Context, []types.UID)) error {
	for host.Sleep(ctx, retryPeriod) {
		podChanged, pullChanged := r.pods.Changed.Next(), r.images.PrepullsChanged.Next()
		unblocked, waiting := r.poll(ctx)
		if len(unblocked) > 0 {
			retry(ctx, unblocked)
		}
		if !waiting {
			select {
			case <-ctx.Done():
			case <-podChanged:
			case <-pullChanged:
			}
		}
	}
	return nil
}

// poll returns the pods whose image or network has become available, and whether anything waits for either.
func (r *retrier) poll(ctx context.Context) (unblocked []types.UID, waiting bool) {
	seen := map[string]bool{}
	networkReady := sync.OnceValue(func() bool {
		waiting = true
		status, err := r.runtime.Status(ctx)
		return err == nil && status.NetworkReady
	})
	appeared := func(image string, pullOptions prereq.PrePullOptions) bool {
		waiting = true
		if _, checked := seen[image]; !checked {
			ref, err := r.runtime.ImageRef(ctx, image)
			if err != nil {
				return false
			}
			seen[image] = ref != ""
		}
		// With the policy Always, only an image that has just appeared justifies a retry.
		before, known := r.imagePresent[image]
		return seen[image] && !before && (known || !pullOptions.PullAlways)
	}
	r.images.RetryPrePulls(appeared)
	for _, report := range r.pods.Started() {
		if f := report.Record.Sandbox.Failure; f != nil && f.Class == pod.ClassNetwork && networkReady() {
			unblocked = append(unblocked, report.Pod.UID)
		}
		if !lacksImage(report) {
			continue
		}
		for image, pullOptions := range prereq.NeededImages(report.Pod) {
			if appeared(image, pullOptions) {
				unblocked = append(unblocked, report.Pod.UID)
			}
		}
	}
	r.imagePresent = seen
	return slices.Compact(unblocked), waiting
}

// lacksImage reports whether a container waits after a failed pull.
func lacksImage(r *podsync.Report) bool {
	for _, cr := range r.Record.Containers {
		if plan.IsPullFailure(cr.Failure) {
			return true
		}
	}
	return false
}
