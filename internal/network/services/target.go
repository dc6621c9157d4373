package services

import corev1 "k8s.io/api/core/v1"

// TargetPort returns the pod's port for a port of a Service, or 0 if it has none of that name.
func (p Pod) TargetPort(port *corev1.ServicePort) uint16 { return targetPort(p.Pod, port) }
