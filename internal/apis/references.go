package apis

import (
	corev1 "k8s.io/api/core/v1"
	podutil "k8s.io/kubernetes/pkg/api/v1/pod"

	"nodelet.dev/nodelet/internal/pod"
)

// References returns the names of the ConfigMaps, Secrets and claims that a pod uses in its environment, volumes and
// imagePullSecrets, including the Secrets that store its tokens. All are in the pod's namespace.
func References(p *corev1.Pod) (configMaps, secrets, claims map[string]bool) {
	configMaps, secrets, claims = map[string]bool{}, map[string]bool{}, map[string]bool{}
	for i := range p.Spec.Volumes {
		switch name, _, ok := pod.ClaimOf(p, &p.Spec.Volumes[i]); {
		case ok && pod.FromCluster(p):
			claims[pod.PerPodClaimName(p, name)] = true
		case ok:
			claims[name] = true
		}
	}
	podutil.VisitPodConfigmapNames(p, func(name string) bool { configMaps[name] = true; return true })
	podutil.VisitPodSecretNames(p, func(name string) bool { secrets[name] = true; return true })
	for name := range pod.CredentialProjections(p) {
		secrets[name] = true
	}
	return configMaps, secrets, claims
}
