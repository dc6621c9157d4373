package plan

import (
	"cmp"
	"errors"
	"slices"
	"strings"
	"time"

	"nodelet.dev/nodelet/internal/host/backoff"
	"nodelet.dev/nodelet/internal/pod"
)

// Retry delays for operations other than pulls. The first retry is quick because most runtime failures are transient.
const (
	retryInitial = time.Second
	retryMax     = 10 * time.Second
	// A resource held by another pod is polled often: the check needs no runtime call, and no event signals its
	// release.
	conflictRetryMax = 2 * time.Second
)

// maxNameConflicts is how often a reserved name is tried before its attempt number is skipped. The request that
// reserved it may still complete.
const maxNameConflicts = 8

// ApplyResults returns the record updated with the results of finished actions.
func ApplyResults(rec pod.Record, results []Result, limits Limits, now pod.Timestamp) pod.Record {
	rec = rec.Clone()
	for _, r := range results {
		if r.Action.Op == OpStopContainer && errors.Is(r.Err, ErrNotDelivered) {
			rec = PostponeGracePeriod(rec, r.Action.Container)
		}
		if r.Connections != nil {
			applyConnections(&rec, r)
		}
		applyResult(&rec, r, limits, now)
	}
	return rec
}

func applyResult(rec *pod.Record, r Result, limits Limits, now pod.Timestamp) {
	hook := r.Action.Op == OpPostStart || r.Action.Op == OpPreStop
	if pod.ClassOf(r.Err) == pod.ClassCancelled && !hook {
		return // cancelled on purpose; the next inspection shows the effect
	}
	switch r.Action.Op {
	case OpSetUpVolumes, OpRefreshVolumes, OpTearDownVolumes:
		applyVolumes(rec, r, now)
	case OpCreateSandbox:
		applySandbox(rec, r, now)
	case OpKillShim:
		applyShimKill(rec, r, limits, now)
	case OpStopSandbox, OpRemoveSandbox:
		rec.Sandbox.StopFailure = nextSandboxStopFailure(rec.Sandbox.StopFailure, r, now)
		if r.Err == nil && r.Action.Op == OpStopSandbox && !slices.Contains(rec.Sandbox.Stopped, r.Action.ID) {
			rec.Sandbox.Stopped = append(slices.Clone(rec.Sandbox.Stopped), r.Action.ID)
		}
	case OpResizeSandbox:
		applySandboxResize(rec, r, now)
	case OpResizeContainer:
		rec.SetContainer(r.Action.Container, applyResize(rec.Container(r.Action.Container), r, now))
	case OpCheckData:
		rec.SetContainer(r.Action.Container, applyCheck(rec.Container(r.Action.Container), r))
	case OpPostStart, OpPreStop:
		rec.SetContainer(r.Action.Container, applyHook(rec.Container(r.Action.Container), r, now))
	case OpPullImage, OpCreateContainer, OpStartContainer, OpStopContainer, OpKillContainer, OpRemoveContainer:
		rec.SetContainer(r.Action.Container, applyContainer(rec.Container(r.Action.Container), r, limits, now))
	}
}

// applyShimKill records that a shim was killed. This counts as a failed stop until an inspection shows the exit.
func applyShimKill(rec *pod.Record, r Result, limits Limits, now pod.Timestamp) {
	if r.Err == nil {
		r.Err = pod.Errorf(pod.ClassDeadline, "", "the shim was killed, but the runtime has not reported the exit yet")
	}
	if name := r.Action.Container; name != "" {
		rec.SetContainer(name, applyContainer(rec.Container(name), r, limits, now))
		return
	}
	rec.Sandbox.StopFailure = nextSandboxStopFailure(rec.Sandbox.StopFailure, r, now)
}

// nextSandboxStopFailure is nextFailure for stopping a sandbox, with one count for all operations and all sandboxes of
// the pod. The key is shimKey after the shim was killed, so that a regular stop is tried next.
func nextSandboxStopFailure(old *pod.Failure, r Result, now pod.Timestamp) *pod.Failure {
	key := ""
	if old != nil {
		key = old.Key
	}
	f := nextFailure(old, r, "KillPodSandboxError", key, now)
	if f == nil {
		return nil
	}
	f.Key = ""
	if r.Action.Op == OpKillShim {
		f.Key = shimKey
	}
	return f
}

