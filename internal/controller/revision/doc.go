// Package revision decides whether a release has failed, and which revision each pod starts from. Workloads and SidecarSets share
// these rules. The package is pure: it has no clock, goroutine or I/O.
//
// # Revisions
//
// A revision is everything that the containers of a pod start from: the template, the ID of each image, the ConfigMap values that
// the containers read, and which SidecarSets the pod has. Secrets are never stored, so every container starts with the current
// Secrets, also after a rollback.
//
// A release is a change of the template, or of a ConfigMap or Secret value that the containers read. If the pods restart on such a
// change, their template contains hashes of the values, and so changes too. A pod is available when it has stayed ready for a few
// seconds, or for minReadySeconds.
//
// Each workload has a [ReleaseState], and so has each SidecarSet (a set of injected sidecar containers) within a workload. Three
// revisions matter in a ReleaseState:
//
//   - The desired revision is what the manifests declare.
//   - The good revision is the last revision that worked. The node can start it without a manifest or a registry.
//   - The candidate is the desired revision as it was recorded from the first pod that was available with it. The candidate becomes
//     the good revision when the release passes its trial, or when the next release begins during that trial.
//
// When a container crashes, the node cannot know whether the release is at fault or something else, such as a database. So the node
// finds out by trying: it runs the good revision for a while, and then the release again. As soon as a pod is available with the
// release, the failure is no longer reported. But the release passes only after a trialPeriod without a crash, and until then one
// crash fails it again (recovery.go).
//
// A workload may name a claim that goes back together with its pod. claim_copy.go has those rules, and kept_copies.go says
// when a copy is removed.
//
// A release has two retries, with these exceptions. If it has missed its deadline, it gets only the second retry, after ten minutes.
// If it has failed while the annotation on-failure was Hold, it gets no retry, even after the annotation is removed. Nor does it
// after its claim was restored, or if the copy of its claim had no room.
//
// # One call
//
// The controllers call [Judge] whenever a pod or a manifest has changed, and when a timer that Judge has requested expires. Judge
//
//  1. reduces each pod to one value of health, such as starting, available or broken (health.go),
//  2. derives an event from those values, such as releaseFailed (events.go), and
//  3. takes the transition for the current state and that event (states.go).
//
// It repeats these steps until no event is left, and returns the new ReleaseState, which the caller stores. no_rollback.go has the reasons
// for which a failed release is not rolled back, data_check.go has the check that data is unchanged, and limits.go has every count and
// period. advice.go and secrets.go only serve messages. README.md lists the rules, and the transcripts in testdata show each at work.
//
// The caller then asks [ReleaseState.ActionFor] what each pod starts from (action.go). A rollback is not a mechanism of its own. The pod
// gets the good template by an ordinary update, together with directives. A pin makes a container start from a stored image ID and stored
// ConfigMap values. INV-44 in internal/INVARIANTS.md states what this guarantees.
//
// # An example
//
// A Deployment with the strategy Recreate has one pod, which has run the image web:1 for a week. The state is [Settled], and web:1
// is the good revision. At 12:00:00 the user applies web:2, which exits at once.
//
//	12:00:00  Input.Desired has a new template, which is the event newRelease. The state is now Trial, and ActionFor returns
//	          UseDesired, so the pod is replaced.
//	12:00:11  The container has crashed for the third time within crashWindow, so the pod is broken. With Recreate, the new image
//	          needs a check, which stopAndCheckContainers requests. The worker finds no change, findNoRollbackReason finds nothing else
//	          against a rollback, and the event is releaseFailed. The state is now Restored. The step recordFailure stores the cause,
//	          and ActionFor returns UseGood.
//	12:00:15  The pod is available with web:1, which starts the timer AvailableSince.
//	12:01:15  web:1 has served for firstRetryDelay, which is the event goodRevisionServed. The state is now Retry, and the pod gets
//	          web:2 again.
//	12:01:16  web:2 crashes. In a Retry the first crash fails the release, so the state is Restored again.
//	12:11:20  web:1 has served for secondRetryDelay. The second Retry fails in the same way.
//	12:11:21  The state is Restored, and no retry is left. web:1 serves until the user edits the manifest or restarts the workload.
//	          Both are the event newRelease, and the new release has two retries of its own.
//
// The example takes another course in these cases:
//
//   - web:2 is correct, and crashed only because its database was down. Then web:1 crashes three times too, which is the event
//     goodRevisionFailed. The state is Trial again, and web:2 cannot fail before it has run for twice as long as the last time. The two
//     revisions alternate in this way, without using up a retry, until the database is back. If web:2 is running then, the event
//     releaseBecameAvailable ends the failure, and after trialPeriod the event releasePassed settles it. If web:1 is running then, it
//     serves for firstRetryDelay, and the Retry succeeds.
//   - web:2 changes a file in a claim, or connects to its database, before it crashes. It may have migrated data, which web:1 may be
//     unable to read. The check finds that change, the event is releaseFailedWithoutRollback, and the state is
//     [NoRollback]. The pod keeps restarting with web:2. A container whose image is unchanged needs no check, so a release that
//     changes only a command is rolled back.
//   - The container can write to a lasting volume, and its command is sleep in only one of the two revisions. The release then begins
//     or ends a repair of the data, and the state is NoRollback too.
//   - The Deployment first tries the release in an extra pod, the surge pod. Then only that pod has web:2, and web:1 never stops
//     serving. There is nothing to roll back, so the state is NoRollback too, and the surge pod keeps restarting.
//   - web:2 is not on the node, and the pod is down while it waits for that image. This is not the fault of the release. After
//     maxBlockedTime the event is releaseCannotStart, and the state is [Postponed]. The pod runs web:1 meanwhile, and no retry is used.
//     This case is rare, because a workload normally stops a working pod only when its replacement can start. Until then no pod is on
//     trial, and the state stays Trial.
//   - web:2 works for an hour, and then begins to crash. The state has been Settled since 12:10, so nothing is rolled back.
package revision
