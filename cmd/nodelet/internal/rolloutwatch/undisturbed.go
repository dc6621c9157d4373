package rolloutwatch

import (
	"fmt"
	"slices"

	"nodelet.dev/nodelet/internal/apis/agentapi"
	"nodelet.dev/nodelet/internal/apis/apps"
	"nodelet.dev/nodelet/internal/host/printable"
	"nodelet.dev/nodelet/internal/source/manifests"
)

// undisturbedNamesMax is how many objects the note names.
const undisturbedNamesMax = 3

// isUndisturbed reports whether a rollout is complete, and runs only containers from before the apply. That is no surprise
// after an edit that nodelet rolls out itself, such as a resize or the revert of a failed release, which is in effect without a restart.
func (w *Waiter) isUndisturbed(s agentapi.Rollout) bool {
	ref := manifests.NewRef(s.Kind, s.Namespace, s.Name)
	return keepsRunning(s) && s.LastStart.Before(w.AppliedAt) && !w.NewTemplates[ref] && !w.RestartedByValues[ref]
}

func keepsRunning(s agentapi.Rollout) bool {
	return !s.LastStart.IsZero() && !apps.RunsToCompletion(s.Kind)
}

// NotRestartedNotes returns a note if a successful wait would suggest that containers have started with a change, although they have
// not. That concerns the given readers of an edited ConfigMap or Secret, and all applied objects if none of them has restarted, as
// after a tag was pushed again.
func (w *Waiter) NotRestartedNotes(readers []manifests.Ref) []string {
	var applied []manifests.Ref
	for _, r := range w.rollouts {
		if keepsRunning(r.state) {
			applied = append(applied, r.ref)
		}
	}
	if slices.ContainsFunc(applied, func(ref manifests.Ref) bool { return !w.isUndisturbed(w.latest[ref]) }) {
		applied = nil
	}
	var names []string
	for _, ref := range slices.Concat(readers, applied) {
		s := w.latest[ref] // a pod that a scale-up has added does not make the other pods read an edit
		if keepsRunning(s) && s.OldestPodStart.Before(w.AppliedAt) && !w.RestartedByValues[ref] && !slices.Contains(names, ref.String()) {
			names = append(names, ref.String())
		}
	}
	if len(names) == 0 {
		return nil
	}
	const note = "nothing was restarted in %s; to make a program read edited values, run nodelet restart %s; " +
		"for a tag that was pushed again, run nodelet images pull IMAGE before that"
	toRestart := names[0]
	if len(names) > 1 {
		toRestart = "KIND/NAME"
	}
	return []string{fmt.Sprintf(note, printable.List(names, ", ", undisturbedNamesMax), toRestart)}
}
