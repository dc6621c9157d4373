package convert

import corev1 "k8s.io/api/core/v1"

// Uses returns the unkeyed hash of the ConfigMap and Secret data that a container uses.
//
// Deprecated: Use [UsesKey.Uses]. A short Secret can be guessed from an unkeyed hash.
func Uses(p *corev1.Pod, c *corev1.Container, objects Objects) string {
	return UsesKey(nil).Uses(p, c, objects, unkeyedPrefix)
}

// Tells reports whether a limit can be recovered from its quota.
//
// Deprecated: Use [CPUPolicy.Reversible].
func (c CPUPolicy) Tells() bool { return c.Reversible() }