func applySandbox(rec *pod.Record, r Result, now pod.Timestamp) {
	rec.Sandbox.Failure = nextFailure(rec.Sandbox.Failure, r, "CreatePodSandboxError", "", now)
	if shouldSkipAttempt(rec.Sandbox.Failure) {
		rec.Sandbox.Attempts++
	}
	if r.Action.Attempt > 0 {
		*rec = RefreshVolumes(*rec) // the downward API shows the sandbox's name, which may differ from that of the last one
	}
}

func applyContainer(cr pod.ContainerRecord, r Result, limits Limits, now pod.Timestamp) pod.ContainerRecord {
	switch r.Action.Op {
	case OpPullImage:
		return applyPull(cr, r, limits, now)
	case OpCreateContainer:
		if r.Action.PreviousImage != "" {
			// The previous image has its own failure state, because cr.Failure must keep the pull failure of the
			// desired one.
			cr.FormerFailure = nextFailure(cr.FormerFailure, r, "CreateContainerError", createKey, now)
			if shouldSkipAttempt(cr.FormerFailure) {
				cr.Attempts++
			}
			return cr
		}
		cr.Failure = nextFailure(cr.Failure, r, "CreateContainerError", createKey, now)
		if shouldSkipAttempt(cr.Failure) {
			cr.Attempts++
		}
		if pod.ClassOf(r.Err) == pod.ClassNotFound {
			cr.Pulled = pod.Pulled{} // the image was removed after the pull
		}
	case OpStartContainer:
		return applyStart(cr, r, now)
	case OpStopContainer, OpKillContainer, OpKillShim, OpRemoveContainer:
		if r.Action.Op == OpKillContainer && r.Err == nil {
			// The kill counts as failed until an inspection shows the exit.
			r.Err = pod.Errorf(pod.ClassDeadline, "", "container %s was killed and has not exited yet", r.Action.Container)
		}
		cr.StopFailure = nextStopFailure(cr.StopFailure, r, now)
	default:
	}
	return cr
}

// nextStopFailure is nextFailure for stopping a container. The time until a kill counts from the first failure that is no outage.
func nextStopFailure(old *pod.Failure, r Result, now pod.Timestamp) *pod.Failure {
	f := nextFailure(old, r, "KillContainerError", stopKey(r.Action.Op, old), now)
	onlyOutages := old != nil && old.Key == "" && old.Class == pod.ClassUnavailable && old.Count == 1
	if f != nil && onlyOutages {
		f.Since = now
	}
	return f
}

func applyStart(cr pod.ContainerRecord, r Result, now pod.Timestamp) pod.ContainerRecord {
	if r.Action.ListsVolumes && r.Err == nil { // a start may fail because an earlier start has taken effect before the listing
		cr.Baseline.Listing.Hashes = r.Hashes
	}
	switch {
	case r.NeedsEntrypointFallback():
		cr.UseImageEntrypoint = true // the instance now counts as interrupted, and is created again
		return cr
	case IsPullFailure(cr.Failure):
		cr.FormerFailure = nextFailure(cr.FormerFailure, r, "RunContainerError", "start", now)
	default:
		cr.Failure = nextFailure(cr.Failure, r, "RunContainerError", "start", now)
	}
	if startRefused(r.Err) {
		cr.StartFailed = r.Action.ID
	} else if cr.StartFailed == r.Action.ID {
		cr.StartFailed = "" // a later start of this instance was not rejected
	}
	return cr
}

// startRefused reports whether the runtime definitely refused a start. A conflict only means that the call of a
// previous agent is still in flight.
func startRefused(err error) bool {
	return !slices.Contains([]pod.Class{pod.ClassNone, pod.ClassUnavailable, pod.ClassDeadline, pod.ClassConflict}, pod.ClassOf(err))
}

