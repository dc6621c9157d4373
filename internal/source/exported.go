package source

import (
	"slices"
	"strings"

	appsv1 "k8s.io/api/apps/v1"
	batchv1 "k8s.io/api/batch/v1"
	corev1 "k8s.io/api/core/v1"
	discoveryv1 "k8s.io/api/discovery/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"

	"nodelet.dev/nodelet/internal/apis"
)

// skippedControlled explains why an exported pod, ReplicaSet, Job or EndpointSlice is skipped.
const skippedControlled = "skipped: the controller is present and replaces this object"

// exportSkipReason returns why an object exported from a cluster must not run here, or "". It reads the
// status, so it must be called before normalize.
func exportSkipReason(object runtime.Object) string {
	const finished = "skipped: already finished; remove the status to run it again"
	switch o := object.(type) {
	case *batchv1.Job:
		if slices.ContainsFunc(o.Status.Conditions, isTerminalCondition) {
			return finished
		}
	case *corev1.Pod:
		owner := metav1.GetControllerOfNoCopy(o)
		if owner != nil && (o.Status.Phase == corev1.PodSucceeded || o.Status.Phase == corev1.PodFailed) {
			return finished
		}
	case *corev1.Service:
		if isAPIServer(o) && len(o.Spec.Selector) == 0 && o.Spec.ExternalName == "" {
			return skippedAPIServer
		}
	case *corev1.Endpoints:
		return endpointsSkipReason(o)
	case *discoveryv1.EndpointSlice:
		return endpointsSkipReason(o)
	}
	return ""
}

const skippedAPIServer = "skipped: it is the address of a cluster's API server"

func isAPIServer(o metav1.Object) bool {
	return o.GetName() == "kubernetes" && (o.GetNamespace() == "" || o.GetNamespace() == corev1.NamespaceDefault)
}

// endpointsSkipReason is exportSkipReason for Endpoints and EndpointSlices.
func endpointsSkipReason(o metav1.Object) string {
	switch labels := o.GetLabels(); {
	case isAPIServer(o):
		return skippedAPIServer
	case labels["endpoints.kubernetes.io/managed-by"] == "endpoint-controller",
		labels[discoveryv1.LabelManagedBy] == "endpointslice-controller.k8s.io":
		return "skipped: generated from a Service's selector; remove the managed-by label to use these addresses"
	}
	return ""
}

func isTerminalCondition(c batchv1.JobCondition) bool {
	final := []batchv1.JobConditionType{batchv1.JobComplete, batchv1.JobFailed, batchv1.JobSuccessCriteriaMet, batchv1.JobFailureTarget}
	return c.Status == corev1.ConditionTrue && slices.Contains(final, c.Type)
}

// controllersOf returns the owners whose presence makes an object redundant. Operators do not
// count, because they do not run here.
func controllersOf(kind string, o metav1.Object) []id {
	owner := metav1.GetControllerOfNoCopy(o)
	if owner == nil {
		return nil
	}
	named := func(kind, name string) id {
		return id{Kind: kind, Namespace: o.GetNamespace(), Name: name}
	}
	direct := named(owner.Kind, owner.Name)
	deployment, hashed := strings.CutSuffix(owner.Name, "-"+o.GetLabels()[appsv1.DefaultDeploymentUniqueLabelKey])
	switch {
	case kind == apis.KindPod && owner.Kind == "ReplicaSet" && hashed: // `kubectl get deploy,pods` omits the ReplicaSet
		return []id{direct, named("Deployment", deployment)}
	case kind == apis.KindPod && apis.WorkloadKind(owner.Kind) != "",
		kind == "ReplicaSet" && owner.Kind == "Deployment",
		kind == apis.KindEndpointSlice && owner.Kind == apis.KindEndpoints,
		kind == "Job" && owner.Kind == "CronJob":
		return []id{direct}
	}
	return nil
}

// hasController reports whether any origin has a controller of an item.
func (s *lastGoodStore) hasController(it item) bool {
	return slices.ContainsFunc(it.controllers, func(controller id) bool { return len(s.definedIn[controller])+s.skipped[controller] > 0 })
}
