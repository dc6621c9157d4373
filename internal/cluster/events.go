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

// EventLog has the events of the node.
type EventLog interface {
	// Since returns the events that changed after a revision, the revision of the newest change, and a channel that
	// is closed at the next one.
	Since(revision uint64) (changed []corev1.Event, newest uint64, next <-chan struct{})
}

// sendEvents sends the events of pods and of the node until ctx ends. Those that happen while the API server is away are
// sent later, in their order.
func (r *Reporter) sendEvents(ctx context.Context, log EventLog, from uint64, sent func(revision uint64)) {
	for {
		changed, newest, next := log.Since(from)
		for i := range changed {
			if !r.sendEvent(ctx, &changed[i]) {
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

// sendEvent tries until the API server has taken or refused an event. It returns false when ctx ended first.
func (r *Reporter) sendEvent(ctx context.Context, e *corev1.Event) bool {
	if !r.involve(e) {
		return true
	}
	retry := wait.Backoff{Duration: retryFirst, Cap: retryLast, Factor: 2, Steps: math.MaxInt}
	var logged sync.Once
	_ = retry.DelayFunc().Until(ctx, true, true, func(ctx context.Context) (bool, error) { // fails only with ctx
		err := r.putEvent(ctx, e)
		if err != nil && !refused(err) {
			logged.Do(func() { klog.ErrorS(err, "Cannot send events to the API server; trying again") })
			return false, nil
		}
		if err != nil { // such as for a namespace that is gone
			klog.V(3).InfoS("The API server does not take an event", "event", e.Name, "reason", e.Reason, "err", err)
		}
		return true, nil
	})
	return ctx.Err() == nil
}

// refused reports whether the API server answered, and will say the same if it is asked again.
func refused(err error) bool {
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

// involve makes an event one of the cluster, and reports whether it is about something that the cluster knows.
func (r *Reporter) involve(e *corev1.Event) bool {
	about := &e.InvolvedObject
	switch about.Kind {
	case "Node":
		e.Namespace, about.UID = corev1.NamespaceDefault, types.UID(about.Name) // by which kubectl looks for them
	case "Pod":
		if r.local(about.UID) { // kubectl looks for the name of the mirror pod, and for the UID of the one that it shows
			about.Name = pod.MirrorName(about.Name, r.source.node)
		}
	default:
		return false
	}
	e.ResourceVersion = ""
	return true
}

// local reports whether a pod is one of the machine itself.
func (r *Reporter) local(uid types.UID) bool {
	r.mu.Lock()
	t, known := r.pods[uid]
	r.mu.Unlock()
	return known && !pod.FromCluster(t.pod) || r.source.Mirror(uid) != nil
}

// putEvent makes an event, or says that it happened again.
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
	if apierrors.IsAlreadyExists(err) { // the answer to the last try was lost
		return nil
	}
	return err
}
