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

// tell sends the status of a pod to the one that the API server has for it, unless it knows.
func (r *Reporter) tell(ctx context.Context, t reported, as *corev1.Pod) error {
	if t.status == nil || t.sent == t.status && t.sentTo == as.UID {
		return nil
	}
	there := &corev1.Pod{}
	of := func(request *rest.Request) *rest.Request {
		return request.Namespace(as.Namespace).Resource("pods").Name(as.Name)
	}
	err := of(r.client.Core.Get()).Do(ctx).Into(there)
	switch {
	case err == nil && there.UID != as.UID:
		err = apierrors.NewNotFound(corev1.Resource("pods"), as.Name)
	case err == nil:
		wanted := ownStatus(t.pod, t.status)
		if t.waiting {
			wanted = waitingStatus(there, t.status)
		}
		var patch []byte
		if patch, err = statusPatch(there, wanted); patch != nil {
			there = &corev1.Pod{}
			err = of(r.client.Core.Patch(types.StrategicMergePatchType)).SubResource("status").Body(patch).Do(ctx).Into(there)
		}
	}
	if err != nil {
		return fmt.Errorf("cannot tell the API server the status of pod %s: %w", pod.KeyOf(t.pod), err)
	}
	r.mu.Lock()
	if now, known := r.pods[t.pod.UID]; known {
		now.sent, now.sentTo, now.version = t.status, as.UID, there.ResourceVersion
		r.pods[t.pod.UID] = now
	}
	r.mu.Unlock()
	return nil
}

// waitingStatus returns the current status of a pod, not ready and with the phase and reason of why. It keeps the
// container statuses, which may be the only evidence that an earlier agent started the pod.
func waitingStatus(there *corev1.Pod, why *corev1.PodStatus) corev1.PodStatus {
	out := *there.Status.DeepCopy()
	if status.Terminal(out.Phase) {
		return out
	}
	out.Phase, out.Reason, out.Message = why.Phase, why.Reason, why.Message
	for i := range out.Conditions {
		if c := &out.Conditions[i]; (c.Type == corev1.PodReady || c.Type == corev1.ContainersReady) && c.Status != corev1.ConditionFalse {
			c.Status, c.Reason, c.LastTransitionTime = corev1.ConditionFalse, why.Reason, metav1.Now()
		}
	}
	return out
}

// ownStatus returns a status without what others say of the pod.
func ownStatus(p *corev1.Pod, s *corev1.PodStatus) corev1.PodStatus {
	out := *s
	out.Conditions = slices.DeleteFunc(slices.Clone(s.Conditions), func(c corev1.PodCondition) bool {
		return slices.ContainsFunc(p.Status.Conditions, func(other corev1.PodCondition) bool { return other.Type == c.Type })
	})
	return out
}

// statusPatch returns the strategic merge patch that gives a pod of the API server the wanted status, nil when it has
// that. What others write stays: the patch has only those conditions that differ, and an API server merges them by type.
// One that is older than a field ignores it, which it does not do with an apply.
func statusPatch(there *corev1.Pod, wanted corev1.PodStatus) ([]byte, error) {
	has := there.Status
	conditions, err := changedConditions(has.Conditions, wanted.Conditions)
	if err != nil {
		return nil, err
	}
	wanted.NominatedNodeName, wanted.ResourceClaimStatuses = has.NominatedNodeName, has.ResourceClaimStatuses
	wanted.ExtendedResourceClaimStatus = has.ExtendedResourceClaimStatus
	has.Conditions, wanted.Conditions = nil, nil
	fields, err := kubeclient.Difference(has, wanted)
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
	// With the UID, it fails for a pod that took the place of this one meanwhile.
	return json.Marshal(map[string]any{"metadata": map[string]any{"uid": there.UID}, "status": fields})
}

// changedConditions returns the items of a patch that makes the conditions of a pod the wanted ones.
func changedConditions(has, wanted []corev1.PodCondition) (items []any, err error) {
	for _, c := range wanted {
		var before corev1.PodCondition
		if i := slices.IndexFunc(has, ofType(c.Type)); i >= 0 {
			before = has[i]
		}
		fields, err := kubeclient.Difference(before, c)
		if err != nil {
			return nil, err
		}
		if len(fields) > 0 {
			fields["type"] = c.Type
			items = append(items, fields)
		}
	}
	for _, c := range has {
		// Who evicts a pod through the API says so by the same condition as the node.
		if status.OwnedByNode(c.Type) && c.Type != corev1.DisruptionTarget && !slices.ContainsFunc(wanted, ofType(c.Type)) {
			items = append(items, map[string]any{"$patch": "delete", "type": c.Type})
		}
	}
	return items, nil
}

func ofType(t corev1.PodConditionType) func(corev1.PodCondition) bool {
	return func(c corev1.PodCondition) bool { return c.Type == t }
}
