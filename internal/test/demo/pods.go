package main

import (
	"slices"

	corev1 "k8s.io/api/core/v1"
	podutil "k8s.io/kubernetes/pkg/api/v1/pod"
)

// webPods is the state of the tour's pods at one moment.
type webPods [3]corev1.Pod

// isReady reports whether a pod and all its containers are ready.
func isReady(p *corev1.Pod) bool {
	return podutil.IsPodReady(p) && !slices.ContainsFunc(p.Status.ContainerStatuses, func(s corev1.ContainerStatus) bool { return !s.Ready })
}

func container(p *corev1.Pod, name string) corev1.ContainerStatus {
	return podutil.GetExistingContainerStatus(p.Status.ContainerStatuses, name)
}

// run reports whether a container is ready with an image in every pod.
func (pods *webPods) run(name, image string) bool {
	for i := range pods {
		if status := container(&pods[i], name); !status.Ready || status.Image != image {
			return false
		}
	}
	return true
}

// keptIdentity reports whether every pod has its earlier UID and address.
func (pods *webPods) keptIdentity(before *webPods) bool {
	for i := range pods {
		address := pods[i].Status.PodIP
		if address == "" || address != before[i].Status.PodIP || pods[i].UID != before[i].UID {
			return false
		}
	}
	return true
}

// restartedServers counts the pods whose web server is not the earlier container.
func (pods *webPods) restartedServers(before *webPods) (count int) {
	for i := range pods {
		if container(&pods[i], "server").ContainerID != container(&before[i], "server").ContainerID {
			count++
		}
	}
	return count
}

// overlapped reports whether, in every pod, one container started before the previous run of another container ended.
func (pods *webPods) overlapped(newName, oldName string) bool {
	for i := range pods {
		started, ended := container(&pods[i], newName).State.Running, container(&pods[i], oldName).LastTerminationState.Terminated
		if started == nil || ended == nil || !started.StartedAt.Before(&ended.FinishedAt) {
			return false
		}
	}
	return true
}
