package pod

import "time"

// Watch covers the consecutive runs of one image in one container of a workload or SidecarSet. It has what a search for a [Trace]
// compares with, should the release of that image fail. A watch is on disk before its image starts.
type Watch struct {
	// Image is the ID of the image, or its name if the ID is unknown. After is the image that the container ran before, or "".
	Image string `json:"image"`
	After string `json:"after,omitempty"`
	// IsPlaceholder means that Image only fills the idle slot of a hot upgrade. It is not the After of the next image.
	IsPlaceholder bool `json:"placeholder,omitempty"`
	// Since is just before the image first started, or an earlier [Halt.Since].
	Since Timestamp `json:"since,omitzero"`
	// SandboxID is the sandbox whose connections have yet to be counted, or "". Baseline has its counters from before the image
	// started there. A baseline that was lost is zero, so that every connection of the sandbox counts.
	SandboxID string      `json:"sandboxID,omitempty"`
	Baseline  Connections `json:"baseline,omitzero"`
	// BaselineBefore is the ID of the instance whose start has yet to read the baseline, or "".
	BaselineBefore string `json:"baselineBefore,omitempty"`
	// Trace is the first trace that was found.
	Trace Trace `json:"trace,omitzero"`
}

// fileClockLag is the longest tick of the kernel. Files are stamped with the time of the last tick.
const fileClockLag = 10 * time.Millisecond

// EarliestFileTime returns the earliest time that a file can have if it was changed during the watch.
func (w Watch) EarliestFileTime(now Timestamp) time.Time {
	return w.Since.Wall.Add(min(0, w.Since.Stepped(now)) - fileClockLag)
}

// Connections has the TCP counters of a sandbox.
type Connections struct {
	// Opened counts the outgoing connections that have not failed, and Segments the segments that carried data or closed a connection.
	Opened   int64 `json:"opened"`
	Segments int64 `json:"segments"`
}

// SucceededSince reports whether an outgoing connection has succeeded since an earlier reading. Opened alone would also count an
// attempt that never got an answer.
func (c Connections) SucceededSince(earlier Connections) bool {
	return c.Opened > earlier.Opened && c.Segments > earlier.Segments
}

// Halt asks a worker to stop a container of a failed release, unless the container's image has left a [Trace]. No instance starts
// while the request stands.
type Halt struct {
	Container string `json:"container"`
	// GoodImages has the images of the good revision, as in [Watch.Image].
	GoodImages []string `json:"goodImages,omitempty"`
	// Since is when the container's image first started in another pod that shares a lasting volume, or zero. The changes since then
	// count too.
	Since Timestamp `json:"since,omitzero"`
}

// SearchResult is how far a worker has come with a [Halt].
type SearchResult uint8

const (
	// NotSearched means that no search has ended.
	NotSearched SearchResult = iota
	// NoTraceYet means that a search has found nothing, but that the container was still running.
	NoTraceYet
	// NoTrace means that the new image has stopped without leaving a trace, or has never started.
	NoTrace
	// FoundTrace means that [Watch.Trace] has the answer.
	FoundTrace
)
