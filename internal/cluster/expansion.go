package cluster

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"nodelet.dev/nodelet/internal/apis/kubeclient"
	"nodelet.dev/nodelet/internal/node/volumes/csi"
	"nodelet.dev/nodelet/internal/pod"
)

// RecordExpansion implements csi.Cluster. It fails if the claim has changed since it was read, since the resizer may
// have started another expansion. On success, claim is replaced by the stored version, for the next step.
func (s *Storage) RecordExpansion(
	ctx context.Context, claim *corev1.PersistentVolumeClaim, step csi.Expansion, size resource.Quantity, failure error,
) error {
	// A patch keeps the fields of a newer API, which an update would drop and NodeRestriction then refuse.
	fields, err := kubeclient.MergePatch(claim.Status, expansionStatus(claim, step, size, failure, metav1.Now()))
	if err != nil || len(fields) == 0 {
		return err
	}
	patch, err := json.Marshal(map[string]any{"metadata": map[string]any{"resourceVersion": claim.ResourceVersion}, "status": fields})
	if err != nil {
		return err
	}
	var stored corev1.PersistentVolumeClaim
	if err := s.call(ctx, func(ctx context.Context) error {
		return s.client.Core.Patch(types.MergePatchType).Namespace(claim.Namespace).Resource("persistentvolumeclaims").Name(claim.Name).
			SubResource("status").Body(patch).Do(ctx).Into(&stored)
	}); err != nil {
		return fmt.Errorf("cannot update the status of PersistentVolumeClaim %s: %w", pod.KeyOf(claim), err)
	}
	*claim = stored
	return nil
}

// expansionStatus returns the status of a claim after a step. It changes only fields that NodeRestriction allows.
func expansionStatus(
	claim *corev1.PersistentVolumeClaim, step csi.Expansion, size resource.Quantity, failure error, now metav1.Time,
) corev1.PersistentVolumeClaimStatus {
	out := *claim.Status.DeepCopy()
	setPhase := func(phase corev1.ClaimResourceStatus) {
		// Without RecoverVolumeExpansionFailure the resizer sets no phase, and a node may not add one.
		if _, tracked := out.AllocatedResourceStatuses[corev1.ResourceStorage]; tracked {
			out.AllocatedResourceStatuses[corev1.ResourceStorage] = phase
		}
	}
	switch step {
	case csi.ExpansionStarted:
		setPhase(corev1.PersistentVolumeClaimNodeResizeInProgress)
	case csi.ExpansionDone:
		if out.Capacity == nil {
			out.Capacity = corev1.ResourceList{}
		}
		out.Capacity[corev1.ResourceStorage] = size
		delete(out.AllocatedResourceStatuses, corev1.ResourceStorage)
		out.Conditions = slices.DeleteFunc(out.Conditions, func(c corev1.PersistentVolumeClaimCondition) bool {
			return slices.Contains([]corev1.PersistentVolumeClaimConditionType{
				corev1.PersistentVolumeClaimResizing, corev1.PersistentVolumeClaimFileSystemResizePending,
				corev1.PersistentVolumeClaimControllerResizeError, corev1.PersistentVolumeClaimNodeResizeError,
			}, c.Type)
		})
	case csi.ExpansionInfeasible:
		setPhase(corev1.PersistentVolumeClaimNodeResizeInfeasible)
		fallthrough
	case csi.ExpansionFailed:
		const failed = corev1.PersistentVolumeClaimNodeResizeError
		i := slices.IndexFunc(out.Conditions, func(c corev1.PersistentVolumeClaimCondition) bool { return c.Type == failed })
		if i < 0 {
			i = len(out.Conditions)
			out.Conditions = append(out.Conditions, corev1.PersistentVolumeClaimCondition{Type: failed, LastTransitionTime: now})
		}
		out.Conditions[i].Status, out.Conditions[i].Message = corev1.ConditionTrue, fmt.Sprintf("Cannot expand the volume: %.1024v", failure)
	}
	return out
}
