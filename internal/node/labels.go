package node

import (
	"maps"
	goruntime "runtime"

	corev1 "k8s.io/api/core/v1"
	kubeletapis "k8s.io/kubelet/pkg/apis"
)

// Labels returns the node's labels. The configuration cannot override the stable hostname, OS and architecture labels.
func Labels(configured map[string]string, name string) map[string]string {
	// The kubelet still sets the beta labels, and older manifests select them.
	out := map[string]string{kubeletapis.LabelOS: goruntime.GOOS, kubeletapis.LabelArch: goruntime.GOARCH}
	maps.Copy(out, configured)
	out[corev1.LabelHostname] = name
	out[corev1.LabelOSStable] = goruntime.GOOS
	out[corev1.LabelArchStable] = goruntime.GOARCH
	return out
}
