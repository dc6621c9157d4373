package source

import (
	"fmt"
	"slices"

	appsv1 "k8s.io/api/apps/v1"
	batchv1 "k8s.io/api/batch/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/utils/ptr"

	"nodelet.dev/nodelet/internal/apis"
	"nodelet.dev/nodelet/internal/apis/apps"
	"nodelet.dev/nodelet/internal/apis/objects"
	"nodelet.dev/nodelet/internal/pod"
)

// A cluster's scheduler enforces required pod affinity and ReadWriteOncePod. nodelet enforces only the latter, and only among writers.
// That matters only if the declared pods break such a rule.

// podGroup is the pods of a workload, or one bare pod.
type podGroup struct {
	owner    objects.Object
	template *corev1.PodTemplateSpec
	// size is how many of the pods may run at the same time, outside a rollout.
	size int
}

// podGroupOf returns a group without a template for an object that has no pods.
func podGroupOf(o objects.Object) podGroup {
	g := podGroup{owner: o, template: apis.TemplateOf(o), size: int(apps.WorkloadSizeOf(o).Pods)}
	switch o := o.(type) {
	case *corev1.Pod:
		g.template, g.size = &corev1.PodTemplateSpec{ObjectMeta: o.ObjectMeta, Spec: o.Spec}, 1
	case *batchv1.CronJob:
		if o.Spec.ConcurrencyPolicy == "" || o.Spec.ConcurrencyPolicy == batchv1.AllowConcurrent {
			g.size++ // the previous Job
		}
	}
	return g
}

// podGroups returns the groups of all objects that have pods.
func podGroups(all []objects.Object) (groups []podGroup) {
	for _, o := range all {
		if g := podGroupOf(o); g.template != nil {
			groups = append(groups, g)
		}
	}
	return groups
}

// requiredTerms returns the required terms of a group's pod affinity and anti-affinity.
func (g podGroup) requiredTerms() (with, without []corev1.PodAffinityTerm) {
	if g.template == nil || g.size == 0 {
		return nil, nil
	}
	affinity := ptr.Deref(g.template.Spec.Affinity, corev1.Affinity{})
	return ptr.Deref(affinity.PodAffinity, corev1.PodAffinity{}).RequiredDuringSchedulingIgnoredDuringExecution,
		ptr.Deref(affinity.PodAntiAffinity, corev1.PodAntiAffinity{}).RequiredDuringSchedulingIgnoredDuringExecution
}

// selectedBy returns the groups that a term of g selects. A namespaceSelector is taken to select all namespaces.
func (g podGroup) selectedBy(term corev1.PodAffinityTerm, all []podGroup) (selected []podGroup) {
	selector, err := metav1.LabelSelectorAsSelector(term.LabelSelector)
	if err != nil {
		return nil // validation reports it
	}
	namespaces := term.Namespaces
	if len(namespaces) == 0 {
		namespaces = []string{g.owner.GetNamespace()}
	}
	for _, other := range all {
		inScope := term.NamespaceSelector != nil || slices.Contains(namespaces, other.owner.GetNamespace())
		if inScope && other.size > 0 && selector.Matches(labels.Set(other.template.Labels)) &&
			keysMatch(term, g.template.Labels, other.template.Labels) {
			selected = append(selected, other)
		}
	}
	return selected
}

// keysMatch applies a term's matchLabelKeys and mismatchLabelKeys.
func keysMatch(term corev1.PodAffinityTerm, own, other map[string]string) bool {
	same := func(key string) bool { value, has := own[key]; return has && value == other[key] }
	differs := func(key string) bool { value, has := own[key]; return has && value != other[key] }
	return !slices.ContainsFunc(term.MatchLabelKeys, differs) && !slices.ContainsFunc(term.MismatchLabelKeys, same)
}

// affinityDifference describes the first required term of g that the pods on this node break, or returns "".
func (g podGroup) affinityDifference(all func() []podGroup) string {
	with, without := g.requiredTerms()
	for _, term := range without {
		for _, other := range g.selectedBy(term, all()) {
			switch {
			case other.owner != g.owner:
				return fmt.Sprintf("podAntiAffinity is ignored and needs a cluster: %s %s runs on the same node",
					apis.KindOf(other.owner), pod.KeyOf(other.owner))
			case g.size > 1:
				return "podAntiAffinity is ignored and needs a cluster: all its pods run on the same node"
			}
		}
	}
	for _, term := range with {
		if len(g.selectedBy(term, all())) == 0 {
			return "podAffinity is ignored and needs a cluster: it selects no pod on this node"
		}
	}
	return ""
}

// claimUsers are the pods that may use a claim at the same time.
type claimUsers struct {
	pods   int
	owners []string
}

type usersByClaim map[types.NamespacedName]claimUsers

// claimUsersOf returns the users of all claims. A rollout adds no user, because a pod that can write to a claim gets no surge pod.
func claimUsersOf(all []podGroup) usersByClaim {
	byClaim := usersByClaim{}
	for _, g := range all {
		if !g.runsBesideOthers() {
			continue
		}
		for name, pods := range g.podsByClaim() {
			key := types.NamespacedName{Namespace: g.owner.GetNamespace(), Name: name}
			byClaim[key] = claimUsers{byClaim[key].pods + pods, append(byClaim[key].owners, objects.RefOf(g.owner).String())}
		}
	}
	return byClaim
}

// podsByClaim returns how many of the group's pods use each claim.
func (g podGroup) podsByClaim() map[string]int {
	pods, replaced := map[string]int{}, map[string]bool{}
	if set, ok := g.owner.(*appsv1.StatefulSet); ok {
		for _, claim := range apps.Claims(set) {
			pods[claim.Name] = 1
		}
		for i := range set.Spec.VolumeClaimTemplates {
			replaced[set.Spec.VolumeClaimTemplates[i].Name] = true
		}
	}
	for _, v := range g.template.Spec.Volumes {
		if v.PersistentVolumeClaim != nil && !replaced[v.Name] {
			pods[v.PersistentVolumeClaim.ClaimName] = g.size
		}
	}
	return pods
}

// runsBesideOthers is false for a group without pods, a suspended one, and a hook that ends before the other objects are installed.
func (g podGroup) runsBesideOthers() bool {
	switch o := g.owner.(type) {
	case *batchv1.Job:
		if ptr.Deref(o.Spec.Suspend, false) {
			return false
		}
	case *batchv1.CronJob:
		if ptr.Deref(o.Spec.Suspend, false) {
			return false
		}
	}
	hook, _ := apis.HookOf(g.owner.GetAnnotations())
	endsFirst := apis.IsTask(apis.KindOf(g.owner)) && hook.PreInstall && !hook.PostInstall && !hook.AtUpgrade()
	return g.size > 0 && !endsFirst
}
