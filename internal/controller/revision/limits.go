package revision

import "time"

// When a trial passes or fails.
const (
	// trialPeriod is how long a revision can still fail after the last pod got it.
	trialPeriod = 10 * time.Minute
	// A container fails its revision with maxCrashes within crashWindow, or with CreateAttempts that have all failed.
	maxCrashes     = 3
	crashWindow    = 10 * time.Minute
	CreateAttempts = 3
	// DefaultDeadline applies where no field sets one. It is a Deployment's default.
	DefaultDeadline = 10 * time.Minute
	// maxStartup limits the recorded start time of a revision, which may have included an outage.
	maxStartup = 30 * time.Minute
)

// When a failed revision is tried again.
const (
	// The good revision serves for these times before the two retries.
	maxRetries                        = 2
	firstRetryDelay, secondRetryDelay = time.Minute, 10 * time.Minute
	// minRetryDeadline applies to the retry after a missed deadline.
	minRetryDeadline = time.Minute
	// injectionTime is how long a retry waits for a SidecarSet to reach a running pod.
	injectionTime = time.Minute
	// maxExtendedTrial limits the turn that a release gets because the good revision fails too.
	maxExtendedTrial = time.Hour
)

// When a pod waits for something that the good revision may not need.
const (
	// maxBlockedTime is how long the pod may be down.
	maxBlockedTime = 15 * time.Second
	// The release is resumed after a delay that doubles between these limits.
	resumeInitial, resumeMax = 30 * time.Second, time.Hour
)

const (
	// migrationTime is how long a container must run to have possibly migrated its data. Readiness says nothing about that,
	// because databases migrate before they are ready.
	migrationTime = 10 * time.Second
	// reloadTime is how long running containers must have been shown edited files for those to belong to their revision.
	reloadTime = 30 * time.Second
)
