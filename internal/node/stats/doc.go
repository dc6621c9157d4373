// Package stats measures node and pod usage on demand, in the types of the kubelet's /stats/summary.
package stats
