// Package cgroups manages the root, QoS and pod cgroups. The runtime creates container cgroups under the pod's.
//
// Pure functions compute names and limits, and Manager applies them. It stores no state: existing cgroups are updated,
// and orphaned ones are emptied and removed.
package cgroups
