package plan

import (
	"slices"

	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/pod"
)

// The containers of a pod share /etc/hosts and /etc/resolv.conf, and may edit them. This file decides when those edits are undone. That
// happens at a container's start, because its predecessor may still need the edits when the container is created.

// shouldResetHosts reports whether the hosts file is written anew for a container, as the kubelet does for each container. A debug
// container or an injected sidecar must not disturb the running program. Containers that start together share one reset.
func (b *builder) shouldResetHosts(c *corev1.Container) bool {
	isAddedToPod := pod.Injected(c) || pod.KindOf(&b.Pod.Spec, c.Name) == pod.KindEphemeral
	if isAddedToPod && slices.ContainsFunc(b.Observed.Containers, pod.Container.Live) {
		return false
	}
	return !slices.ContainsFunc(b.plan.Wave, func(a Action) bool { return a.ResetHosts })
}

// shouldResetResolvConf reports whether a swapped container gets the resolv.conf of a new pod. An edit may stem from any other
// container, such as a VPN client, which would not repeat it. A cluster pod keeps the file, as with the kubelet.
func (b *builder) shouldResetResolvConf(c *corev1.Container, inst pod.Container) bool {
	spec := &b.Pod.Spec
	isOnlyContainer := len(spec.InitContainers) == 0 && len(spec.Containers) == 1 && spec.Containers[0].Name == c.Name
	return isOnlyContainer && !pod.FromCluster(b.Pod) && b.startsInPlace(c, inst)
}
