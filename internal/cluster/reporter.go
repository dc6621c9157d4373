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
	// reporters is how many pods are reported at one time.
	reporters = 8
	// callTimeout is how long the API server may take for one request.
	callTimeout = 10 * time.Second
	// checkEvery is how often it is looked for what others did to the pods.
	checkEvery = 10 * time.Second
)

// Reporter tells the API server what became of the pods of this node: of each the newest status, and that nothing is
// left of one that was to be deleted. Pods of the machine itself are shown by mirror pods. While the API server is
// away all of that waits. Its methods are safe for concurrent use.
type Reporter struct {
	client *kubeclient.Client // of Run
	source *Source
	queue  workqueue.TypedRateLimitingInterface[types.UID]
	node   atomic.Pointer[corev1.Node] // nil until it is registered

	complete func() bool

	mu   sync.Mutex // guards pods, and not what they point to
	pods map[types.UID]reported
}

// reported is what there is to tell of a pod. It is replaced, and never changed.
type reported struct {
	pod     *corev1.Pod
	status  *corev1.PodStatus // nil while there is none
	waiting bool              // the pod has not started, and status has only a phase, reason and message
	gone    bool              // nothing is left of the pod
	sent    *corev1.PodStatus // the last one that the API server took
	sentTo  types.UID         // the pod that the API server has it for
	// version is the resource version of that pod then.
	version string
}

// NewReporter returns a Reporter. complete reports whether all pods of the machine are known.
func NewReporter(s *Source, complete func() bool) *Reporter {
	limiter := workqueue.NewTypedItemExponentialFailureRateLimiter[types.UID](retryFirst, retryLast)
	return &Reporter{source: s, complete: complete, queue: workqueue.NewTypedRateLimitingQueue(limiter), pods: map[types.UID]reported{}}
}

// Put takes the newest report of a pod. It does not block.
func (r *Reporter) Put(report *podsync.Report) {
	if report.Status != nil {
		r.change(report.Pod, func(t *reported) { t.status, t.waiting = report.Status, false })
	}
}

// Waiting takes why a pod of the cluster has not started. It does not block.
func (r *Reporter) Waiting(p *corev1.Pod, why pod.Wait) {
	status := &corev1.PodStatus{Phase: corev1.PodPending, Reason: why.Reason, Message: why.Message}
	r.change(p, func(t *reported) { t.status, t.waiting = status, true })
}

// SetNode takes the current Node, which owns the mirror pods. They are recreated if its UID has changed.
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

// Forget takes that the agent has no pod of that UID any more. It does not block.
func (r *Reporter) Forget(uid types.UID) {
	r.mu.Lock()
	t, known := r.pods[uid]
	r.mu.Unlock()
	if known && !pod.FromCluster(t.pod) {
		r.Deleted(t.pod)
	}
}

// Deleted takes that nothing is left of a pod that is to be deleted. It does not block.
func (r *Reporter) Deleted(p *corev1.Pod) {
	r.change(p, func(t *reported) {
		t.gone = true
		if t.waiting { // a Job's finalizer may keep the pod until it has a terminal phase
			t.status = &corev1.PodStatus{Phase: corev1.PodFailed, Reason: t.status.Reason, Message: t.status.Message}
		}
	})
}

func (r *Reporter) change(p *corev1.Pod, f func(*reported)) {
	r.mu.Lock()
	t := r.pods[p.UID]
	t.pod = p
	f(&t)
	r.pods[p.UID] = t
	r.mu.Unlock()
	r.queue.Add(p.UID)
}

// Run tells the API server of pods, and of the events of a log that are newer than a revision, until ctx ends. sent
// is told of the newest revision that the API server has.
func (r *Reporter) Run(ctx context.Context, client *kubeclient.Client, log EventLog, from uint64, sent func(revision uint64)) error {
	r.client = client
	var parts sync.WaitGroup
	defer parts.Wait()
	parts.Go(func() { r.sendEvents(ctx, log, from, sent) })
	for range reporters {
		parts.Go(func() { r.work(ctx) })
	}
	tick := time.NewTicker(checkEvery)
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

// checkStatus has the status of those pods compared again that somebody changed. The cluster says of all pods of a node
// that they are not ready when it hears nothing of the node for a while.
func (r *Reporter) checkStatus() {
	r.mu.Lock()
	defer r.mu.Unlock()
	for uid, t := range r.pods {
		if there := r.source.Pod(t.sentTo); t.sent != nil && there != nil && there.ResourceVersion != t.version {
			t.sent = nil
			r.pods[uid] = t
			r.queue.Add(uid)
		} else if pod.FromCluster(t.pod) && !r.source.Waiting() && r.source.Pod(uid) == nil {
			delete(r.pods, uid) // force-deleted; without a worker, no report follows that would drop it
		}
	}
}

// checkMirrors has mirror pods made anew that somebody deleted, and removes those of pods that are gone.
func (r *Reporter) checkMirrors(ctx context.Context) {
	if r.source.Waiting() {
		return
	}
	var mirrors []*corev1.Pod
	if r.complete() { // asked first: a pod that becomes known after that is not taken for one that is gone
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
				klog.V(2).ErrorS(err, "Trying again")
			}
		}
	}
}

func (r *Reporter) work(ctx context.Context) {
	for {
		uid, ended := r.queue.Get()
		if ended {
			return
		}
		err := r.report(ctx, uid)
		switch {
		case err == nil:
			r.queue.Forget(uid)
		case ctx.Err() == nil:
			if r.queue.NumRequeues(uid) == failuresTold-1 {
				klog.ErrorS(err, "Trying again")
			}
			r.queue.AddRateLimited(uid)
		}
		r.queue.Done(uid)
	}
}

// report tells the API server what is new of a pod.
func (r *Reporter) report(ctx context.Context, uid types.UID) error {
	r.mu.Lock()
	t, known := r.pods[uid]
	r.mu.Unlock()
	if !known {
		return nil
	}
	if pod.FromCluster(t.pod) && !r.source.Waiting() && r.source.Pod(uid) == nil {
		r.drop(uid) // the API server has it no more, and lets no node ask for it
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	as, err := r.shownAs(ctx, t)
	if err == nil && as != nil {
		err = r.tell(ctx, t, as)
	}
	if err == nil && as != nil && t.gone {
		err = r.remove(ctx, as)
	}
	if err == nil && t.gone {
		r.drop(uid)
	}
	return err
}

func (r *Reporter) drop(uid types.UID) {
	r.mu.Lock()
	defer r.mu.Unlock()
	delete(r.pods, uid)
}

// shownAs returns the pod by which the API server knows one, nil when it is gone and was never shown.
func (r *Reporter) shownAs(ctx context.Context, t reported) (*corev1.Pod, error) {
	switch {
	case pod.FromCluster(t.pod):
		return t.pod, nil
	case t.gone:
		return r.source.Mirror(t.pod.UID), nil
	default:
		return r.mirrored(ctx, t.pod)
	}
}

// remove removes a pod of which nothing is left.
func (r *Reporter) remove(ctx context.Context, p *corev1.Pod) error {
	zero := int64(0)
	err := r.client.Core.Delete().Namespace(p.Namespace).Resource("pods").Name(p.Name).
		Body(&metav1.DeleteOptions{GracePeriodSeconds: &zero, Preconditions: &metav1.Preconditions{UID: &p.UID}}).Do(ctx).Error()
	if err != nil {
		return fmt.Errorf("cannot remove pod %s from the API server: %w", pod.KeyOf(p), err)
	}
	return nil
}
