package cluster

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/client-go/util/workqueue"
	"k8s.io/klog/v2"

	"nodelet.dev/nodelet/internal/apis/kubeclient"
	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/podsync"
)

const (
	// statusWorkers is the number of concurrent status updates.
	statusWorkers = 8
	// callTimeout limits one API request.
	callTimeout = 10 * time.Second
	// resyncPeriod is the period of the check for changes that other clients made to pods.
	resyncPeriod = 10 * time.Second
)

// Reporter is the equivalent of the kubelet's status manager. It writes each pod's latest status, deletes terminated
// pods from the API server, and maintains the mirror pods of static pods. Failures are retried. It is safe for
// concurrent use.
type Reporter struct {
	client *kubeclient.Client // set by Run
	source *Source
	queue  workqueue.TypedRateLimitingInterface[types.UID]
	node   atomic.Pointer[corev1.Node] // nil until it is registered

	staticPodsKnown func() bool

	mu   sync.Mutex // guards pods
	pods map[types.UID]podState
}

// podState is the state of one pod. The objects that it points to are immutable.
type podState struct {
	pod       *corev1.Pod
	status    *corev1.PodStatus // nil while there is none
	waiting   bool              // the pod has not started, and status has only a phase, reason and message
	cleanedUp bool              // the pod has terminated and been cleaned up
	sent      *corev1.PodStatus // the last status written
	sentTo    types.UID         // the API pod to which it was written
	// version is that pod's resourceVersion after the write.
	version string
}

// NewReporter returns a Reporter. complete reports whether all static pods are known.
func NewReporter(s *Source, complete func() bool) *Reporter {
	limiter := workqueue.NewTypedItemExponentialFailureRateLimiter[types.UID](initialRetryDelay, maxRetryDelay)
	return &Reporter{source: s, staticPodsKnown: complete, queue: workqueue.NewTypedRateLimitingQueue(limiter), pods: map[types.UID]podState{}}
}

// Put queues a pod's latest status.
func (r *Reporter) Put(report *podsync.Report) {
	if report.Status != nil {
		r.enqueue(report.Pod, func(t *podState) { t.status, t.waiting = report.Status, false })
	}
}

// ReportPending queues a Pending status with the reason why a cluster pod has not started.
func (r *Reporter) ReportPending(p *corev1.Pod, why pod.Wait) {
	status := &corev1.PodStatus{Phase: corev1.PodPending, Reason: why.Reason, Message: why.Message}
	r.enqueue(p, func(t *podState) { t.status, t.waiting = status, true })
}

