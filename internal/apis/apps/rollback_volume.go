package apps

import (
	"errors"
	"fmt"
	"slices"

	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/pod"
)

// SupportsRollbackVolume reports whether [pod.RollbackVolumeAnnotation] has an effect on a kind.
func SupportsRollbackVolume(kind string) bool { return kind == "Deployment" || kind == "StatefulSet" }

// RollbackVolume returns the volume that [pod.RollbackVolumeAnnotation] names, or "" if the annotation is absent or the kind does not
// support it. An error says why the annotation cannot take effect.
func RollbackVolume(o Object) (string, error) {
	name, given := o.GetAnnotations()[pod.RollbackVolumeAnnotation]
	if !given {
		return "", nil
	}
	var spec corev1.PodSpec
	var replicas *int32
	switch o := o.(type) {
	case *appsv1.Deployment:
		spec, replicas = o.Spec.Template.Spec, o.Spec.Replicas
	case *appsv1.StatefulSet:
		spec, replicas = *o.Spec.Template.Spec.DeepCopy(), o.Spec.Replicas
		AddClaimVolumes(&spec, o.Spec.VolumeClaimTemplates, PodName(o.Name, 0))
	default:
		return "", nil
	}
	claim := ClaimOfVolume(&spec, name)
	servesClaim := func(c *corev1.Container) bool { return pod.ServesClaim(&spec, c, claim) }
	switch {
	case claim == "":
		return "", fmt.Errorf("%.80q is not the name of a persistentVolumeClaim volume in spec.template.spec.volumes, "+
			"nor of a volumeClaimTemplate", name)
	case CountOrDefault(replicas) > 1:
		return "", fmt.Errorf("spec.replicas is %d, but only the data of a single pod can be rolled back", *replicas)
	case !slices.ContainsFunc(slices.Collect(pod.Containers(&spec)), servesClaim):
		return "", errors.New("no container that mounts volume " + name + " has a readinessProbe, so nothing shows whether a release has served")
	}
	return name, nil
}

// ClaimOfVolume returns the claim of the named volume, or "" if there is no such volume or it has another type.
func ClaimOfVolume(spec *corev1.PodSpec, volume string) string {
	for i := range spec.Volumes {
		if v := &spec.Volumes[i]; v.Name == volume && v.PersistentVolumeClaim != nil {
			return v.PersistentVolumeClaim.ClaimName
		}
	}
	return ""
}
