package registration

import (
	"cmp"
	"context"
	"encoding/json"
	"slices"
	"time"

	corev1 "k8s.io/api/core/v1"
	storagev1 "k8s.io/api/storage/v1"
	apiequality "k8s.io/apimachinery/pkg/api/equality"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"nodelet.dev/nodelet/internal/node/volumes/csi"
)

const (
	// driverGrace is how long the drivers of the previous agent stay in the CSINode, so that a restart does not
	// interrupt attachments or lift their volume limits.
	driverGrace = 2 * time.Minute
	// csiNodeMaxAge bounds the time to repair a CSINode that another client changed or deleted.
	csiNodeMaxAge = time.Minute
)

// csiNode is the state of updateDrivers.
type csiNode struct {
	failureReporter
	started time.Time
	seen    map[string]bool   // the drivers that registered during the grace period
	refused map[string]string // as last reported
	object  *storagev1.CSINode
	readAt  time.Time
}

// updateDrivers publishes the CSI drivers. The Node has nodeIDAnnotation whenever the CSINode has entries, so a node
// without drivers sends no request. It needs no CSINode: the control plane treats a missing one as empty.
func (c *Controller) updateDrivers(ctx context.Context, drivers []csi.DriverInfo) error {
	node, s := c.Node(), &c.csiNode
	if len(drivers) == 0 && node.Annotations[nodeIDAnnotation] == "" {
		return nil
	}
	plan := planDrivers(node, drivers)
	for name, why := range plan.refused {
		if s.refused[name] != why {
			c.o.Events.Node(corev1.EventTypeWarning, s.reason, why)
		}
	}
	s.refused = plan.refused
	starting := time.Since(s.started) < driverGrace
	for _, d := range drivers {
		if starting {
			s.seen[d.Name] = true
		}
	}
	// The labels come first: the provisioner reads them for each topology key in the CSINode.
	err := c.patchDrivers(ctx, plan.labels, cmp.Or(node.Annotations[nodeIDAnnotation], nodeIDs(plan.entries)))
	if err == nil {
		err = c.writeCSINode(ctx, plan.entries, func(name string) bool { return plan.refused[name] != "" || starting && !s.seen[name] })
	}
	if err == nil {
		err = c.patchDrivers(ctx, nil, nodeIDs(s.object.Spec.Drivers))
	}
	if err != nil {
		s.object = nil
	}
	if ctx.Err() == nil {
		s.observe(err)
	}
	return err
}

// patchDrivers adds labels to the Node and sets its nodeIDAnnotation, unless that changes nothing.
func (c *Controller) patchDrivers(ctx context.Context, labels map[string]string, ids string) error {
	node := c.Node()
	if len(labels) == 0 && node.Annotations[nodeIDAnnotation] == ids {
		return nil
	}
	annotations := map[string]any{nodeIDAnnotation: nil}
	if ids != "" {
		annotations[nodeIDAnnotation] = ids
	}
	metadata := map[string]any{"annotations": annotations}
	if len(labels) > 0 { // the version guards against overwriting a label that was added since the collision check
		metadata["labels"], metadata["resourceVersion"] = labels, node.ResourceVersion
	}
	patch, err := json.Marshal(map[string]any{"metadata": metadata})
	if err == nil {
		_, err = c.patch(ctx, types.MergePatchType, patch)
	}
	return err
}

func (c *Controller) writeCSINode(ctx context.Context, desired []storagev1.CSINodeDriver, keep func(name string) bool) error {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	s := &c.csiNode
	if s.object == nil || !ownedBy(s.object, c.Node()) || time.Since(s.readAt) >= csiNodeMaxAge {
		var err error
		if s.object, err = c.ensureCSINode(ctx); err != nil {
			return err
		}
		s.readAt = time.Now()
	}
	for final := false; !final; {
		next := s.object.DeepCopy()
		next.Spec.Drivers, final = nextEntries(next.Spec.Drivers, desired, keep)
		if apiequality.Semantic.DeepEqual(next.Spec, s.object.Spec) {
			return nil
		}
		s.object = &storagev1.CSINode{}
		if err := c.o.Client.Storage.Put().Resource("csinodes").Name(c.o.Name).Body(next).Do(ctx).Into(s.object); err != nil {
			return err
		}
	}
	return nil
}

// ensureCSINode returns the CSINode of the current Node. That of an earlier Node is replaced rather than adopted, because
// the garbage collector may be about to delete it.
func (c *Controller) ensureCSINode(ctx context.Context) (*storagev1.CSINode, error) {
	client, node, found := c.o.Client.Storage, c.Node(), &storagev1.CSINode{}
	err := client.Get().Resource("csinodes").Name(node.Name).Do(ctx).Into(found)
	if err == nil && ownedBy(found, node) {
		return found, nil
	}
	if err == nil {
		err = client.Delete().Resource("csinodes").Name(node.Name).Do(ctx).Error()
	}
	if err != nil && !apierrors.IsNotFound(err) {
		return nil, err
	}
	created := &storagev1.CSINode{}
	return created, client.Post().Resource("csinodes").Body(&storagev1.CSINode{
		Name: node.Name, OwnerReferences: []metav1.OwnerReference{{APIVersion: "v1", Kind: "Node", Name: node.Name, UID: node.UID}},
	}).Do(ctx).Into(created)
}

func ownedBy(o *storagev1.CSINode, node *corev1.Node) bool {
	return slices.ContainsFunc(o.OwnerReferences, func(r metav1.OwnerReference) bool { return r.UID == node.UID })
}
