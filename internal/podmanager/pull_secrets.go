package podmanager

import (
	"slices"

	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/apis"
	"nodelet.dev/nodelet/internal/apis/objects"
	"nodelet.dev/nodelet/internal/apis/rbac"
	"nodelet.dev/nodelet/internal/pod"
)

func (n *node) accountSecrets(p *corev1.Pod) []pod.ObjectKey {
	if n.AccountSecrets == nil {
		return nil
	}
	return n.AccountSecrets(p)
}

// withAccountSecrets adds the pull secrets of a pod's ServiceAccount to a pre-pull for that pod.
func (n *node) withAccountSecrets(need pod.ImageNeed, p *corev1.Pod) pod.ImageNeed {
	need.Secrets = slices.Concat(need.Secrets, n.accountSecrets(p))
	return need
}

// retryAccountUsers ends the back-off of pods that inherit pull secrets, if those or the ServiceAccount changed.
func (m *Manager) retryAccountUsers(changed []objects.Ref) {
	for _, c := range m.pods.live() {
		secrets := m.node.accountSecrets(c.pod)
		if len(secrets) > 0 && slices.ContainsFunc(changed, func(r objects.Ref) bool {
			return r.Kind == apis.KindServiceAccount && r.NamespacedName == rbac.AccountOf(c.pod.Namespace, &c.pod.Spec) ||
				r.Kind == objects.Secret && slices.Contains(secrets, pod.ObjectKey{NamespacedName: r.NamespacedName})
		}) {
			m.do(Retry{c.pod.UID})
		}
	}
}
