// Package admission decides which pods may start on the node, which pods a critical one preempts, and which resizes
// are granted. [SecurityChecker] checks sysctls and the Pod Security Standards. The package is pure.
//
// Unlike in the kubelet, a local pod that does not fit waits instead of failing, because no controller would recreate
// it. Running pods are never checked again.
package admission
