package pod

import "time"

// Before a pod goes back to an older image, a check compares its data with a baseline. Only a pod without a [DataChange] goes back.

// Baseline is the state from before an image first started in one container of a workload or SidecarSet. It covers the consecutive runs
// of that image, and is on disk before the image starts.
type Baseline struct {
	// Image is the ID of the image, or its name if the ID is unknown. After is the image that the container ran before, or "".
	Image string `json:"image"`
	After string `json:"after,omitempty"`
	// IsPlaceholder means that Image only fills the idle slot of a hot upgrade. It is not the After of the next image.
	IsPlaceholder bool `json:"placeholder,omitempty"`
	// Since is just before the image first started, or an earlier [CheckRequest.Since].
	Since Timestamp `json:"since,omitzero"`
	// SandboxID is the sandbox whose connections have yet to be counted, or "". Counters are its counters from before the image
	// started there. Counters that were lost are zero, so that every connection of the sandbox counts.
	SandboxID string      `json:"sandboxID,omitempty"`
	Counters  Connections `json:"baseline,omitzero"`
	// CountBefore is the ID of the instance whose start has yet to read Counters, or "".
	CountBefore string  `json:"baselineBefore,omitempty"`
	Listing     Listing `json:"listing,omitzero"`
	// Change is the first change that was found.
	Change DataChange `json:"trace,omitzero"`
}

// Listing identifies the entries in the top directories of a container's lasting volumes. It is zero in a baseline of nodelet 0.6.0, for
// which only the mtime of a directory counts.
type Listing struct {
	// Before is the ID of the image's first instance, whose start reads Hashes. Hashes has a hash for each mount, unless it was lost.
	Before string `json:"before"`
	Hashes string `json:"hashes,omitempty"`
}

// fileClockLag is the longest tick of the kernel. Files are stamped with the time of the last tick.
const fileClockLag = 10 * time.Millisecond

// EarliestFileTime returns the earliest time that a file can have if it was changed after the baseline.
func (b Baseline) EarliestFileTime(now Timestamp) time.Time {
	return b.Since.Wall.Add(min(0, b.Since.Stepped(now)) - fileClockLag)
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

// CheckRequest asks a worker to check a container of a failed release for a [DataChange], and to stop the container if there is none.
// No instance starts while the request stands.
type CheckRequest struct {
	Container string `json:"container"`
	// GoodImages has the container's images in the good revision, as in [Baseline.Image].
	GoodImages []string `json:"goodImages,omitempty"`
	// Since is when the container's image first started in another pod that shares a lasting volume, or zero. The changes since then
	// count too. Listing belongs to that start.
	Since   Timestamp `json:"since,omitzero"`
	Listing Listing   `json:"listing,omitzero"`
	// RetriedAt is set in a retry. Earlier starts in other pods do not count, because the good revision has served on their data.
	RetriedAt Timestamp `json:"-"`
}

// CheckResult is how far a worker has come with a [CheckRequest].
type CheckResult uint8

const (
	// NotChecked means that no check has ended.
	NotChecked CheckResult = iota
	// NoChangeYet means that a check has found nothing, but that the container was still running.
	NoChangeYet
	// NoChange means that the new image has stopped without changing data, or has never started.
	NoChange
	// FoundChange means that [Baseline.Change] has the answer.
	FoundChange
)
