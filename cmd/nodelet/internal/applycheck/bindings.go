package applycheck

import (
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"

	"nodelet.dev/nodelet/internal/apis/claims"
	"nodelet.dev/nodelet/internal/apis/objects"
	"nodelet.dev/nodelet/internal/node"
	"nodelet.dev/nodelet/internal/node/volumes"
	"nodelet.dev/nodelet/internal/source/checkpoint"
)

// predictBindings returns the storage that the agent would give to each claim of the manifests.
func (c *Checker) predictBindings(all []objects.Object) map[types.NamespacedName]claims.Binding {
	dirs, self := c.machine()
	return volumes.PredictBindings(dirs, checkpoint.StorageAmong(all), self)
}

// predictDirectories is [references.Checker.Directories].
func (c *Checker) predictDirectories(all []objects.Object) claims.Directories {
	dirs, self := c.machine()
	return volumes.PredictDirectories(dirs, checkpoint.StorageAmong(all), self)
}

// machine returns the directories and the Node on which the agent's bindings depend.
func (c *Checker) machine() (volumes.Options, *corev1.Node) {
	info, _ := node.ReadInfo(c.config.NodeName) // only the name is needed, and an error leaves it set
	self := &corev1.Node{Name: info.Name, Labels: node.Labels(c.config.NodeLabels, info.Name)}
	return volumes.Options{Root: c.config.RootDirectory, ClaimsDir: c.config.ClaimsDirectory}, self
}
