package cluster

import (
	"context"
	"encoding/json"
	"fmt"
	"math"
	"sync"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/apimachinery/pkg/util/wait"
	"k8s.io/klog/v2"

	"nodelet.dev/nodelet/internal/pod"
)

// EventLog is the node's event log.
type EventLog interface {
	// Since returns the events that changed after a revision, the revision of the newest change, and a channel that
	// is closed at the next one.
	Since(revision uint64) (changed []corev1.Event, newest uint64, next <-chan struct{})
}

// sendEvents sends pod and node events in order until ctx is done. They queue up while the API server is unreachable. An
// event over its object's limit is skipped; if it repeats, a later write has the whole count.
func (r *Reporter) sendEvents(ctx context.Context, log EventLog, from uint64, sent func(revision uint64)) {
	limit := newEventLimit()
	for {
		changed, newest, next := log.Since(from)
		for i := range changed {
			e := &changed[i]
			if !r.toClusterEvent(e) || !limit.allow(e) {
				continue
			}
			if !r.sendEvent(ctx, e) {
				return
			}
		}
		if from != newest {
			sent(newest)
		}
		from = newest
		select {
		case <-ctx.Done():
			return
		case <-next:
		}
	}
}

// sendEvent retries until the API server accepts or rejects an event. It returns false if ctx is done first.
func (r *Reporter) sendEvent(ctx context.Context, e *corev1.Event) bool {
	retry := wait.Backoff{Duration: initialRetryDelay, Cap: maxRetryDelay, Factor: 2, Steps: math.MaxInt}
	var logged sync.Once
	_ = retry.DelayFunc().Until(ctx, true, true, func(ctx context.Context) (bool, error) { // fails only with ctx
		err := r.putEvent(ctx, e)
		if err != nil && !isPermanent(err) {
			logged.Do(func() { klog.ErrorS(err, "Cannot send events to the API server; trying again") })
			return false, nil
		}
		if err != nil { // for example, the namespace was deleted
			klog.V(3).InfoS("The API server rejected an event", "event", e.Name, "reason", e.Reason, "err", err)
		}
		return true, nil
	})
	return ctx.Err() == nil
}

// isPermanent reports whether an API error is permanent.
func isPermanent(err error) bool {
	switch apierrors.ReasonForError(err) {
	case metav1.StatusReasonUnknown, metav1.StatusReasonServerTimeout, metav1.StatusReasonTooManyRequests,
		metav1.StatusReasonInternalError, metav1.StatusReasonServiceUnavailable, metav1.StatusReasonTimeout:
		return false
	case metav1.StatusReasonUnauthorized: // the credentials may be renewed, and a starting API server rejects valid ones
		return false
	default:
		return true
	}
}

// toClusterEvent rewrites an event's object reference for the cluster. It returns false if the cluster has no such object.
func (r *Reporter) toClusterEvent(e *corev1.Event) bool {
	ref := &e.InvolvedObject
	switch ref.Kind {
	case "Node":
		e.Namespace, ref.UID = corev1.NamespaceDefault, types.UID(ref.Name) // as kubectl describe expects
	case "Pod":
		if r.isStatic(ref.UID) { // kubectl selects by the mirror pod's name and the static pod's UID
			ref.Name = pod.MirrorName(ref.Name, r.source.node)
		}
	default:
		return false
	}
	e.ResourceVersion = ""
	return true
}

// isStatic reports whether a UID is that of a static pod.
func (r *Reporter) isStatic(uid types.UID) bool {
	r.mu.Lock()
	t, known := r.pods[uid]
	r.mu.Unlock()
	return known && !pod.FromCluster(t.pod) || r.source.Mirror(uid) != nil
}

// putEvent creates an event, or patches the count of a repeated one.
func (r *Reporter) putEvent(ctx context.Context, e *corev1.Event) error {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	if e.Count > 1 {
		body, err := json.Marshal(map[string]any{"count": e.Count, "lastTimestamp": e.LastTimestamp, "message": e.Message})
		if err != nil {
			return fmt.Errorf("cannot encode event %s: %w", e.Name, err)
		}
		err = r.client.Core.Patch(types.MergePatchType).Namespace(e.Namespace).Resource("events").Name(e.Name).Body(body).Do(ctx).Error()
		if !apierrors.IsNotFound(err) {
			return err
		}
	}
	err := r.client.Core.Post().Namespace(e.Namespace).Resource("events").Body(e).Do(ctx).Error()
	if apierrors.IsAlreadyExists(err) { // the previous response was lost
		return nil
	}
	return err
}
