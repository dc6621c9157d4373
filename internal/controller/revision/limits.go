package revision

import "time"

// When a trial passes or fails.
const (
	// trialPeriod is how long a release can still fail. It counts from the moment when all pods have the release and one of them is
	// available. At its end, a pod must be available for the release to pass.
	trialPeriod = 10 * time.Minute
	// A revision fails when one container has crashed maxCrashes times within crashWindow, and no pod is available with that
	// revision. The crashes of different containers and pods are not added up.
	maxCrashes  = 3
	crashWindow = 10 * time.Minute
	// SteadyPeriod is how long all pods must be ready to complete a rollout whose release has crashed after it was available.
	SteadyPeriod = time.Minute
	// CreateAttempts is how many attempts to create a container must fail for its revision to fail.
	CreateAttempts = 3
	// DefaultDeadline is how long a revision may take to become available if no field sets a deadline. It is a Deployment's default.
	DefaultDeadline = 10 * time.Minute
	// maxStartup limits the recorded start time of a revision, because that start may have included an outage.
	maxStartup = 30 * time.Minute
)

// When a failed release is tried again.
const (
	// maxRetries is the number of retries of one release. A release that has missed its deadline gets only the second retry, and so
	// waits for secondRetryDelay.
	maxRetries = 2
	// The good revision serves for firstRetryDelay before the first retry, and for secondRetryDelay before the second retry.
	firstRetryDelay, secondRetryDelay = time.Minute, 10 * time.Minute
	// minRetryDeadline is the shortest deadline of the retry that follows a missed deadline.
	minRetryDeadline = time.Minute
	// injectionTime is how long a retry waits for a SidecarSet to reach a running pod.
	injectionTime = time.Minute
	// maxExtendedTrial limits how long a release is kept from failing after the good revision has failed too.
	maxExtendedTrial = time.Hour
)

// When a pod waits for something that the good revision may not need, such as an image.
const (
	// maxBlockedTime is how long the pod may be down before the release is postponed.
	maxBlockedTime = 15 * time.Second
	// A postponed release is tried again after resumeInitial. That waiting time doubles with each postponement, up to resumeMax.
	resumeInitial, resumeMax = 30 * time.Second, time.Hour
)

// The copies of claims.
const (
	// MaxClaimTaskTime is how long the copy or the restore of a claim may keep a pod down.
	MaxClaimTaskTime = 10 * time.Minute
	// maxKeptCopies is how many unused copies a workload remembers for their removal. Only the user removes the older copies.
	maxKeptCopies = 10
)

const (
	// maxCheckTime is how long the report of a failure waits for the check that allows a rollback. It covers both passes and an
	// ordinary grace period. A later result still sends the pods back.
	maxCheckTime = 3 * time.Minute
	// reloadTime is how long edited files must have been mounted in running containers for the files to count as reloaded. They
	// are then recorded in [Revision.Mounted].
	reloadTime = 30 * time.Second
	// unprobedSecretsTime is how long a pod without a readiness probe must run before its Secret values count as working. Such a pod is
	// available before its program has tried a password.
	unprobedSecretsTime = time.Minute
)
