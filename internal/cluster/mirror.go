package cluster

import (
	"context"
	"encoding/json"
	"fmt"
	"hash/fnv"
	"slices"
	"strconv"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"nodelet.dev/nodelet/internal/pod"
)

// mirror returns the pod by which a cluster sees one of the machine itself. A node may create none that refers to
// objects of the cluster, and those of the machine are not there: what refers to them is left out.
func mirror(p *corev1.Pod, node *corev1.Node) *corev1.Pod {
	out := &corev1.Pod{ObjectMeta: metav1.ObjectMeta{
		Namespace: p.Namespace, Name: pod.MirrorName(p.Name, node.Name), Labels: p.Labels,
		Annotations: map[string]string{corev1.MirrorPodAnnotationKey: string(p.UID), pod.SourceAnnotation: pod.Source(p)},
		OwnerReferences: []metav1.OwnerReference{{
			APIVersion: "v1", Kind: "Node", Name: node.Name, UID: node.UID, Controller: new(true),
		}},
	}}
	for name, value := range p.Annotations {
		if _, ours := out.Annotations[name]; !ours {
			out.Annotations[name] = value
		}
	}
	out.Spec = *p.Spec.DeepCopy()
	s := &out.Spec
	s.NodeName = node.Name
	s.ServiceAccountName, s.DeprecatedServiceAccount, s.ImagePullSecrets, s.EphemeralContainers = "", "", nil, nil
	s.PriorityClassName, s.Priority, s.PreemptionPolicy, s.RuntimeClassName, s.Overhead = priorityClass(p), nil, nil, nil, nil
	s.Tolerations = append(s.Tolerations, corev1.Toleration{Operator: corev1.TolerationOpExists, Effect: corev1.TaintEffectNoExecute})
	for i := range s.Volumes {
		if v := &s.Volumes[i]; v.Secret != nil || v.ConfigMap != nil || v.Projected != nil || v.PersistentVolumeClaim != nil {
			v.VolumeSource = corev1.VolumeSource{EmptyDir: &corev1.EmptyDirVolumeSource{}}
		}
	}
	for _, list := range [][]corev1.Container{s.InitContainers, s.Containers} {
		for i := range list {
			list[i].EnvFrom = nil
			for j := range list[i].Env {
				if from := list[i].Env[j].ValueFrom; from != nil && (from.SecretKeyRef != nil || from.ConfigMapKeyRef != nil) {
					list[i].Env[j].ValueFrom = nil
				}
			}
		}
	}
	out.Annotations[hashAnnotation] = hashOf(out)
	return out
}

// priorityClass returns the class of a mirror pod. The API server accepts a priority only through a class.
func priorityClass(p *corev1.Pod) string {
	switch priority := pod.Priority(p); {
	case priority >= pod.NodeCriticalPriority:
		return "system-node-critical"
	case priority >= pod.CriticalPriority:
		return "system-cluster-critical"
	}
	return p.Spec.PriorityClassName
}

// withCurrentImages returns a pod with the images that its containers were created from. swapping is true while one of
// them has no instance of the image in the spec.
func withCurrentImages(p *corev1.Pod, status *corev1.PodStatus) (current *corev1.Pod, swapping bool) {
	if status == nil || status.Phase != corev1.PodRunning {
		return p, false
	}
	current = p.DeepCopy()
	for _, s := range slices.Concat(status.InitContainerStatuses, status.ContainerStatuses) {
		c, kind := pod.Find(&current.Spec, s.Name)
		if kind != pod.KindNormal && kind != pod.KindSidecar {
			continue // an init container does not run again
		}
		// Without an instance, the status repeats the image of the spec.
		removed := s.ContainerID == "" && s.LastTerminationState.Terminated != nil
		if s.Image != c.Image || removed {
			c.Image, swapping = s.Image, true
		}
	}
	return current, swapping
}

