package plan

import (
	"slices"
	"strings"
	"time"

	"nodelet.dev/nodelet/internal/pod"
)

// Delays after failed operations of this machine. The first retry comes fast, since most
// failures of a runtime are passing ones, and somebody waits for the pod.
const (
	retryInitial = time.Second
	retryMax     = 10 * time.Second
	// What another pod holds is asked for often: it costs no call, and nobody
	// tells when it is free.
	conflictMax = 2 * time.Second
)

// triesBeforeNewAttempt is how often a reserved name is tried again before its
// number is given up: the request that holds it may still land.
const triesBeforeNewAttempt = 8

// ApplyResults returns the record with the results of finished actions folded in.
func ApplyResults(rec pod.Record, results []Result, limits Limits, now pod.Timestamp) pod.Record {
	rec = rec.Clone()
	for _, r := range results {
		applyResult(&rec, r, limits, now)
	}
	return rec
}

func applyResult(rec *pod.Record, r Result, limits Limits, now pod.Timestamp) {
	hook := r.Action.Op == OpPostStart || r.Action.Op == OpPreStop
	if pod.ClassOf(r.Err) == pod.ClassCancelled && !hook {
		return // given up on purpose; the next observation tells what became of it
	}
	switch r.Action.Op {
	case OpSetUpVolumes, OpRefreshVolumes, OpTearDownVolumes:
		applyVolumes(rec, r, now)
	case OpCreateSandbox:
		applySandbox(rec, r, now)
	case OpKillShim:
		applyShim(rec, r, limits, now)
	case OpStopSandbox, OpRemoveSandbox:
		rec.Sandbox.StopFailure = stopFailed(rec.Sandbox.StopFailure, r, now)
		if r.Err == nil && r.Action.Op == OpStopSandbox && !slices.Contains(rec.Sandbox.Stopped, r.Action.ID) {
			rec.Sandbox.Stopped = append(slices.Clone(rec.Sandbox.Stopped), r.Action.ID)
		}
	case OpResizeSandbox:
		applySandboxResize(rec, r, now)
	case OpResizeContainer:
		rec.SetContainer(r.Action.Container, applyResize(rec.Container(r.Action.Container), r, now))
	case OpPostStart, OpPreStop:
		rec.SetContainer(r.Action.Container, applyHook(rec.Container(r.Action.Container), r, now))
	case OpPullImage, OpCreateContainer, OpStartContainer, OpStopContainer, OpKillContainer, OpRemoveContainer:
		rec.SetContainer(r.Action.Container, applyContainer(rec.Container(r.Action.Container), r, limits, now))
	}
}

// applyShim notes the end of a shim. It shows in the next observation; until then it counts
// as a try.
func applyShim(rec *pod.Record, r Result, limits Limits, now pod.Timestamp) {
	if r.Err == nil {
		r.Err = pod.Errorf(pod.ClassDeadline, "", "the runtime's shim was ended, and the runtime has not seen that yet")
	}
	if name := r.Action.Container; name != "" {
		rec.SetContainer(name, applyContainer(rec.Container(name), r, limits, now))
		return
	}
	rec.Sandbox.StopFailure = stopFailed(rec.Sandbox.StopFailure, r, now)
}

// stopFailed returns the failure to end a sandbox after one more result. Its key is shimKey when the
// end of the shim was tried last: then it is the turn of a stop. Tries of all kinds count, and those of
// all sandboxes of the pod.
func stopFailed(old *pod.Failure, r Result, now pod.Timestamp) *pod.Failure {
	key := ""
	if old != nil {
		key = old.Key
	}
	f := failed(old, r, "KillPodSandboxError", key, now)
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
	rec.Sandbox.Failure = failed(rec.Sandbox.Failure, r, "CreatePodSandboxError", "", now)
	if givesUpName(rec.Sandbox.Failure) {
		rec.Sandbox.Attempts++
	}
}

func applyContainer(cr pod.ContainerRecord, r Result, limits Limits, now pod.Timestamp) pod.ContainerRecord {
	switch r.Action.Op {
	case OpPullImage:
		return applyPull(cr, r, limits, now)
	case OpCreateContainer:
		if r.Action.PreviousImage != "" {
			// That the image of the spec cannot be pulled is still so.
			cr.FormerFailure = failed(cr.FormerFailure, r, "CreateContainerError", createKey, now)
			if givesUpName(cr.FormerFailure) {
				cr.Attempts++
			}
			return cr
		}
		cr.Failure = failed(cr.Failure, r, "CreateContainerError", createKey, now)
		if givesUpName(cr.Failure) {
			cr.Attempts++
		}
		if pod.ClassOf(r.Err) == pod.ClassNotFound {
			cr.Pulled = pod.Pulled{} // the image went away in between
		}
	case OpStartContainer:
		return applyStart(cr, r, now)
	case OpStopContainer, OpKillContainer, OpKillShim, OpRemoveContainer:
		if r.Action.Op == OpKillContainer && r.Err == nil {
			// The kill shows in the next observation; until then it counts as a try.
			r.Err = pod.Errorf(pod.ClassDeadline, "", "container %s was killed and has not ended yet", r.Action.Container)
		}
		cr.StopFailure = failed(cr.StopFailure, r, "KillContainerError", stopKey(r.Action.Op, cr.StopFailure), now)
	default:
	}
	return cr
}

