package target

import (
	"regexp"
	"slices"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"

	"nodelet.dev/nodelet/internal/apis"
	"nodelet.dev/nodelet/internal/apis/agentapi"
)

// MatchesEventObject reports whether the object of an event is the target or one of its pods. Events outlive their objects, so
// neither has to exist. A pod name without a namespace matches in all namespaces.
func (t *Target) MatchesEventObject(o corev1.ObjectReference) bool {
	key := types.NamespacedName{Namespace: o.Namespace, Name: o.Name}
	inScope := t.coversNamespace(o.Namespace)
	switch {
	case t.Kind == "" && t.Selector == nil:
		return inScope
	case o.Kind == t.Kind && o.Name == t.Name && (inScope || o.Namespace == ""):
		return true
	case t.IsApplication() && t.matchesApplication(o):
		return true
	case o.Kind != apis.KindPod:
		return false
	case key == t.ambiguousPodKey || hasName(t.Pods, key):
		return true
	}
	return t.IsWorkload() && inScope && !hasName(t.allPods, key) && t.matchesPodNamePattern(o.Name)
}

func (t *Target) coversNamespace(namespace string) bool {
	return namespace == t.Key().Namespace || t.Namespace == "" && (t.Kind == "" || t.IsPod())
}

// matchesApplication reports whether the object of an event is a workload of the application, a pod that such a workload has had, or
// a deleted pod that had the application's name.
func (t *Target) matchesApplication(o corev1.ObjectReference) bool {
	hadItsName := o.Kind == apis.KindPod && o.Name == t.Name && (t.Namespace == "" || o.Namespace == t.Namespace)
	return hadItsName || slices.ContainsFunc(t.Workloads, func(w agentapi.WorkloadState) bool {
		workload := Target{Kind: w.Kind, Namespace: w.Namespace, Name: w.Name, allPods: t.allPods}
		return workload.MatchesEventObject(o)
	})
}

// matchesPodNamePattern reports whether a name has the form that the workload gives to its pods.
func (t *Target) matchesPodNamePattern(name string) bool {
	suffix := `-(\d+|surge)`
	if t.Kind == "CronJob" {
		suffix = `-\d+-\d+`
	}
	matches, _ := regexp.MatchString("^"+regexp.QuoteMeta(t.Name)+suffix+"$", name) // an invalid name matches nothing
	return matches
}

// IsStaleFor reports whether an event is about a pod created after the target was resolved, which the query might select.
func (t *Target) IsStaleFor(o corev1.ObjectReference) bool {
	selectsPods := t.Selector != nil || t.IsWorkload() || t.IsApplication() || t.IsSidecarSet() || t.Kind == apis.KindService
	return selectsPods && o.Kind == apis.KindPod && !slices.ContainsFunc(t.allPods, func(p corev1.Pod) bool { return p.UID == o.UID })
}

func hasName(pods []corev1.Pod, key types.NamespacedName) bool {
	return slices.ContainsFunc(pods, func(p corev1.Pod) bool { return p.Namespace == key.Namespace && p.Name == key.Name })
}
