// Package cache holds the latest report of each worker, the pending pods and the state of the sources, so
// that readers do not wait for the sync loop.
package cache
