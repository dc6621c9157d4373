package podmanager

import (
	"fmt"
	"slices"

	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/apis"
	"nodelet.dev/nodelet/internal/apis/apps"
	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/podmanager/admission"
	"nodelet.dev/nodelet/internal/podmanager/specdiff"
	"nodelet.dev/nodelet/internal/podmanager/workload"
)

// ownerOf returns the declared workload of a pod, or nil.
func (m *Manager) ownerOf(p *corev1.Pod) apps.Object {
	if key, owned := apps.OwnerOf(p); owned {
		return m.Workload(key)
	}
	return nil
}

func sameOwner(a, b *corev1.Pod) bool {
	return a.Namespace == b.Namespace && a.Annotations[apps.Annotation] == b.Annotations[apps.Annotation]
}

// classify is [source.Classify] with the stricter rules for the pods of workloads.
func (m *Manager) classify(c *instance, desired *corev1.Pod) specdiff.Class {
	if o := m.ownerOf(desired); o != nil && workload.Replaces(o, c.desired, desired) {
		return specdiff.Replace
	}
	return specdiff.Classify(c.desired, desired)
}

// awaitsOldPods reports whether the strategy Recreate holds a new pod back. This is decided at admission, so that the
// old pods keep running until the new images are pulled.
func (m *Manager) awaitsOldPods(p *corev1.Pod) bool {
	if !workload.Recreates(m.ownerOf(p)) {
		return false
	}
	for _, c := range m.instances {
		ending := c.deleting || c.update.why != nil
		if ending && !c.down() && sameOwner(c.desired, p) && workload.RevisionOf(c.desired) != workload.RevisionOf(p) {
			return true
		}
	}
	return false
}

// cannotSurge returns why a surge pod, with its sidecars, cannot run beside the replicas of its workload, or "".
func (m *Manager) cannotSurge(surge *corev1.Pod, replicas int) string {
	if e := m.entries[pod.KeyOf(surge)]; e != nil && e.desired != nil && !sameOwner(e.desired, surge) {
		return "another pod is named " + surge.Name
	}
	composed, rejected := m.judge(surge, nil)
	if why := exclusive(&composed.Pod.Spec); why != "" || rejected != nil {
		return why // a pod that an empty node rejects would fail in place too
	}
	// The pod must fit now, and when all replicas have its size.
	var before, after []admission.Holder
	for _, h := range m.holders() {
		if c := m.instances[h.UID]; !h.Leaving && c.key != pod.KeyOf(surge) {
			before = append(before, h)
			if !sameOwner(c.desired, surge) {
				after = append(after, h)
			}
		}
	}
	after = append(after, slices.Repeat([]admission.Holder{admission.NewHolder(apis.Default(composed.Pod), false)}, replicas)...)
	for _, holders := range [][]admission.Holder{before, after} {
		if _, why := m.judge(surge, holders); why != nil {
			return fmt.Sprintf("an additional pod does not fit on the node (%s)", why.Reason)
		}
	}
	return ""
}

// exclusive returns what keeps two copies of a pod from running side by side, or "".
func exclusive(spec *corev1.PodSpec) string {
	if spec.HostNetwork {
		return "the pod uses the host network"
	}
	written := map[string]bool{}
	containers := slices.Concat(spec.InitContainers, spec.Containers)
	for i := range containers {
		for _, port := range containers[i].Ports {
			if port.HostPort != 0 {
				return fmt.Sprintf("the pod uses host port %d", port.HostPort)
			}
		}
		for _, mount := range containers[i].VolumeMounts {
			written[mount.Name] = written[mount.Name] || !mount.ReadOnly
		}
	}
	for i := range spec.Volumes {
		switch v := &spec.Volumes[i]; {
		case !written[v.Name]:
		case v.HostPath != nil:
			return fmt.Sprintf("volume %s is a writable hostPath", v.Name)
		case v.PersistentVolumeClaim != nil && !v.PersistentVolumeClaim.ReadOnly:
			return fmt.Sprintf("volume %s is a writable claim", v.Name)
		}
	}
	return ""
}
