package podsync

import (
	"time"
)

// Image is the result of a pull in the released podworkers.Runtime. New code uses runtime.Image.
type Image struct {
	Ref       string        // the resolved image
	SizeBytes int64         // zero if unknown
	Present   bool          // no pull was needed
	Took      time.Duration // of the pull
	Waited    time.Duration // of the pull, including the time in the queue
	// Instead is the registry error that made the pull fall back to the local image.
	Instead error
}
