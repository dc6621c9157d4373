package pod

import corev1 "k8s.io/api/core/v1"

// StoppedAnnotation keeps a pod from running as long as its value is StoppedTrue.
const StoppedAnnotation = "nodelet.dev/stopped"

// GoodImagesAnnotation lists the rollback targets of a pod as a JSON object: the image with which each container was
// ready before its latest in-place update.
const GoodImagesAnnotation = "nodelet.dev/last-good-images"

// The values of StoppedAnnotation.
const (
	StoppedTrue  = "true"
	StoppedFalse = "false"
)

// Stopped reports whether the user has stopped a pod. Cluster pods cannot be stopped.
func Stopped(p *corev1.Pod) bool {
	return !FromCluster(p) && p.Annotations[StoppedAnnotation] == StoppedTrue
}
