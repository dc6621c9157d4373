// Package metrics exports the agent's Prometheus metrics.
//
// A metric that the kubelet also has uses the kubelet's name and labels, so that existing dashboards and alerts work.
// The others start with nodelet_. There is no global registry. Node state is computed at scrape time. Label cardinality
// is bounded; only the series of probes, claims and running pulls name an object.
package metrics
