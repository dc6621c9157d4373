package sidecars

import (
	"maps"
	"reflect"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/apis"
	"nodelet.dev/nodelet/internal/apis/kruise"
	"nodelet.dev/nodelet/internal/injection"
	"nodelet.dev/nodelet/internal/pod"
)

// warningsFor returns the warnings about the sets whose selectors match a pod.
func warningsFor(p *corev1.Pod, active []*kruise.SidecarSet, in input) (out []string) {
	for _, set := range active {
		var messages []string
		switch {
		case pod.FromCluster(p):
			messages = []string{"it is not injected, because the annotation " + pod.SourceAnnotation + " says that a cluster has injected the pod"}
		case injection.Matches(set, p, in.namespaces):
			messages = ignoredFields(in.declared[set.Name])
		}
		for _, message := range messages {
			out = append(out, "SidecarSet "+set.Name+": "+message)
		}
	}
	return out
}

// ignoredFields returns a message for each field of a SidecarSet that has no effect without the agent. set must not be defaulted.
func ignoredFields(set *kruise.SidecarSet) (out []string) {
	const noRollouts = " is ignored: only the nodelet agent has rollouts"
	if !reflect.DeepEqual(set.Spec.UpdateStrategy, kruise.UpdateStrategy{}) {
		out = append(out, "spec.updateStrategy"+noRollouts)
	}
	if set.Spec.RevisionHistoryLimit != nil {
		out = append(out, "spec.revisionHistoryLimit"+noRollouts)
	}
	if set.Spec.InjectionStrategy.Paused {
		out = append(out, "spec.injectionStrategy.paused also takes the sidecars from running pods: only the nodelet agent keeps them")
	}
	for _, key := range slices.Sorted(maps.Keys(set.Annotations)) {
		if strings.HasPrefix(key, "nodelet.dev/") && key != kruise.AnnotationStandbyOverrides && key != kruise.AnnotationUpdateScope {
			out = append(out, "metadata.annotations["+key+"]"+noRollouts)
		}
	}
	for path, c := range kruise.ContainerPaths(set) {
		if c.UpgradeStrategy.UpgradeType == kruise.HotUpgrade {
			out = append(out, path.Child("upgradeStrategy").String()+" does not avoid an outage: only the nodelet agent has hot upgrades")
		}
	}
	return append(out, apis.SidecarSetNoEffectMessages(&kruise.SidecarSet{Spec: set.Spec})...)
}
