package pod

import corev1 "k8s.io/api/core/v1"

// InjectedEnv is set to EnvTrue in every container injected by a SidecarSet.
const InjectedEnv = "IS_INJECTED"

// Injected reports whether a container was injected by a SidecarSet.
func Injected(c *corev1.Container) bool {
	value, _ := Env(c, InjectedEnv)
	return value == EnvTrue
}
