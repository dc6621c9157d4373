package images

import (
	"fmt"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/apis/rbac"
	"nodelet.dev/nodelet/internal/images/credentials"
	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/pod/prereq"
	"nodelet.dev/nodelet/runtime"
)

// podAuths returns a pod's credentials for an image, in the order of its imagePullSecrets. An unusable Secret only
// causes an event, because the image may be public.
func (m *Manager) podAuths(p *corev1.Pod, image string) []runtime.Auth {
	auths, problems := m.secretAuths(append(prereq.PullSecrets(p), m.AccountSecrets(p)...), image)
	if len(problems) > 0 {
		m.Events.Pod(p, "", corev1.EventTypeWarning, "FailedToRetrieveImagePullSecret",
			fmt.Sprintf("Cannot use all imagePullSecrets: %s; pulling without them", strings.Join(problems, "; ")))
	}
	return auths
}

// AccountSecrets returns the imagePullSecrets that a local pod without its own inherits from its ServiceAccount. They
// are not written into the pod, so changing them restarts nothing. A pod with injected containers always inherits them,
// because the secrets in its spec may be those of a SidecarSet.
func (m *Manager) AccountSecrets(p *corev1.Pod) (keys []pod.ObjectKey) {
	if pod.FromCluster(p) || len(p.Spec.ImagePullSecrets) > 0 && !pod.HasInjected(p) {
		return nil
	}
	if account := m.Objects.ServiceAccount(rbac.AccountOf(p.Namespace, &p.Spec)); account != nil {
		for _, ref := range account.ImagePullSecrets {
			if ref.Name != "" && !slices.Contains(p.Spec.ImagePullSecrets, ref) {
				keys = append(keys, pod.RefKey(p, ref.Name))
			}
		}
	}
	return keys
}

// secretAuths returns the credentials that Secrets hold for an image, and the problems with them.
func (m *Manager) secretAuths(keys []pod.ObjectKey, image string) (auths []runtime.Auth, problems []string) {
	for _, key := range keys {
		secret, ok := m.Objects.Secret(key)
		if !ok {
			problems = append(problems, "there is no Secret "+key.String())
			continue
		}
		d, ok := pullDocument(secret)
		if !ok {
			problems = append(problems, fmt.Sprintf("%s is of type %s and holds no credentials for registries", d.Source, secret.Type))
			continue
		}
		found, lookupProblems := credentials.Lookup(image, []credentials.Document{d})
		problems = append(problems, lookupProblems...)
		auths = append(auths, runtimeAuths(found, runtime.SecretID{Namespace: secret.Namespace, Name: secret.Name, UID: string(secret.UID)})...)
	}
	return auths, problems
}

func pullDocument(s *corev1.Secret) (credentials.Document, bool) {
	d := credentials.Document{Source: "Secret " + s.Namespace + "/" + s.Name}
	switch s.Type {
	case corev1.SecretTypeDockerConfigJson:
		d.Text = s.Data[corev1.DockerConfigJsonKey]
	case corev1.SecretTypeDockercfg:
		d.Text, d.Legacy = s.Data[corev1.DockerConfigKey], true
	default:
		return d, false
	}
	return d, true
}