func applyPull(cr pod.ContainerRecord, r Result, limits Limits, now pod.Timestamp) pod.ContainerRecord {
	key := pullKey(r.Action.Image)
	if r.Action.Early {
		key = earlyPullKey(r.Action.Image)
	}
	if r.Err == nil {
		cr.Pulled = pod.Pulled{Image: r.Action.Image, PinnedID: r.Action.PinnedID, Ref: r.Image, Attempt: r.Action.Attempt, Early: r.Action.Early}
		if IsPullFailure(cr.Failure) {
			cr.Failure = nil
		}
		return cr
	}
	cr.Failure = nextFailure(cr.Failure, r, "ErrImagePull", key, now)
	cr.Failure.Cause.Awaited = cmp.Or(cr.Failure.Cause.Awaited, pod.Awaited{Kind: pod.AwaitedImage, Name: r.Action.Image})
	cr.Failure.Until = now.Add(backoff.Delay(cr.Failure.Count, limits.PullInitial, limits.PullMax))
	return cr
}

// RetryNow returns the record with a volume refresh requested, and with the back-off of failed mounts, pulls, creations
// and starts expired. Call it when the inputs of those operations have changed.
func RetryNow(rec pod.Record, now pod.Timestamp) pod.Record {
	rec = RefreshVolumes(rec.Clone())
	expire := func(f *pod.Failure) *pod.Failure {
		if f == nil || f.Until.Before(now) {
			return f
		}
		out := *f
		out.Until = now
		return &out
	}
	rec.VolumesFailure, rec.RefreshFailure = expire(rec.VolumesFailure), expire(rec.RefreshFailure)
	rec.Sandbox.Failure = expire(rec.Sandbox.Failure)
	for name, cr := range rec.Containers {
		cr.Failure, cr.FormerFailure = expire(cr.Failure), expire(cr.FormerFailure)
		rec.SetContainer(name, cr)
	}
	return rec
}

// nextFailure returns the failure state after a result, or nil on success. Consecutive failures with the same key
// increase the count and the back-off.
func nextFailure(old *pod.Failure, r Result, reason, key string, now pod.Timestamp) *pod.Failure {
	if r.Err == nil {
		return nil
	}
	f := pod.Failure{Since: now, Key: key}
	if old != nil && old.Key == key {
		f = *old
	}
	f.Class = pod.ClassOf(r.Err)
	// An unavailable runtime is not a fault of the pod, so it neither increases the back-off nor escalates a stop.
	if f.Class != pod.ClassUnavailable || f.Count == 0 || r.Action.Op == OpPullImage {
		f.Count++
	}
	f.Reason = pod.ReasonOf(r.Err, reason)
	f.Message, f.Cause = r.Err.Error(), pod.CauseOf(r.Err)
	maxDelay := retryMax
	if f.Class == pod.ClassConflict {
		maxDelay = conflictRetryMax
	}
	f.Until = now.Add(backoff.Delay(f.Count, retryInitial, maxDelay))
	return &f
}

// shouldSkipAttempt reports whether to give up on a reserved name and use the next attempt number.
func shouldSkipAttempt(f *pod.Failure) bool {
	return f != nil && f.Class == pod.ClassExists && f.Count%maxNameConflicts == 0
}

// Keys of a container's failures.
const (
	createKey  = "create"
	pullPrefix = "pull "
)

func pullKey(image string) string { return pullPrefix + image }

// earlyPullKey differs from pullKey, so that an early failure neither delays the pull for the start, nor counts against the release.
func earlyPullKey(image string) string { return pullKey(image) + " early" }

// IsPullFailure reports whether f is an image pull failure. f may be nil.
func IsPullFailure(f *pod.Failure) bool { return f != nil && isPullKey(f.Key) }

// IsPullFailureOf is IsPullFailure for one image.
func IsPullFailureOf(f *pod.Failure, image string) bool { return f != nil && f.Key == pullKey(image) }

// IsCreateFailure reports whether f is a failure to create a container. f may be nil.
func IsCreateFailure(f *pod.Failure) bool { return f != nil && f.Key == createKey }

func isPullKey(key string) bool { return strings.HasPrefix(key, pullPrefix) }