func applyStart(cr pod.ContainerRecord, r Result, now pod.Timestamp) pod.ContainerRecord {
	switch {
	case r.FallsBack():
		cr.ImageCommand = true // the instance now counts as interrupted, and is created again
		return cr
	case IsPull(cr.Failure):
		cr.FormerFailure = failed(cr.FormerFailure, r, "RunContainerError", "start", now)
	default:
		cr.Failure = failed(cr.Failure, r, "RunContainerError", "start", now)
	}
	if startRefused(r.Err) {
		cr.StartFailed = r.Action.ID
	} else if cr.StartFailed == r.Action.ID {
		cr.StartFailed = "" // the instance outlived that refusal
	}
	return cr
}

// startRefused reports whether the runtime is known to have refused a start. A conflict is with the call of an earlier agent.
func startRefused(err error) bool {
	return !slices.Contains([]pod.Class{pod.ClassNone, pod.ClassUnavailable, pod.ClassDeadline, pod.ClassConflict}, pod.ClassOf(err))
}

func applyPull(cr pod.ContainerRecord, r Result, limits Limits, now pod.Timestamp) pod.ContainerRecord {
	key := pullKey(r.Action.Image)
	if r.Err == nil {
		cr.Pulled = pod.Pulled{Image: r.Action.Image, Ref: r.Image, Attempt: r.Action.Attempt}
		if IsPull(cr.Failure) {
			cr.Failure = nil
		}
		return cr
	}
	cr.Failure = failed(cr.Failure, r, "ErrImagePull", key, now)
	cr.Failure.Until = now.Add(retryAfter(cr.Failure.Count, limits.PullInitial, limits.PullMax))
	return cr
}

// RetryNow returns the record with every failure due to be tried again: a back-off is for
// repeating what failed, and what that depended on is another thing now. The volumes are to
// follow.
func RetryNow(rec pod.Record, now pod.Timestamp) pod.Record {
	rec = RefreshVolumes(rec.Clone())
	due := func(f *pod.Failure) *pod.Failure {
		if f == nil || f.Until.Before(now) {
			return f
		}
		out := *f
		out.Until = now
		return &out
	}
	rec.VolumesFailure, rec.RefreshFailure, rec.Sandbox.Failure = due(rec.VolumesFailure), due(rec.RefreshFailure), due(rec.Sandbox.Failure)
	for name, cr := range rec.Containers {
		cr.Failure, cr.FormerFailure = due(cr.Failure), due(cr.FormerFailure)
		rec.SetContainer(name, cr)
	}
	return rec
}

// failed returns the failure after one more result: nil after success, a first
// one, or the old one counted up when the same thing failed before.
func failed(old *pod.Failure, r Result, reason, key string, now pod.Timestamp) *pod.Failure {
	if r.Err == nil {
		return nil
	}
	f := pod.Failure{Since: now, Key: key}
	if old != nil && old.Key == key {
		f = *old
	}
	f.Class = pod.ClassOf(r.Err)
	// A runtime that is away says nothing about the pod: try again soon, and do
	// not let the absence add up to stronger means.
	if f.Class != pod.ClassUnavailable || f.Count == 0 || r.Action.Op == OpPullImage {
		f.Count++
	}
	f.Reason = pod.ReasonOf(r.Err, reason)
	f.Message = r.Err.Error()
	longest := retryMax
	if f.Class == pod.ClassConflict {
		longest = conflictMax
	}
	f.Until = now.Add(retryAfter(f.Count, retryInitial, longest))
	return &f
}

// givesUpName reports whether a reserved name has been tried often enough.
func givesUpName(f *pod.Failure) bool {
	return f != nil && f.Class == pod.ClassExists && f.Count%triesBeforeNewAttempt == 0
}

// Keys of a container's failures.
const (
	createKey  = "create"
	pullPrefix = "pull "
)

func pullKey(image string) string { return pullPrefix + image }

// IsPull reports whether a failure is that of a pull; nil is none.
func IsPull(f *pod.Failure) bool { return f != nil && isPullKey(f.Key) }

func isPullKey(key string) bool { return strings.HasPrefix(key, pullPrefix) }
