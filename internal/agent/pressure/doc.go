// Package pressure keeps the node from running out of memory, disk and processes: it measures what is
// left, frees what nobody needs, and evicts pods. What counts as short, and which pod is evicted, is
// decided by package eviction.
package pressure
