package applycheck

import (
	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"nodelet.dev/nodelet/internal/apis/claims"
	"nodelet.dev/nodelet/internal/apis/objects"
	"nodelet.dev/nodelet/internal/node"
	"nodelet.dev/nodelet/internal/node/volumes"
	"nodelet.dev/nodelet/internal/source/checkpoint"
)

// predictBindings returns the storage that the agent would give to each claim of the manifests.
func (c *Checker) predictBindings(all []objects.Object) map[types.NamespacedName]claims.Binding {
	info, _ := node.ReadInfo(c.config.NodeName) // only the name is needed, and an error leaves it set
	set := objects.Set{Objects: all}
	for _, o := range objects.OfType[*appsv1.StatefulSet](all) {
		set.Workloads = append(set.Workloads, o)
	}
	self := &corev1.Node{ObjectMeta: metav1.ObjectMeta{Name: info.Name, Labels: node.Labels(c.config.NodeLabels, info.Name)}}
	dirs := volumes.Options{Root: c.config.RootDirectory, ClaimsDir: c.config.ClaimsDirectory}
	return volumes.PredictBindings(dirs, checkpoint.StorageOf(set), self)
}
