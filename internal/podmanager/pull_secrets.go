package podmanager

import (
	"slices"

	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/pod/prereq"
)

func (n *Node) accountSecrets(p *corev1.Pod) []pod.ObjectKey {
	if n.AccountSecrets == nil {
		return nil
	}
	return n.AccountSecrets(p)
}

// WithAccountSecrets adds the pull secrets of a pod's ServiceAccount to a pre-pull for that pod.
func (n *Node) WithAccountSecrets(need prereq.PrePullOptions, p *corev1.Pod) prereq.PrePullOptions {
	need.Secrets = slices.Concat(need.Secrets, n.accountSecrets(p))
	return need
}
