// Package restarts predicts which containers an apply restarts, from the objects before and after it. It is pure.
//
// It assumes that every pod runs what the installed manifests declare, and then applies the pod manager's own rules for updates,
// through [podmanager.Preview].
package restarts

import (
	"fmt"
	"slices"
	"strings"

	appsv1 "k8s.io/api/apps/v1"
	batchv1 "k8s.io/api/batch/v1"
	corev1 "k8s.io/api/core/v1"
	apiequality "k8s.io/apimachinery/pkg/api/equality"
	"k8s.io/utils/ptr"

	"nodelet.dev/nodelet/internal/apis"
	"nodelet.dev/nodelet/internal/apis/apps"
	"nodelet.dev/nodelet/internal/apis/objects"
	"nodelet.dev/nodelet/internal/apis/specdiff"
	"nodelet.dev/nodelet/internal/controller/workload"
	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/podmanager"
	"nodelet.dev/nodelet/internal/source/manifests"
)

// Notes returns a note for each workload or Pod whose containers restart when the objects installed are replaced by the objects
// declared. namespaceLabels is the setting of that name.
func Notes(installed, declared []objects.Object, namespaceLabels map[string]map[string]string) (notes []string) {
	before, after := newSnapshot(installed, namespaceLabels), newSnapshot(declared, namespaceLabels)
	for _, o := range after.owners {
		old := before.byRef[objects.RefOf(o)]
		if old == nil {
			continue
		}
		if effect := (change{before: before, after: after, old: old, next: o}).effect(); effect != "" {
			notes = append(notes, fmt.Sprintf("%s would %s", manifests.NewRef(apis.KindOf(o), o.GetNamespace(), o.GetName()), effect))
		}
	}
	return notes
}

// Undisturbed returns the declared pod of each long-running workload or Pod that an apply does not restart, and whose pods would all
// restart on request. The arguments are those of [Notes].
func Undisturbed(installed, declared []objects.Object, namespaceLabels map[string]map[string]string) map[objects.Ref]*corev1.Pod {
	before, after := newSnapshot(installed, namespaceLabels), newSnapshot(declared, namespaceLabels)
	pods := map[objects.Ref]*corev1.Pod{}
	for _, o := range after.owners {
		old, p := before.byRef[objects.RefOf(o)], after.podOf(o)
		isLongRunning := p != nil && !pod.RunsToCompletion(&p.Spec)
		canRestartAll := workload.CannotRestart(o) == "" && partitionOf(o) == 0
		if old == nil || !isLongRunning || !canRestartAll {
			continue
		}
		if (change{before: before, after: after, old: old, next: o}).effect() == "" {
			pods[objects.RefOf(o)] = p
		}
	}
	return pods
}

func partitionOf(o objects.Object) int32 {
	if set, is := o.(*appsv1.StatefulSet); is && set.Spec.UpdateStrategy.RollingUpdate != nil {
		return ptr.Deref(set.Spec.UpdateStrategy.RollingUpdate.Partition, 0)
	}
	return 0
}

// change is a workload or a Pod that exists before and after an apply.
type change struct {
	before, after *snapshot
	old, next     objects.Object
}

// effect describes the restart, or returns "".
func (c change) effect() string {
	switch next := c.next.(type) {
	case *batchv1.CronJob:
		return "" // a run keeps the template that it has started with
	case *batchv1.Job:
		if ptr.Deref(next.Spec.Suspend, false) || apiequality.Semantic.DeepEqual(apis.TemplateOf(c.old), apis.TemplateOf(next)) {
			return ""
		}
		return "restart: a changed template starts a new run"
	}
	running, desired := c.before.podOf(c.old), c.after.podOf(c.next)
	if running == nil || desired == nil {
		return ""
	}
	var causes []string
	if updatesPods(c.next) {
		swapped, whyReplaced := c.update(running, desired)
		if whyReplaced != "" {
			return "restart in a new pod: " + whyReplaced
		}
		causes = swapped
	}
	if causes = append(causes, c.sidecarRestarts(running, desired)...); len(causes) == 0 {
		return ""
	}
	return "restart " + strings.Join(causes, "; ")
}

