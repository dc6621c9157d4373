package workload

import (
	"fmt"
	"slices"
	"strings"
	"time"

	appsv1 "k8s.io/api/apps/v1"
	batchv1 "k8s.io/api/batch/v1"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/component-helpers/scheduling/corev1/nodeaffinity"

	"nodelet.dev/nodelet/internal/apis/apps"
	"nodelet.dev/nodelet/internal/controller/revision"
)

// strategy holds the replica and update settings that all long-running workload kinds share.
type strategy struct {
	spec *corev1.PodTemplateSpec
	// firstOrdinal is the ordinal of the first pod. replicas is the desired number of pods.
	firstOrdinal, replicas int
	// partition is how many pods, counted from the first, keep their revision.
	partition int
	// maxUnavailable limits the pods that an update takes down. A value of 0 needs a surge pod.
	maxUnavailable int
	minReady       time.Duration
	// paused means that spec.paused is set, so no existing pod is updated. onDelete means that a pod is updated only when the user
	// deletes it. recreate means that all pods are updated at once.
	paused, onDelete, recreate bool
	// ordered pods start and stop one after another.
	ordered bool
	// deadline is how long a rollout may go without progress before the status reports ProgressDeadlineExceeded. Zero means no
	// limit.
	deadline time.Duration
	// nodeMismatch is why a DaemonSet has no pod on this node.
	nodeMismatch string
}

func strategyOf(o apps.Object, node *corev1.Node) strategy {
	switch o := o.(type) {
	case *appsv1.Deployment:
		return deploymentStrategy(o)
	case *appsv1.ReplicaSet:
		return defaultStrategy(&o.Spec.Template, apps.CountOrDefault(o.Spec.Replicas), o.Spec.MinReadySeconds)
	case *corev1.ReplicationController:
		return defaultStrategy(o.Spec.Template, apps.CountOrDefault(o.Spec.Replicas), o.Spec.MinReadySeconds)
	case *appsv1.StatefulSet:
		return statefulSetStrategy(o)
	case *appsv1.DaemonSet:
		return daemonSetStrategy(o, node)
	}
	panic("unexpected workload kind " + apps.KindOf(o))
}

// defaultStrategy updates one pod at a time, without a deadline.
func defaultStrategy(spec *corev1.PodTemplateSpec, replicas int, minReadySeconds int32) strategy {
	return strategy{spec: spec, replicas: replicas, maxUnavailable: 1, minReady: seconds(minReadySeconds)}
}

func deploymentStrategy(deployment *appsv1.Deployment) strategy {
	spec := &deployment.Spec
	s := defaultStrategy(&spec.Template, apps.CountOrDefault(spec.Replicas), spec.MinReadySeconds)
	s.paused = spec.Paused
	s.recreate = apps.UsesRecreateStrategy(deployment)
	if spec.ProgressDeadlineSeconds != nil {
		s.deadline = seconds(*spec.ProgressDeadlineSeconds)
	}
	if rolling := spec.Strategy.RollingUpdate; rolling != nil {
		maxUnavailable := apps.ResolveIntOrPercent(rolling.MaxUnavailable, s.replicas, false)
		maxSurge := apps.ResolveIntOrPercent(rolling.MaxSurge, s.replicas, true)
		// If both round to 0, Kubernetes allows one unavailable pod.
		if maxUnavailable > 0 || maxSurge > 0 {
			s.maxUnavailable = maxUnavailable
		}
	}
	return s
}

func statefulSetStrategy(statefulSet *appsv1.StatefulSet) strategy {
	spec := &statefulSet.Spec
	s := defaultStrategy(&spec.Template, apps.CountOrDefault(spec.Replicas), spec.MinReadySeconds)
	s.onDelete = spec.UpdateStrategy.Type == appsv1.OnDeleteStatefulSetStrategyType
	s.ordered = spec.PodManagementPolicy != appsv1.ParallelPodManagement
	s.firstOrdinal = apps.FirstOrdinal(statefulSet)
	if rolling := spec.UpdateStrategy.RollingUpdate; rolling != nil {
		if rolling.Partition != nil {
			s.partition = int(*rolling.Partition)
		}
		// A StatefulSet never surges, because each of its pods has an identity.
		s.maxUnavailable = max(1, apps.ResolveIntOrPercent(rolling.MaxUnavailable, s.replicas, false))
	}
	return s
}

// daemonSetStrategy treats a DaemonSet as a workload with one replica, or none if it does not select the node.
func daemonSetStrategy(daemonSet *appsv1.DaemonSet, node *corev1.Node) strategy {
	spec := &daemonSet.Spec
	s := defaultStrategy(&spec.Template, 1, spec.MinReadySeconds)
	s.onDelete = spec.UpdateStrategy.Type == appsv1.OnDeleteDaemonSetStrategyType
	rolling := spec.UpdateStrategy.RollingUpdate
	hasMaxSurge := rolling != nil && apps.ResolveIntOrPercent(rolling.MaxSurge, 1, true) > 0
	if hasMaxSurge && !s.onDelete {
		s.maxUnavailable = 0
		s.deadline = revision.DefaultDeadline
	}
	s.nodeMismatch = nodeMismatch(&spec.Template.Spec, node)
	if s.nodeMismatch != "" {
		s.replicas = 0
	}
	return s
}

// nodeMismatch returns why a pod does not select the node, or "".
func nodeMismatch(spec *corev1.PodSpec, node *corev1.Node) string {
	fits, err := nodeaffinity.GetRequiredNodeAffinity(&corev1.Pod{Spec: *spec}).Match(node)
	if err != nil {
		return "cannot evaluate nodeAffinity: " + err.Error()
	}
	if fits {
		return ""
	}
	var missing []string
	for key, want := range spec.NodeSelector {
		if have, ok := node.Labels[key]; !ok || have != want {
			missing = append(missing, key+"="+want)
		}
	}
	if len(missing) == 0 {
		return "the required nodeAffinity does not match the labels of node " + node.Name
	}
	slices.Sort(missing)
	return fmt.Sprintf("nodeSelector requires %s, which node %s does not have", strings.Join(missing, ", "), node.Name)
}

func seconds(n int32) time.Duration { return time.Duration(n) * time.Second }

// CannotRestart returns why a workload does not support a rolling restart, or "".
func CannotRestart(o apps.Object) string {
	switch o := o.(type) {
	case *batchv1.Job, *batchv1.CronJob:
		return "its pods run to completion; to run a Job again, change its template"
	case *appsv1.Deployment:
		if o.Spec.Paused {
			return "it is paused"
		}
	case *appsv1.StatefulSet:
		if o.Spec.UpdateStrategy.Type == appsv1.OnDeleteStatefulSetStrategyType {
			return "its update strategy is OnDelete"
		}
	case *appsv1.DaemonSet:
		if o.Spec.UpdateStrategy.Type == appsv1.OnDeleteDaemonSetStrategyType {
			return "its update strategy is OnDelete"
		}
	}
	return ""
}
