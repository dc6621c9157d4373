package revision

// State says how far the release of the desired revision has come. docs/rollbacks.md explains the states to users, and
// a test compares the table in README.md with [transitions].
type State string

// The states. [ReleaseState.ActionFor] decides what each pod starts from. As a rule, that is the good revision in Restored and
// Postponed, and otherwise the desired revision once the rollout has reached the pod.
const (
	// Settled means that no release is on trial. A crash of the good revision causes no rollback.
	Settled State = ""
	// Trial means that the pods run a release that can still fail.
	Trial State = "Trial"
	// NoRollback means that the pods that have the release keep it although it is not working. That may be an outage, or only a
	// failed surge pod, or a first install that is still starting; no_rollback.go has the reasons. The other pods keep the good
	// revision.
	NoRollback State = "NoRollback"
	// Restored means that the release has failed, and that the pods start from the good revision instead.
	Restored State = "Restored"
	// Retry means that the pods run the failed release again. Unlike a Trial, a Retry fails at the first crash.
	Retry State = "Retry"
	// Postponed means that the release cannot start yet, for example because its image cannot be pulled. The release has not
	// failed. The pods start from the good revision meanwhile.
	Postponed State = "Postponed"
)

// String returns the name that users see.
func (s State) String() string {
	if s == Settled {
		return "Settled"
	}
	return string(s)
}

// event is something that has happened to the release or to the good revision. events.go derives the events from the pods.
// Their values are the wording of the guide's table.
type event string

const (
	noEvent event = ""

	newRelease                   event = "a new release begins"
	releaseBecameAvailable       event = "the first pod becomes available with the release"
	releasePassed                event = "the release passes its trial"
	releaseFailed                event = "the release fails"
	releaseFailedWithoutRollback event = "the release fails, and must not be rolled back"
	firstInstallIsStarting       event = "the release is a first install, which has no trial"
	copyHasNoRoom                event = "the release fails without starting, because its copy has no room"
	releaseCannotStart           event = "the release cannot start yet"
	rollbackBecameAllowed        event = "the reason against a rollback ends"
	releaseMigratedLate          event = "a pod that has yet to go back may have migrated data"
	goodRevisionServed           event = "the good revision has served until the next retry is due"
	goodRevisionFailed           event = "the good revision fails too"
	postponementEnded            event = "the waiting time is over"
)

// step is a change to the release state that comes with a transition. judge.do carries it out.
type step int

const (
	// beginRelease forgets the failure and the retries of the previous release. If a pod has been available with the previous
	// release, and that release has not failed since, it becomes the good revision; see [ReleaseState.CrashedLate].
	beginRelease step = iota
	// recordCandidate stores what the available pod runs as the candidate, and ends the failure.
	recordCandidate
	// settle makes the candidate the good revision.
	settle
	// recordFailure stores the cause of the failure or of the wait, drops the candidate, and plans the retries.
	recordFailure
	// refuse takes away the retries of a release whose copy has no room, because each retry would stop the good revision in vain.
	refuse
	// countRetry uses up one of the two retries.
	countRetry
	// extendTrial keeps the release from failing until it has run for twice as long as before its last failure.
	extendTrial
	// tryNewerFiles gives the good revision's next start the mounted files that its running containers last saw.
	tryNewerFiles
	// endWait forgets the cause of the wait, and doubles the next waiting time.
	endWait
)

// transition is the result of an event. If it changes the state or begins a new release, the crashes are counted from zero, and the
// timers start again.
type transition struct {
	next  State
	steps []step
}

func to(next State, steps ...step) transition { return transition{next, steps} }

// stateAndEvent selects a transition.
type stateAndEvent struct {
	state State
	event event
}

// transitions returns all transitions. A state ignores the events for which it has no row.
func transitions() map[stateAndEvent]transition {
	return map[stateAndEvent]transition{
		{Settled, newRelease}: to(Trial, beginRelease),

		{Trial, newRelease}:                   to(Trial, beginRelease),
		{Trial, releaseBecameAvailable}:       to(Trial, recordCandidate),
		{Trial, releasePassed}:                to(Settled, settle),
		{Trial, releaseFailed}:                to(Restored, recordFailure),
		{Trial, releaseFailedWithoutRollback}: to(NoRollback, recordFailure),
		{Trial, firstInstallIsStarting}:       to(NoRollback),
		{Trial, copyHasNoRoom}:                to(Restored, recordFailure, refuse),
		{Trial, releaseCannotStart}:           to(Postponed, recordFailure),

		{NoRollback, newRelease}:             to(Trial, beginRelease),
		{NoRollback, releaseBecameAvailable}: to(Trial, recordCandidate),
		{NoRollback, rollbackBecameAllowed}:  to(Restored),
		{NoRollback, releaseCannotStart}:     to(Postponed), // it came from Postponed, and the reason against a rollback has ended

		{Restored, newRelease}:             to(Trial, beginRelease),
		{Restored, releaseBecameAvailable}: to(Trial, recordCandidate), // before that pod could go back
		{Restored, releaseMigratedLate}:    to(NoRollback),
		{Restored, goodRevisionServed}:     to(Retry, countRetry),
		{Restored, goodRevisionFailed}:     to(Trial, extendTrial, tryNewerFiles),

		{Retry, newRelease}:                   to(Trial, beginRelease),
		{Retry, releaseBecameAvailable}:       to(Retry, recordCandidate),
		{Retry, releasePassed}:                to(Settled, settle),
		{Retry, releaseFailed}:                to(Restored, recordFailure),
		{Retry, releaseFailedWithoutRollback}: to(NoRollback, recordFailure),
		{Retry, copyHasNoRoom}:                to(Restored, recordFailure, refuse),
		{Retry, releaseCannotStart}:           to(Postponed, recordFailure),

		{Postponed, newRelease}:             to(Trial, beginRelease),
		{Postponed, releaseBecameAvailable}: to(Trial, recordCandidate), // before that pod could go back
		{Postponed, releaseMigratedLate}:    to(NoRollback),
		{Postponed, postponementEnded}:      to(Trial, endWait),
	}
}

// StartsFromGood reports whether the pods start from the good revision instead of the desired revision.
func (rs *ReleaseState) StartsFromGood() bool { return rs.State == Restored || rs.State == Postponed }
