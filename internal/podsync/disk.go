package podsync

import (
	"fmt"
	"reflect"
	"slices"
	"time"

	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/podsync/plan"
)

// saveRetry is when a write that failed is tried again.
const saveRetry = 5 * time.Second

// disk is what is known to be on it.
type disk struct {
	record  pod.Record  // the newest that is
	pod     *corev1.Pod // the newest desired one that is, nil while none is known to be
	syncing int         // how often it is being waited for
	failure error       // why it did not take the record
	retryAt pod.Timestamp
	// holdsReport says that the newest status waits for it.
	holdsReport bool
}

// save stores the record, and has the disk take it at once if nobody can tell again what is
// new in it. After a failure it waits before it tries again.
func (s *Syncer) save(now pod.Timestamp) {
	d := &s.disk
	urgent := s.storeFirst() || probedElse(d.record, s.record)
	if !urgent {
		d.failure = nil
	}
	wait := urgent && d.syncing == 0 && (d.failure == nil || d.retryAt.Until(now) == 0)
	if wait {
		d.syncing++
	}
	s.do(Save{Wait: wait})
}

func (s *Syncer) saved(now pod.Timestamp, r SaveResult) {
	d := &s.disk
	d.syncing--
	if r.Err == nil {
		d.record, d.pod, d.failure = r.Record, r.Pod, nil
		return
	}
	if d.failure == nil {
		s.warn(fmt.Sprintf("Cannot store the record of the pod: %v; nothing new is started for it until that works", r.Err))
	}
	d.failure, d.retryAt = r.Err, now.Add(saveRetry)
}

// commits reports whether a wave does what cannot be looked up afterwards. What
// is only made can: a sandbox or a container that has yet to be started is found
// by its number, so making it does not wait for the disk.
func commits(wave []plan.Action) bool {
	return slices.ContainsFunc(wave, func(a plan.Action) bool {
		return a.Op != plan.OpSetUpVolumes && a.Op != plan.OpRefreshVolumes && a.Op != plan.OpCreateSandbox && a.Op != plan.OpCreateContainer
	})
}

// storeFirst reports whether something must be on disk before the next wave: a decision, or the pod itself.
func (s *Syncer) storeFirst() bool {
	return s.disk.pod != s.pod && pod.OnlyStored(s.pod) || critical(s.disk.record, s.record)
}

// critical reports whether what changed must be on disk before the next wave:
// a decision that the runtime cannot tell again. The rest gets there with it or later.
func critical(before, after pod.Record) bool {
	if before.Phase != after.Phase || !reflect.DeepEqual(before.Stop, after.Stop) || !reflect.DeepEqual(before.Suspension, after.Suspension) ||
		intends(before.Sandbox.Applied, after.Sandbox.Applied) ||
		!reflect.DeepEqual(before.Outcome, after.Outcome) || !reflect.DeepEqual(before.RestartAll, after.RestartAll) || restarts(before, after) {
		return true
	}
	for name, a := range after.Containers {
		b := before.Containers[name]
		if hookDecided(b.PostStart, a.PostStart) || hookDecided(b.PreStop, a.PreStop) {
			return true
		}
		if a.Replacing != b.Replacing || a.Retry != b.Retry || a.Backoff != b.Backoff || !reflect.DeepEqual(a.Exit, b.Exit) ||
			intends(b.Applied, a.Applied) {
			return true
		}
	}
	return false
}

// intends reports whether sizes are about to change that the runtime cannot tell
// again: containerd 1.6 says nothing of them.
func intends(before, after *pod.AppliedResources) bool {
	return after != nil && after.Intent != nil && !reflect.DeepEqual(before, after)
}

// restarts reports whether a request to restart containers came further. That
// there was none yet is found out again.
func restarts(before, after pod.Record) bool {
	return after.Restart != nil && after.Restart.Token != "" && !reflect.DeepEqual(before.Restart, after.Restart)
}

// hookDecided reports whether a hook came to a stage that must not be forgotten.
// That it is done may be: the next agent takes it for cut off, and goes on.
func hookDecided(before, after pod.HookRun) bool {
	changed := before.ContainerID != after.ContainerID || before.Stage != after.Stage
	return changed && after.Stage != pod.HookDone && after.Stage != pod.HookNone
}