// updatesPods reports whether the strategy of an object lets an edit reach a running pod.
func updatesPods(o objects.Object) bool {
	if set, is := o.(*appsv1.StatefulSet); is && set.Spec.UpdateStrategy.RollingUpdate != nil {
		return int(ptr.Deref(set.Spec.UpdateStrategy.RollingUpdate.Partition, 0)) < podCount(o)
	}
	return workload.CannotRestart(o) == ""
}

// update returns the containers that restart in place, each with its cause, or else why the pod is replaced.
func (c change) update(running, desired *corev1.Pod) (swapped []string, whyReplaced string) {
	var owner apps.Object
	if pod.FromWorkload(desired) {
		owner = c.next
	}
	if owner != nil && pod.LowersMemoryLimit(running, desired) { // as the rollout does for its first pod
		desired.Annotations[pod.RestartOnLowerMemoryLimitAnnotation] = "true"
	}
	preview := podmanager.Preview{
		Owner: owner, Before: c.before.versionOf(running), After: c.after.versionOf(desired), Sidecars: c.before.sidecarsFor(running),
		Controllers: &controllers{change: c, owner: owner, running: running},
	}
	switch prediction, err := preview.Predict(); {
	case err != nil:
		return nil, "" // the pod does not run, or keeps its version
	case prediction.Reason != "":
		return nil, prediction.Reason
	case prediction.Replaces:
		return nil, c.describeReplacingEdit(running, desired)
	default:
		return describeSwaps(prediction.Running, prediction.Next), ""
	}
}

// describeReplacingEdit names the part of an edit that requires a new pod by itself.
func (c change) describeReplacingEdit(running, desired *corev1.Pod) string {
	changed := func(annotation string) bool {
		return running.Annotations[annotation] != desired.Annotations[annotation]
	}
	switch {
	case specdiff.Classify(running, desired) == specdiff.Replace:
		return "a field changes that only a new pod can get"
	case changed(pod.InitFilesAnnotation):
		return "its init containers must read their ConfigMaps again"
	case !apps.UsesRecreateStrategy(c.next):
		return "an annotation of its template changes"
	case changed(pod.ConfigHashAnnotation) && apiequality.Semantic.DeepEqual(apis.TemplateOf(c.old), apis.TemplateOf(c.next)):
		return "a ConfigMap or Secret value changes, and its strategy is Recreate"
	}
	return "its template changes, and its strategy is Recreate"
}

// describeSwaps adds the cause to each swapped container, and adds the containers that the annotation for restarts names.
func describeSwaps(r specdiff.RunningPod, desired *corev1.Pod) (out []string) {
	swapped := r.SwappedContainers(desired)
	request, err := pod.ParseRestart(desired.Annotations[pod.RestartAnnotation])
	earlier, _ := pod.ParseRestart(r.Pod.Annotations[pod.RestartAnnotation])
	hasRequest := err == nil && request.Token != earlier.Token
	for c := range pod.Containers(&desired.Spec) {
		old, kind := pod.Find(&r.Pod.Spec, c.Name)
		status, _ := r.Observed.Latest(c.Name)
		isRequested := slices.Contains(request.Containers, c.Name) || request.Containers == nil && kind != pod.KindInit
		var cause string
		switch {
		case hasRequest && isRequested:
			cause = "the annotation " + pod.RestartAnnotation
		case !slices.Contains(swapped, c.Name):
			continue
		case old.Image != c.Image:
			cause = "a new image"
		case pod.IsOutdated(desired, status.ID), !pod.SameHash(status.Uses, r.ConfigHash(desired, c.Name)):
			cause = "a new ConfigMap or Secret value"
		case !apiequality.Semantic.DeepEqual(old.Resources, c.Resources):
			cause = "new resources"
		default:
			cause = "a label or resource of its pod"
		}
		out = append(out, fmt.Sprintf("container %s for %s", c.Name, cause))
	}
	return out
}
