// Package admission decides which pods may start on the node, beside those that are
// there, and which of those have to go for a pod that the node cannot do without. It
// is pure: values in, values out.
//
// A pod that does not fit is not failed as the kubelet does it: nobody would
// make it again. It waits, says for what, and is asked about again whenever that may
// have changed. One that is there already is never judged.
package admission
