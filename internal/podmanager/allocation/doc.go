// Package allocation decides which resizes of pods the node grants. It is pure:
// values in, values out.
//
// A resize is asked for by its author and granted by the node, as a whole or not
// at all. One that could never fit is infeasible, one that does not fit beside
// what the other pods were granted is deferred, and asked again whenever that may
// have changed. Only what grows needs room: a pod may always give up something,
// even where the node has promised more than it has. That can be so after its
// configuration was changed, which ends no pod.
package allocation