func hashOf(p *corev1.Pod) string {
	text, err := json.Marshal(p)
	if err != nil {
		panic(fmt.Sprintf("cannot encode pod %s: %v", pod.KeyOf(p), err)) // a bug in the types
	}
	h := fnv.New64a()
	h.Write(text)
	return strconv.FormatUint(h.Sum64(), 16)
}

// hashAnnotation says on a mirror pod what it was made of: the API server adds to it.
const hashAnnotation = "kubernetes.io/config.hash"

// shows reports whether a pod of the cluster is the wanted mirror, and stays. During an image swap any version does:
// kubeadm takes a new hash with the phase Running as proof that the new image runs.
func shows(there, want *corev1.Pod, swapping bool) bool {
	return there != nil && there.DeletionTimestamp == nil &&
		there.Annotations[corev1.MirrorPodAnnotationKey] == want.Annotations[corev1.MirrorPodAnnotationKey] &&
		(swapping || there.Annotations[hashAnnotation] == want.Annotations[hashAnnotation])
}

// mirrored returns the pod by which the cluster sees a local one, and makes it if there is none. One of another version
// of that pod, or that somebody deletes, is replaced: a node may not change it.
func (r *Reporter) mirrored(ctx context.Context, p *corev1.Pod) (*corev1.Pod, error) {
	node := r.node.Load()
	if node == nil {
		return nil, fmt.Errorf("cannot show pod %s in the cluster: the node is not registered yet", pod.KeyOf(p))
	}
	r.mu.Lock()
	status := r.pods[p.UID].status
	r.mu.Unlock()
	current, swapping := withCurrentImages(p, status)
	want := mirror(current, node)
	if m := r.source.Mirror(p.UID); shows(m, want, swapping) {
		return m, nil
	}
	made, err := r.create(ctx, want)
	if apierrors.IsAlreadyExists(err) {
		there := &corev1.Pod{}
		err = r.client.Core.Get().Namespace(want.Namespace).Resource("pods").Name(want.Name).Do(ctx).Into(there)
		switch {
		case err != nil:
		case shows(there, want, swapping): // the answer to the last try was lost
			return there, nil
		case there.Annotations[corev1.MirrorPodAnnotationKey] == "":
			err = fmt.Errorf("the cluster has another pod %s", want.Name)
		default:
			if err = r.remove(ctx, there); err == nil {
				made, err = r.create(ctx, want)
			}
		}
	}
	if err != nil {
		return nil, fmt.Errorf("cannot show pod %s in the cluster: %w", pod.KeyOf(p), err)
	}
	return made, nil
}

// create creates a mirror pod, without its priority class if only this machine defines that class.
func (r *Reporter) create(ctx context.Context, want *corev1.Pod) (*corev1.Pod, error) {
	made := &corev1.Pod{}
	err := r.client.Core.Post().Namespace(want.Namespace).Resource("pods").Body(want).Do(ctx).Into(made)
	class := want.Spec.PriorityClassName
	if _, system := pod.SystemPriority(class); apierrors.IsForbidden(err) && class != "" && !system {
		want = want.DeepCopy()
		want.Spec.PriorityClassName = ""
		return r.create(ctx, want)
	}
	return made, err
}

// Mirror returns the pod by which the cluster sees a local one of a UID, nil when it has none.
func (s *Source) Mirror(uid types.UID) *corev1.Pod {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, p := range s.pods {
		if p.Annotations[corev1.MirrorPodAnnotationKey] == string(uid) && p.DeletionTimestamp == nil {
			return p
		}
	}
	return nil
}

// mirrors returns the pods by which the cluster sees local ones.
func (s *Source) mirrors() []*corev1.Pod {
	s.mu.Lock()
	defer s.mu.Unlock()
	var out []*corev1.Pod
	for _, p := range s.pods {
		if p.Annotations[corev1.MirrorPodAnnotationKey] != "" {
			out = append(out, p)
		}
	}
	return out
}
