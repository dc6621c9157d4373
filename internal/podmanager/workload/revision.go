package workload

import (
	"maps"
	"slices"
	"strings"

	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/apis/apps"
	"nodelet.dev/nodelet/internal/pod"
)

// restartedAt is the annotation that `kubectl rollout restart` sets.
const restartedAt = "kubectl.kubernetes.io/restartedAt"

// revision is a version of a workload's pods.
type revision struct {
	template
	id string
}

// RevisionOf identifies everything in a workload's pod whose change disrupts it. It is derived from the pod rather than
// stored in it, so that an upgrade of nodelet finds the pods of an earlier release up to date.
func RevisionOf(p *corev1.Pod) string {
	spec := p.Spec
	if owner, _ := apps.OwnerOf(p); owner.Kind == "StatefulSet" { // without what differs from pod to pod
		spec.Hostname, spec.Volumes = "", slices.Clone(spec.Volumes)
		for i := range spec.Volumes {
			if v := &spec.Volumes[i]; v.PersistentVolumeClaim != nil && v.PersistentVolumeClaim.ClaimName == v.Name+"-"+p.Spec.Hostname {
				v.PersistentVolumeClaim = nil
			}
		}
	}
	return hashOf([]any{spec, userAnnotations(p), p.Annotations[pod.RestartAnnotation], p.Annotations[pod.UsesAnnotation]})
}

// userAnnotations omits the annotations that address nodelet: they apply to a running pod.
func userAnnotations(p *corev1.Pod) map[string]string {
	out := apps.Merge(p.Annotations, nil)
	maps.DeleteFunc(out, func(key, _ string) bool {
		return strings.HasPrefix(key, "nodelet.dev/") || key == pod.SourceAnnotation || key == pod.OriginAnnotation
	})
	return out
}

// Replaces reports whether a workload needs a new pod for a change, even if the change is possible in place. An
// annotation such as checksum/config stands for input that init containers may read, too.
func Replaces(o apps.Object, before, after *corev1.Pod) bool {
	return !maps.Equal(userAnnotations(before), userAnnotations(after)) || Recreates(o) && RevisionOf(before) != RevisionOf(after)
}

// declared returns the revision that the manifest and the latest restart request ask for.
func (in *Input) declared(spec *corev1.PodTemplateSpec) revision {
	p := in.template(in.Workload, spec).pod(0)
	token := in.State.Restart
	if at := spec.Annotations[restartedAt]; at != "" && token == "" {
		token = hashOf(at) // pods of state format 1 have this token
	}
	if token != "" {
		p.Annotations[pod.RestartAnnotation] = token + " *"
	}
	if uses := pod.FormatUses(p, in.Uses); uses != "" {
		p.Annotations[pod.UsesAnnotation] = uses
	}
	return in.revision(templateFrom(p))
}

// templateFrom returns a template for more pods of the revision of p.
func templateFrom(p *corev1.Pod) *corev1.PodTemplateSpec {
	return &corev1.PodTemplateSpec{ObjectMeta: p.ObjectMeta, Spec: p.Spec}
}

// revision takes a result of templateFrom.
func (in *Input) revision(spec *corev1.PodTemplateSpec) revision {
	t := template{owner: in.Workload, spec: spec, suffix: in.Suffix, hash: spec.Labels[appsv1.DefaultDeploymentUniqueLabelKey]}
	if kind := apps.KindOf(in.Workload); kind == "StatefulSet" || kind == "DaemonSet" {
		t.hash = spec.Labels[appsv1.ControllerRevisionHashLabelKey]
	}
	return revision{template: t, id: RevisionOf(t.pod(0))}
}

// kept returns a pod that stays at its revision: p itself, unless its manifest has moved or it predates UsesAnnotation.
func (in *Input) kept(p *corev1.Pod) *corev1.Pod {
	marks, uses := in.Workload.GetAnnotations(), p.Annotations[pod.UsesAnnotation]
	if uses == "" {
		uses = pod.FormatUses(p, in.Uses)
	}
	for key, value := range map[string]string{
		pod.SourceAnnotation: marks[pod.SourceAnnotation], pod.OriginAnnotation: marks[pod.OriginAnnotation], pod.UsesAnnotation: uses,
	} {
		if p.Annotations[key] != value {
			p = p.DeepCopy()
			p.Annotations[key] = value
		}
	}
	return p
}
