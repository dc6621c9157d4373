package cluster

import (
	"context"
	"fmt"
	"maps"
	"strconv"
	"time"

	corev1 "k8s.io/api/core/v1"
	apiequality "k8s.io/apimachinery/pkg/api/equality"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/types"

	"nodelet.dev/nodelet/internal/apis/kubeclient"
)

// nodeReader reads the Node after new pods have arrived, so that admission sees at least the version that the scheduler
// saw. A watch cannot guarantee that, because two watches are not ordered. One read serves all pods that arrived before
// it began, and only one is in flight. It belongs to one goroutine.
type nodeReader struct {
	client *kubeclient.Client
	name   string
	reads  fetchCache[*corev1.Node]
	serial int // distinguishes the reads

	reading map[types.UID]bool // the pods of the read in flight, or nil
	covered map[types.UID]bool // the pods of the last finished read, or nil before the first
	node    *corev1.Node       // nil if it does not exist
}

// sync applies a finished read, and starts another if a pod needs it. It returns the time of the next retry, or zero.
func (n *nodeReader) sync(ctx context.Context, pods map[types.UID]bool, now time.Time) (next time.Time) {
	if n.reading != nil {
		next = n.reads.sync(ctx, n.request(), now)
		values := n.reads.values()
		if len(values) == 0 {
			return next
		}
		if !apiequality.Semantic.DeepEqual(n.node, values[0]) {
			n.node = values[0]
		}
		n.covered, n.reading = n.reading, nil
	}
	for uid := range pods {
		if !n.covered[uid] {
			n.serial++
			n.reading = maps.Clone(pods)
			return n.reads.sync(ctx, n.request(), now)
		}
	}
	return time.Time{}
}

// resolved reports whether the Node was read after a pod arrived. If not, why is the error of the last attempt.
func (n *nodeReader) resolved(uid types.UID) (resolved bool, why error) {
	if n.covered[uid] {
		return true, nil
	}
	_, why = n.reads.resolved(n.request())
	return false, why
}

// awaitingFirstRead reports whether the first read is in flight and has not failed.
func (n *nodeReader) awaitingFirstRead() bool {
	_, why := n.reads.resolved(n.request())
	return n.covered == nil && n.reading != nil && why == nil
}

func (n *nodeReader) request() fetchFuncs[*corev1.Node] {
	return fetchFuncs[*corev1.Node]{{Name: strconv.Itoa(n.serial)}: n.read}
}

// read returns the fields of the Node that admission uses. Without a resourceVersion, the read is consistent.
func (n *nodeReader) read(ctx context.Context) (_ *corev1.Node, refreshAt time.Time, _ error) {
	var node corev1.Node
	switch err := n.client.Core.Get().Resource("nodes").Name(n.name).Do(ctx).Into(&node); {
	case apierrors.IsNotFound(err):
		return nil, refreshAt, nil
	case err != nil:
		return nil, refreshAt, fmt.Errorf("cannot read Node %s: %w", n.name, err)
	}
	return &corev1.Node{
		Name: node.Name, Labels: node.Labels,
		Spec:   corev1.NodeSpec{Taints: node.Spec.Taints},
		Status: corev1.NodeStatus{Allocatable: node.Status.Allocatable},
	}, refreshAt, nil
}
