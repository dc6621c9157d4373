package revision

import "fmt"

// CopyStage says how far a [ClaimCopy] has come. The values are stored. Only [ClaimCopy.apply] changes a stage.
type CopyStage string

// The stages. No container mounts the claim in Copying and Restoring. The last four stages only serve to tell users what has happened.
const (
	// noCopy means that the claim has not been copied, or that the last copy no longer concerns the release.
	noCopy CopyStage = ""
	// Copying means that the old pod has stopped, and that the next pod waits for the copy.
	Copying CopyStage = "Copying"
	// Restorable means that the copy holds the good revision's data, and that nobody can have relied on newer data.
	Restorable CopyStage = "Restorable"
	// Restoring means that the release's pod has stopped, and that the next pod waits for the restore.
	Restoring CopyStage = "Restoring"
	// DataRestored means that the copy has become the claim.
	DataRestored CopyStage = "Restored"
	// Abandoned means that the copy is complete, but only serves to go back by hand.
	Abandoned CopyStage = "Abandoned"
	// CopyFailed means that the release should have got a copy, and has none.
	CopyFailed CopyStage = "CopyFailed"
	// RestoreFailed means that the copy is left to the user. It may have been exchanged with the claim all the same.
	RestoreFailed CopyStage = "RestoreFailed"
)

// copyEvent is something that has happened to the copy of a claim. claim_copy.go derives the events from the next pod, and
// claim_tasks.go from the results of tasks.
type copyEvent string

const (
	copyBegan           copyEvent = "the old pod has stopped, and the next pod has a new image"
	copyWasMissed       copyEvent = "a new image has started without a copy"
	copyWasCancelled    copyEvent = "the release is reverted or stopped during the copy"
	goodDataWasCopied   copyEvent = "the copy is complete, and a rollback may restore it"
	otherDataWasCopied  copyEvent = "the copy is complete, but must not be restored"
	copyTaskFailed      copyEvent = "the copy fails"
	newerDataIsReliedOn copyEvent = "somebody may rely on the newer data"
	restoreBegan        copyEvent = "the pod has stopped, and the next pod has other images"
	restoreSucceeded    copyEvent = "the restore succeeds"
	restoreTaskFailed   copyEvent = "the restore fails"
	copyWasForgotten    copyEvent = "the copy is erased, or no longer concerns the release"
)

// copyTransition is the result of an event.
type copyTransition struct {
	next CopyStage
	// resets means that the other fields of the ClaimCopy are cleared, because they describe a copy that is over.
	resets bool
}

// stageAndEvent selects a transition.
type stageAndEvent struct {
	stage CopyStage
	event copyEvent
}

// copyTransitions returns all transitions. Unlike a release, a copy ignores no event: a missing row is a bug in the caller.
func copyTransitions() map[stageAndEvent]copyTransition {
	return map[stageAndEvent]copyTransition{
		{noCopy, copyBegan}:     {next: Copying, resets: true},
		{noCopy, copyWasMissed}: {next: CopyFailed, resets: true},

		{Copying, goodDataWasCopied}:  {next: Restorable},
		{Copying, otherDataWasCopied}: {next: Abandoned},
		{Copying, copyTaskFailed}:     {next: CopyFailed},
		{Copying, copyWasCancelled}:   {next: noCopy, resets: true},

		{Restorable, restoreBegan}:        {next: Restoring},
		{Restorable, newerDataIsReliedOn}: {next: Abandoned},

		{Restoring, restoreSucceeded}:  {next: DataRestored},
		{Restoring, restoreTaskFailed}: {next: RestoreFailed},

		{DataRestored, copyBegan}:        {next: Copying, resets: true},
		{DataRestored, copyWasMissed}:    {next: CopyFailed, resets: true},
		{DataRestored, copyWasForgotten}: {next: noCopy, resets: true},

		{Abandoned, copyBegan}:        {next: Copying, resets: true},
		{Abandoned, copyWasMissed}:    {next: CopyFailed, resets: true},
		{Abandoned, copyWasForgotten}: {next: noCopy, resets: true},

		{CopyFailed, copyBegan}:        {next: Copying, resets: true},
		{CopyFailed, copyWasMissed}:    {next: CopyFailed, resets: true},
		{CopyFailed, copyWasForgotten}: {next: noCopy, resets: true},

		{RestoreFailed, copyBegan}:        {next: Copying, resets: true},
		{RestoreFailed, copyWasMissed}:    {next: CopyFailed, resets: true},
		{RestoreFailed, copyWasForgotten}: {next: noCopy, resets: true},
	}
}

// apply takes the transition for an event, and panics if there is none.
func (c *ClaimCopy) apply(e copyEvent) {
	t, ok := copyTransitions()[stageAndEvent{c.Stage.known(), e}]
	if !ok {
		panic(fmt.Sprintf("INV-47: the copy %q in the stage %q has no transition for the event %q", c.Name, c.Stage, e))
	}
	if t.resets {
		*c = ClaimCopy{}
	}
	c.Stage = t.next
}

// known returns the stage whose transitions apply. A stage that another nodelet version has stored has no effect on pods, and so counts
// as Abandoned.
func (s CopyStage) known() CopyStage {
	switch s {
	case noCopy, Copying, Restorable, Restoring, DataRestored, Abandoned, CopyFailed, RestoreFailed:
		return s
	}
	return Abandoned
}