// SetNode sets the Node that owns the mirror pods. They are recreated if its UID has changed.
func (r *Reporter) SetNode(n *corev1.Node) {
	if before := r.node.Swap(n); before != nil && before.UID == n.UID {
		return
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	for uid, t := range r.pods {
		if !pod.FromCluster(t.pod) {
			r.queue.Add(uid)
		}
	}
}

// Node returns the argument of the last SetNode, or nil.
func (r *Reporter) Node() *corev1.Node { return r.node.Load() }

// Forget queues the deletion of a removed static pod's mirror pod.
func (r *Reporter) Forget(uid types.UID) {
	r.mu.Lock()
	t, known := r.pods[uid]
	r.mu.Unlock()
	if known && !pod.FromCluster(t.pod) {
		r.ReportDeleted(t.pod)
	}
}

// ReportDeleted queues the final deletion of a pod that has been cleaned up.
func (r *Reporter) ReportDeleted(p *corev1.Pod) {
	r.enqueue(p, func(t *podState) {
		t.cleanedUp = true
		if t.waiting { // a Job's finalizer may keep the pod until it has a terminal phase
			t.status = &corev1.PodStatus{Phase: corev1.PodFailed, Reason: t.status.Reason, Message: t.status.Message}
		}
	})
}

func (r *Reporter) enqueue(p *corev1.Pod, f func(*podState)) {
	r.mu.Lock()
	t := r.pods[p.UID]
	t.pod = p
	f(&t)
	r.pods[p.UID] = t
	r.mu.Unlock()
	r.queue.Add(p.UID)
}

// Run writes pod statuses, and the events after revision from, until ctx is done. It calls sent with the revision of
// the last event written.
func (r *Reporter) Run(ctx context.Context, client *kubeclient.Client, log EventLog, from uint64, sent func(revision uint64)) error {
	r.client = client
	var wg sync.WaitGroup
	defer wg.Wait()
	wg.Go(func() { r.sendEvents(ctx, log, from, sent) })
	for range statusWorkers {
		wg.Go(func() { r.work(ctx) })
	}
	tick := time.NewTicker(resyncPeriod)
	defer tick.Stop()
	for {
		select {
		case <-ctx.Done():
			r.queue.ShutDown()
			return nil
		case <-tick.C:
			r.checkMirrors(ctx)
			r.checkStatus()
		}
	}
}

// checkStatus requeues the pods that another client modified. For example, the node controller marks all pods of an
// unreachable node as not ready.
func (r *Reporter) checkStatus() {
	r.mu.Lock()
	defer r.mu.Unlock()
	for uid, t := range r.pods {
		if existing := r.source.Pod(t.sentTo); t.sent != nil && existing != nil && existing.ResourceVersion != t.version {
			t.sent = nil
			r.pods[uid] = t
			r.queue.Add(uid)
		} else if pod.FromCluster(t.pod) && !r.source.AwaitingSync() && r.source.Pod(uid) == nil {
			delete(r.pods, uid) // force-deleted; without a worker, no report follows that would drop it
		}
	}
}

// checkMirrors recreates deleted mirror pods and removes orphaned ones.
func (r *Reporter) checkMirrors(ctx context.Context) {
	if r.source.AwaitingSync() {
		return
	}
	var mirrors []*corev1.Pod
	if r.staticPodsKnown() { // first, so that the mirror of a pod added meanwhile is not taken for an orphan
		mirrors = r.source.mirrors()
	}
	r.mu.Lock()
	local := map[string]bool{}
	for uid, t := range r.pods {
		if !pod.FromCluster(t.pod) {
			local[string(uid)] = true
			if r.source.Mirror(uid) == nil {
				r.queue.Add(uid)
			}
		}
	}
	r.mu.Unlock()
	for _, m := range mirrors {
		if !local[m.Annotations[corev1.MirrorPodAnnotationKey]] {
			if err := r.remove(ctx, m); err != nil && !apierrors.IsNotFound(err) {
				klog.V(2).ErrorS(err, "Cannot delete an orphaned mirror pod; retrying")
			}
		}
	}
}

func (r *Reporter) work(ctx context.Context) {
	for {
		uid, shutdown := r.queue.Get()
		if shutdown {
			return
		}
		err := r.syncPod(ctx, uid)
		switch {
		case err == nil:
			r.queue.Forget(uid)
		case ctx.Err() == nil:
			if r.queue.NumRequeues(uid) == failureThreshold-1 {
				klog.ErrorS(err, "Cannot sync a pod to the API server; retrying")
			}
			r.queue.AddRateLimited(uid)
		}
		r.queue.Done(uid)
	}
}

// syncPod syncs one pod to the API server.
func (r *Reporter) syncPod(ctx context.Context, uid types.UID) error {
	r.mu.Lock()
	t, known := r.pods[uid]
	r.mu.Unlock()
	if !known {
		return nil
	}
	if pod.FromCluster(t.pod) && !r.source.AwaitingSync() && r.source.Pod(uid) == nil {
		r.drop(uid) // already deleted, so the Node authorizer would forbid any request
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	apiPod, err := r.apiPodOf(ctx, t)
	if err == nil && apiPod != nil {
		err = r.updateStatus(ctx, t, apiPod)
	}
	if err == nil && apiPod != nil && t.cleanedUp {
		err = r.remove(ctx, apiPod)
	}
	if err == nil && t.cleanedUp {
		r.drop(uid)
	}
	return err
}

func (r *Reporter) drop(uid types.UID) {
	r.mu.Lock()
	defer r.mu.Unlock()
	delete(r.pods, uid)
}

// apiPodOf returns the API object of a pod: itself or its mirror pod. It is nil for a removed static pod without a
// mirror.
func (r *Reporter) apiPodOf(ctx context.Context, t podState) (*corev1.Pod, error) {
	switch {
	case pod.FromCluster(t.pod):
		return t.pod, nil
	case t.cleanedUp:
		return r.source.Mirror(t.pod.UID), nil
	default:
		return r.ensureMirror(ctx, t.pod)
	}
}

// remove deletes a pod without a grace period.
func (r *Reporter) remove(ctx context.Context, p *corev1.Pod) error {
	zero := int64(0)
	err := r.client.Core.Delete().Namespace(p.Namespace).Resource("pods").Name(p.Name).
		Body(&metav1.DeleteOptions{GracePeriodSeconds: &zero, Preconditions: &metav1.Preconditions{UID: &p.UID}}).Do(ctx).Error()
	if err != nil {
		return fmt.Errorf("cannot remove pod %s from the API server: %w", pod.KeyOf(p), err)
	}
	return nil
}
