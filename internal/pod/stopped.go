package pod

import corev1 "k8s.io/api/core/v1"

// StoppedAnnotation keeps a pod from running as long as its value is StoppedTrue.
const StoppedAnnotation = "nodelet.dev/stopped"

// GoodImagesAnnotation shows what the containers of a pod could go back to: the image that
// each was ready with before its newest swap, as a JSON object.
const GoodImagesAnnotation = "nodelet.dev/last-good-images"

// The values of StoppedAnnotation.
const (
	StoppedTrue  = "true"
	StoppedFalse = "false"
)

// Stopped reports whether the author of a pod wants it not to run. A cluster has no notion of a stopped pod.
func Stopped(p *corev1.Pod) bool {
	return !FromCluster(p) && p.Annotations[StoppedAnnotation] == StoppedTrue
}
