package cluster

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/client-go/rest"

	"nodelet.dev/nodelet/internal/apis/kubeclient"
	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/podsync/status"
)

// updateStatus patches the status of the API pod, unless it is up to date.
func (r *Reporter) updateStatus(ctx context.Context, t podState, apiPod *corev1.Pod) error {
	if t.status == nil || t.sent == t.status && t.sentTo == apiPod.UID {
		return nil
	}
	existing := &corev1.Pod{}
	forPod := func(request *rest.Request) *rest.Request {
		return request.Namespace(apiPod.Namespace).Resource("pods").Name(apiPod.Name)
	}
	err := forPod(r.client.Core.Get()).Do(ctx).Into(existing)
	switch {
	case err == nil && existing.UID != apiPod.UID:
		err = apierrors.NewNotFound(corev1.Resource("pods"), apiPod.Name)
	case err == nil:
		desired := nodeOwnedStatus(t.pod, t.status)
		if t.waiting {
			desired = waitingStatus(existing, t.status)
		}
		var patch []byte
		if patch, err = statusPatch(existing, desired); patch != nil {
			existing = &corev1.Pod{}
			err = forPod(r.client.Core.Patch(types.StrategicMergePatchType)).SubResource("status").Body(patch).Do(ctx).Into(existing)
		}
	}
	if err != nil {
		return fmt.Errorf("cannot update the status of pod %s: %w", pod.KeyOf(t.pod), err)
	}
	r.mu.Lock()
	if state, known := r.pods[t.pod.UID]; known {
		state.sent, state.sentTo, state.version = t.status, apiPod.UID, existing.ResourceVersion
		r.pods[t.pod.UID] = state
	}
	r.mu.Unlock()
	return nil
}

// waitingStatus returns a pod's current status, marked not ready and with the given phase, reason and message. It keeps
// the container statuses, which may be the only evidence that an earlier agent started the pod.
func waitingStatus(existing *corev1.Pod, pending *corev1.PodStatus) corev1.PodStatus {
	out := *existing.Status.DeepCopy()
	if status.Terminal(out.Phase) {
		return out
	}
	out.Phase, out.Reason, out.Message = pending.Phase, pending.Reason, pending.Message
	for i := range out.Conditions {
		if c := &out.Conditions[i]; (c.Type == corev1.PodReady || c.Type == corev1.ContainersReady) && c.Status != corev1.ConditionFalse {
			c.Status, c.Reason, c.LastTransitionTime = corev1.ConditionFalse, pending.Reason, metav1.Now()
		}
	}
	return out
}

// nodeOwnedStatus returns a status without the conditions that other controllers own.
func nodeOwnedStatus(p *corev1.Pod, s *corev1.PodStatus) corev1.PodStatus {
	out := *s
	out.Conditions = slices.DeleteFunc(slices.Clone(s.Conditions), func(c corev1.PodCondition) bool {
		return slices.ContainsFunc(p.Status.Conditions, func(other corev1.PodCondition) bool { return other.Type == c.Type })
	})
	return out
}

// statusPatch returns the strategic merge patch to the desired status, or nil. It lists only changed conditions, so
// those of other controllers are kept. Server-side apply is not used, because an older API server would reject unknown
// fields.
func statusPatch(existing *corev1.Pod, desired corev1.PodStatus) ([]byte, error) {
	current := existing.Status
	conditions, err := changedConditions(current.Conditions, desired.Conditions)
	if err != nil {
		return nil, err
	}
	desired.NominatedNodeName, desired.ResourceClaimStatuses = current.NominatedNodeName, current.ResourceClaimStatuses
	desired.ExtendedResourceClaimStatus = current.ExtendedResourceClaimStatus
	current.Conditions, desired.Conditions = nil, nil
	fields, err := kubeclient.MergePatch(current, desired)
	if err != nil {
		return nil, err
	}
	if len(fields)+len(conditions) == 0 {
		return nil, nil
	}
	kubeclient.ReplaceList(fields, "podIPs")
	kubeclient.ReplaceList(fields, "hostIPs")
	if len(conditions) > 0 {
		fields["conditions"] = conditions
	}
	// The UID makes the patch fail if the pod has been recreated.
	return json.Marshal(map[string]any{"metadata": map[string]any{"uid": existing.UID}, "status": fields})
}

// changedConditions returns the patch items for the conditions.
func changedConditions(current, desired []corev1.PodCondition) (items []any, err error) {
	for _, c := range desired {
		var before corev1.PodCondition
		if i := slices.IndexFunc(current, ofType(c.Type)); i >= 0 {
			before = current[i]
		}
		fields, err := kubeclient.MergePatch(before, c)
		if err != nil {
			return nil, err
		}
		if len(fields) > 0 {
			fields["type"] = c.Type
			items = append(items, fields)
		}
	}
	for _, c := range current {
		// The eviction API also sets DisruptionTarget.
		if status.OwnedByNode(c.Type) && c.Type != corev1.DisruptionTarget && !slices.ContainsFunc(desired, ofType(c.Type)) {
			items = append(items, map[string]any{"$patch": "delete", "type": c.Type})
		}
	}
	return items, nil
}

func ofType(t corev1.PodConditionType) func(corev1.PodCondition) bool {
	return func(c corev1.PodCondition) bool { return c.Type == t }
}
