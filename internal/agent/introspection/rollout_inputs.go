package introspection

import (
	"cmp"
	"slices"

	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/apis/agentapi"
	"nodelet.dev/nodelet/internal/apis/apps"
	"nodelet.dev/nodelet/internal/apis/objects"
	"nodelet.dev/nodelet/internal/controller"
	"nodelet.dev/nodelet/internal/controller/sidecarset"
	"nodelet.dev/nodelet/internal/injection"
)

// addInputs adds the ConfigMaps and Secrets of a spec to [agentapi.Rollout.Inputs].
func addInputs(r *agentapi.Rollout, updating bool, namespace string, spec *corev1.PodSpec) {
	for _, ref := range objects.ReferencesOf(&corev1.Pod{Spec: *spec}) {
		in := agentapi.RolloutInput{Kind: ref.Kind, Namespace: namespace, Name: ref.Name}
		failed := r.Failure != nil && slices.Contains(r.Failure.Changed, apps.Change{What: in.Kind, Name: in.Name})
		if ref.Kind != objects.Claim && (updating || failed) {
			r.Inputs = append(r.Inputs, in)
		}
	}
	slices.SortFunc(r.Inputs, func(a, b agentapi.RolloutInput) int {
		return cmp.Or(cmp.Compare(a.Kind, b.Kind), cmp.Compare(a.Namespace, b.Namespace), cmp.Compare(a.Name, b.Name))
	})
	r.Inputs = slices.Compact(r.Inputs)
}

// addSidecarInputs adds what a set reads in each of its pods, which includes the pod's volumes that it mounts.
func addSidecarInputs(r *agentapi.Rollout, set controller.SidecarSetView, pods []corev1.Pod) {
	updating := set.Progress.State == sidecarset.StateUpdating
	if !updating && r.Failure == nil {
		return
	}
	spec, mounted := injection.AsPodSpec(set.Set), map[string]bool{}
	for i := range spec.Containers {
		for _, m := range spec.Containers[i].VolumeMounts {
			mounted[m.Name] = true
		}
	}
	for i := range pods {
		p := &pods[i]
		if slices.ContainsFunc(set.Pods, func(s sidecarset.PodUpdateStatus) bool { return hasKey(s.Key)(p) }) {
			spec.Volumes = slices.DeleteFunc(slices.Concat(set.Set.Spec.Volumes, p.Spec.Volumes), func(v corev1.Volume) bool {
				return !mounted[v.Name]
			})
			addInputs(r, updating, p.Namespace, spec)
		}
	}
}
