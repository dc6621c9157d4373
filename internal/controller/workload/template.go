package workload

import (
	"strconv"

	appsv1 "k8s.io/api/apps/v1"
	batchv1 "k8s.io/api/batch/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"nodelet.dev/nodelet/internal/apis"
	"nodelet.dev/nodelet/internal/apis/apps"
	"nodelet.dev/nodelet/internal/pod"
)

// template generates the pods of one pod template.
type template struct {
	owner apps.Object
	spec  *corev1.PodTemplateSpec
	// hash is the value of the pod-template-hash or controller-revision-hash label. Unlike the ID of a revision, it
	// covers neither restart requests nor the values of ConfigMaps and Secrets.
	hash string
	// suffix follows the workload's name in the names of its pods. It is "" unless the names would collide; see [PodNameSuffixes].
	suffix string
}

func (in *Input) template(owner apps.Object, spec *corev1.PodTemplateSpec) template {
	return template{owner: owner, spec: spec, hash: apps.ShortHash(spec), suffix: in.PodNameSuffix}
}

// DeclaredPod returns the pod that the manifest of a workload declares for a replica, counted from 0.
func DeclaredPod(o apps.Object, replica int) *corev1.Pod {
	if set, is := o.(*appsv1.StatefulSet); is {
		replica += apps.FirstOrdinal(set)
	}
	return new(Input).template(o, apis.TemplateOf(o)).pod(replica)
}

// pod returns the pod with the given ordinal, in the form of a declared pod.
func (t template) pod(ordinal int) *corev1.Pod {
	name := t.name(ordinal)
	p := &corev1.Pod{ObjectMeta: *t.spec.ObjectMeta.DeepCopy(), Spec: *t.spec.Spec.DeepCopy()}
	p.Namespace = t.owner.GetNamespace()
	p.Name = name
	p.GenerateName = ""
	p.Labels = apps.Merge(p.Labels, nil) // never nil
	p.Annotations = apps.Merge(p.Annotations, map[string]string{apps.Annotation: t.ownerAnnotation()})
	for _, key := range []string{pod.SourceAnnotation, pod.OriginAnnotation} {
		p.Annotations[key] = t.owner.GetAnnotations()[key]
	}
	p.OwnerReferences = []metav1.OwnerReference{{
		APIVersion: APIVersionOf(t.owner), Kind: apps.KindOf(t.owner), Name: t.owner.GetName(), UID: apps.KeyOf(t.owner).UID(),
		Controller: new(true), BlockOwnerDeletion: new(true),
	}}
	switch owner := t.owner.(type) {
	case *appsv1.Deployment, *appsv1.ReplicaSet, *corev1.ReplicationController:
		p.Labels[appsv1.DefaultDeploymentUniqueLabelKey] = t.hash
	case *appsv1.DaemonSet:
		p.Labels[appsv1.ControllerRevisionHashLabelKey] = t.hash
	case *appsv1.StatefulSet:
		p.Labels[appsv1.ControllerRevisionHashLabelKey] = t.hash
		p.Labels[appsv1.StatefulSetPodNameLabel] = name
		p.Labels[appsv1.PodIndexLabel] = strconv.Itoa(ordinal)
		p.Spec.Hostname = apps.PodName(owner.Name, ordinal)
		p.Spec.Subdomain = owner.Spec.ServiceName
		apps.AddClaimVolumes(&p.Spec, owner.Spec.VolumeClaimTemplates, p.Spec.Hostname) // a suffix must not change the claims
	case *batchv1.Job:
		setJobLabels(p, owner)
	}
	return p
}

// ownerAnnotation names the workload that the user declared: for the Job of a CronJob, the CronJob.
func (t template) ownerAnnotation() string {
	if controller := metav1.GetControllerOfNoCopy(t.owner); controller != nil {
		return controller.Kind + "/" + controller.Name
	}
	return apps.KindOf(t.owner) + "/" + t.owner.GetName()
}

// APIVersionOf returns the API version of a workload.
func APIVersionOf(o apps.Object) string {
	switch o.(type) {
	case *corev1.ReplicationController:
		return corev1.SchemeGroupVersion.String()
	case *batchv1.Job, *batchv1.CronJob:
		return batchv1.SchemeGroupVersion.String()
	}
	return appsv1.SchemeGroupVersion.String()
}
