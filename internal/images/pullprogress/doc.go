// Package pullprogress reports the progress of image pulls. Tracker is pure and decides what to report; Watcher polls
// the running pulls.
//
// CRI has no progress API, so the figures come from the runtime's content store. Without access to it, nothing is
// reported.
package pullprogress
