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

// newMirrorPod returns the mirror pod of a static pod. References to API objects are removed, because NodeRestriction forbids
// them and the local objects do not exist in the cluster.
func newMirrorPod(p *corev1.Pod, node *corev1.Node) *corev1.Pod {
	out := &corev1.Pod{
		Namespace: p.Namespace, Name: pod.MirrorName(p.Name, node.Name), Labels: p.Labels,
		Annotations: map[string]string{corev1.MirrorPodAnnotationKey: string(p.UID), pod.SourceAnnotation: pod.Source(p)},
		OwnerReferences: []metav1.OwnerReference{{
			APIVersion: "v1", Kind: "Node", Name: node.Name, UID: node.UID, Controller: new(true),
		}},
	}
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
	for c := range pod.Containers(s) {
		c.EnvFrom = nil
		for j := range c.Env {
			if from := c.Env[j].ValueFrom; from != nil && (from.SecretKeyRef != nil || from.ConfigMapKeyRef != nil) {
				c.Env[j].ValueFrom = nil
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

// withCurrentImages returns a pod with the images that its containers were created from. updating is true until every
// container has been created with the image in the spec.
func withCurrentImages(p *corev1.Pod, status *corev1.PodStatus) (current *corev1.Pod, updating bool) {
	if status == nil || status.Phase != corev1.PodRunning {
		return p, false
	}
	current = p.DeepCopy()
	for _, s := range slices.Concat(status.InitContainerStatuses, status.ContainerStatuses) {
		c, kind := pod.Find(&current.Spec, s.Name)
		if kind != pod.KindNormal && kind != pod.KindSidecar {
			continue // an init container does not run again
		}
		// If the container does not exist, its status repeats the image in the spec.
		removed := s.ContainerID == "" && s.LastTerminationState.Terminated != nil
		if s.Image != c.Image || removed {
			c.Image, updating = s.Image, true
		}
	}
	return current, updating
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

// hashAnnotation identifies the version of a mirror pod, whose spec the API server modifies.
const hashAnnotation = "kubernetes.io/config.hash"

// isCurrentMirror reports whether an existing pod is the desired mirror pod and is not being deleted. During an in-place update any
// version matches, because kubeadm takes a new hash with the phase Running as proof that the new image runs.
func isCurrentMirror(existing, want *corev1.Pod, updating bool) bool {
	return existing != nil && existing.DeletionTimestamp == nil &&
		existing.Annotations[corev1.MirrorPodAnnotationKey] == want.Annotations[corev1.MirrorPodAnnotationKey] &&
		(updating || existing.Annotations[hashAnnotation] == want.Annotations[hashAnnotation])
}

// ensureMirror returns a static pod's mirror pod, creating it if needed. An outdated or terminating one is recreated,
// because a node may not update it.
func (r *Reporter) ensureMirror(ctx context.Context, p *corev1.Pod) (*corev1.Pod, error) {
	node := r.node.Load()
	if node == nil {
		return nil, fmt.Errorf("cannot create the mirror pod of %s: the node is not registered yet", pod.KeyOf(p))
	}
	r.mu.Lock()
	status := r.pods[p.UID].status
	r.mu.Unlock()
	current, updating := withCurrentImages(p, status)
	want := newMirrorPod(current, node)
	if m := r.source.Mirror(p.UID); isCurrentMirror(m, want, updating) {
		return m, nil
	}
	created, err := r.create(ctx, want)
	if apierrors.IsAlreadyExists(err) {
		existing := &corev1.Pod{}
		err = r.client.Core.Get().Namespace(want.Namespace).Resource("pods").Name(want.Name).Do(ctx).Into(existing)
		switch {
		case err != nil:
		case isCurrentMirror(existing, want, updating): // the previous response was lost
			return existing, nil
		case existing.Annotations[corev1.MirrorPodAnnotationKey] == "":
			err = fmt.Errorf("the cluster has another pod %s", want.Name)
		default:
			if err = r.remove(ctx, existing); err == nil {
				created, err = r.create(ctx, want)
			}
		}
	}
	if err != nil {
		return nil, fmt.Errorf("cannot create the mirror pod of %s: %w", pod.KeyOf(p), err)
	}
	return created, nil
}

// create creates a mirror pod, without its priority class if only this machine defines that class.
func (r *Reporter) create(ctx context.Context, want *corev1.Pod) (*corev1.Pod, error) {
	created := &corev1.Pod{}
	err := r.client.Core.Post().Namespace(want.Namespace).Resource("pods").Body(want).Do(ctx).Into(created)
	class := want.Spec.PriorityClassName
	if _, system := pod.SystemPriority(class); apierrors.IsForbidden(err) && class != "" && !system {
		want = want.DeepCopy()
		want.Spec.PriorityClassName = ""
		return r.create(ctx, want)
	}
	return created, err
}

// Mirror returns the mirror pod of a static pod, or nil.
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

// mirrors returns the node's mirror pods.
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
