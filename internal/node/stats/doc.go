// Package stats measures what the node and its pods use, in the types of the kubelet's /stats/summary. It
// measures when somebody asks, and never else.
package stats
