package registration

import (
	"context"
	"fmt"
	"reflect"
	"slices"
	"time"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/apimachinery/pkg/util/wait"
)

// update writes a description to the Node, and reports whether the Node is ready.
func (c *Controller) update(ctx context.Context, desc Description) (ready bool, err error) {
	labels := c.desiredLabels(desc.Labels)
	before, err := c.read(ctx)
	switch {
	case apierrors.IsNotFound(err) && c.o.AwaitNode:
		c.deleted.Store(true)
		return false, missingError("the Node does not exist and registerNode is false; an administrator must create it")
	case apierrors.IsNotFound(err) && c.node.Load() != nil: // recreating it would undo a cordon, and lose its labels
		c.deleted.Store(true)
		return false, missingError("the Node was deleted; restart nodelet to register it again")
	case apierrors.IsNotFound(err):
		return c.create(ctx, labels, c.withCloudAddresses(desc.Status, nil))
	case err != nil:
		return false, err
	}
	before, err = c.updateMetadata(ctx, before, labels)
	if ctx.Err() != nil {
		return false, ctx.Err()
	}
	c.metadataFailures.observe(err) // a failure must not block the status
	return c.updateStatus(ctx, before, c.withCloudAddresses(desc.Status, before.Status.Addresses))
}

// read gets the Node from the API server's cache, at least at the known resourceVersion. After a failure it does a
// consistent read, because etcd may have been restored from a backup.
func (c *Controller) read(ctx context.Context) (*corev1.Node, error) {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	request := c.o.Client.Core.Get().Resource("nodes").Name(c.o.Name)
	if known := c.Node(); known != nil && c.cachedReadOK {
		request.Param("resourceVersion", known.ResourceVersion)
	}
	node := &corev1.Node{}
	if err := request.Do(ctx).Into(node); err != nil {
		return nil, err
	}
	c.setNode(node)
	return node, nil
}

// create registers the Node.
func (c *Controller) create(ctx context.Context, labels map[string]string, status corev1.NodeStatus) (ready bool, err error) {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	status.Conditions, _ = mergeConditions(nil, status.Conditions, metav1.Now())
	node := &corev1.Node{
		Name: c.o.Name, Labels: labels, Annotations: c.annotations(),
		Spec:   corev1.NodeSpec{Taints: c.taints(), ProviderID: c.o.ProviderID},
		Status: status,
	}
	created := &corev1.Node{}
	if err := c.o.Client.Core.Post().Resource("nodes").Body(node).Do(ctx).Into(created); err != nil {
		return false, err
	}
	c.appliedLabels = labels
	c.setNode(created)
	if c.droppedStatusFields, err = statusChanges(created.Status, status); err != nil {
		return false, err
	}
	return c.afterWrite(&corev1.Node{}, created), nil
}

// updateStatus writes the status if it has changed or a report is due.
func (c *Controller) updateStatus(ctx context.Context, before *corev1.Node, status corev1.NodeStatus) (ready bool, err error) {
	fields, err := statusChanges(before.Status, status)
	if err != nil {
		return false, err
	}
	conditions, changed := mergeConditions(before.Status.Conditions, status.Conditions, metav1.Now())
	// An older API server drops the fields that it does not know, so they differ after every write.
	changed = changed || len(fields) > 0 && !reflect.DeepEqual(fields, c.droppedStatusFields)
	if !changed && time.Now().Before(c.reportAt) {
		return Readiness(before) == corev1.ConditionTrue, nil
	}
	patch, err := statusPatch(fields, conditions)
	if err != nil {
		return false, err
	}
	after, err := c.patch(ctx, types.StrategicMergePatchType, patch, "status")
	if err != nil {
		return false, err
	}
	if c.droppedStatusFields, err = statusChanges(after.Status, status); err != nil {
		return false, err
	}
	return c.afterWrite(before, after), nil
}

// afterWrite schedules the next report, and records an event if readiness has changed.
func (c *Controller) afterWrite(before, after *corev1.Node) (ready bool) {
	c.reportAt = time.Now().Add(wait.Jitter(c.o.ReportPeriod, reportJitter))
	was, is := Readiness(before), Readiness(after)
	switch {
	case was == is:
	case is == corev1.ConditionTrue:
		c.o.Events.Node(corev1.EventTypeNormal, "NodeReady", fmt.Sprintf("Node %s is ready", c.o.Name))
	default:
		i := slices.IndexFunc(after.Status.Conditions, ofType(corev1.NodeReady))
		c.o.Events.Node(corev1.EventTypeWarning, "NodeNotReady",
			fmt.Sprintf("Node %s is not ready: %s", c.o.Name, after.Status.Conditions[i].Message))
	}
	return is == corev1.ConditionTrue
}

// Readiness returns the status of a Node's Ready condition, or "".
func Readiness(node *corev1.Node) corev1.ConditionStatus {
	if i := slices.IndexFunc(node.Status.Conditions, ofType(corev1.NodeReady)); i >= 0 {
		return node.Status.Conditions[i].Status
	}
	return ""
}

func (c *Controller) patch(ctx context.Context, kind types.PatchType, patch []byte, subresource ...string) (*corev1.Node, error) {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	node := &corev1.Node{}
	err := c.o.Client.Core.Patch(kind).Resource("nodes").Name(c.o.Name).SubResource(subresource...).Body(patch).Do(ctx).Into(node)
	if err != nil {
		return nil, err
	}
	c.setNode(node)
	return node, nil
}
