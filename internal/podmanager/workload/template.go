package workload

import (
	"encoding/json"
	"fmt"
	"hash/fnv"
	"strconv"

	appsv1 "k8s.io/api/apps/v1"
	batchv1 "k8s.io/api/batch/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/util/rand"

	"nodelet.dev/nodelet/internal/apis/apps"
	"nodelet.dev/nodelet/internal/pod"
)

// template makes pods of one template, all of which are alike but for their names.
type template struct {
	owner  apps.Object
	spec   *corev1.PodTemplateSpec
	hash   string
	suffix string
}

func (in *Input) template(owner apps.Object, spec *corev1.PodTemplateSpec) template {
	return template{owner: owner, spec: spec, hash: hashOf(spec), suffix: in.Suffix}
}

// hashOf returns a short text that differs where what is hashed does, fit for a label.
func hashOf(v any) string {
	text, err := json.Marshal(v)
	if err != nil {
		panic(fmt.Sprintf("cannot encode %T: %v", v, err)) // a bug in the types
	}
	h := fnv.New32a()
	h.Write(text)
	return rand.SafeEncodeString(strconv.FormatUint(uint64(h.Sum32()), 10))
}

// pod returns the pod with a number, as an author would have written it.
func (t template) pod(number int) *corev1.Pod {
	name := t.name(number)
	p := &corev1.Pod{ObjectMeta: *t.spec.ObjectMeta.DeepCopy(), Spec: *t.spec.Spec.DeepCopy()}
	p.Namespace, p.Name, p.GenerateName = t.owner.GetNamespace(), name, ""
	p.Labels, p.Annotations = apps.Merge(p.Labels, nil), apps.Merge(p.Annotations, map[string]string{apps.Annotation: t.marked()})
	for _, mark := range []string{pod.SourceAnnotation, pod.OriginAnnotation} {
		p.Annotations[mark] = t.owner.GetAnnotations()[mark]
	}
	p.OwnerReferences = []metav1.OwnerReference{{
		APIVersion: VersionOf(t.owner), Kind: apps.KindOf(t.owner), Name: t.owner.GetName(), UID: apps.KeyOf(t.owner).UID(),
		Controller: new(true), BlockOwnerDeletion: new(true),
	}}
	switch o := t.owner.(type) {
	case *appsv1.Deployment, *appsv1.ReplicaSet, *corev1.ReplicationController:
		p.Labels[appsv1.DefaultDeploymentUniqueLabelKey] = t.hash
	case *appsv1.DaemonSet:
		p.Labels[appsv1.ControllerRevisionHashLabelKey] = t.hash
	case *appsv1.StatefulSet:
		p.Labels[appsv1.ControllerRevisionHashLabelKey] = t.hash
		p.Labels[appsv1.StatefulSetPodNameLabel], p.Labels[appsv1.PodIndexLabel] = name, strconv.Itoa(number)
		p.Spec.Hostname, p.Spec.Subdomain = apps.PodName(o.Name, number), o.Spec.ServiceName
		claim(&p.Spec, o.Spec.VolumeClaimTemplates, p.Spec.Hostname) // a suffix must not change the claims
	case *batchv1.Job:
		jobPod(p, o)
	}
	return p
}

func (t template) marked() string {
	if by := metav1.GetControllerOfNoCopy(t.owner); by != nil {
		return by.Kind + "/" + by.Name
	}
	return apps.KindOf(t.owner) + "/" + t.owner.GetName()
}

// claim has the volumes of a pod that are named like a claim template use the claim of this very
// pod.
func claim(spec *corev1.PodSpec, templates []corev1.PersistentVolumeClaim, podName string) {
	for i := range templates {
		name := templates[i].Name
		volume := corev1.Volume{Name: name, VolumeSource: corev1.VolumeSource{
			PersistentVolumeClaim: &corev1.PersistentVolumeClaimVolumeSource{ClaimName: name + "-" + podName},
		}}
		there := false
		for j := range spec.Volumes {
			if spec.Volumes[j].Name == name {
				spec.Volumes[j], there = volume, true
			}
		}
		if !there {
			spec.Volumes = append(spec.Volumes, volume)
		}
	}
}

// VersionOf returns the API version of a workload.
func VersionOf(o apps.Object) string {
	switch o.(type) {
	case *corev1.ReplicationController:
		return corev1.SchemeGroupVersion.String()
	case *batchv1.Job, *batchv1.CronJob:
		return batchv1.SchemeGroupVersion.String()
	}
	return appsv1.SchemeGroupVersion.String()
}
