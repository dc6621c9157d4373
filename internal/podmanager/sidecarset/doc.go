// Package sidecarset implements OpenKruise's SidecarSets (apps.kruise.io) for one node: pod matching, injection,
// revisions and rollouts. Names and formats are OpenKruise's.
//
// The package is pure. Package apis defaults and validates the core Kubernetes types within a set.
package sidecarset
