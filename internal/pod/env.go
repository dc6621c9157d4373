package pod

import corev1 "k8s.io/api/core/v1"

// Env returns the literal value of an environment variable in a container's spec, and whether it is set. The last
// duplicate wins. A variable with valueFrom has the value "".
func Env(c *corev1.Container, name string) (value string, found bool) {
	for i := range c.Env {
		if e := &c.Env[i]; e.Name == name {
			value, found = e.Value, true
		}
	}
	return value, found
}
