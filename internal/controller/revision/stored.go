package revision

import (
	"encoding/json"
	"slices"
	"strings"

	"nodelet.dev/nodelet/internal/apis/apps"
	"nodelet.dev/nodelet/internal/pod"
)

// This file reads the release states that earlier nodelet versions have stored.

// storedNoRollback is the name under which nodelet 0.5.0 and earlier stored the state NoRollback. They stored Postponed as Restored
// with [Failure.Waiting].
const storedNoRollback = "Held"

// UnmarshalJSON reads a release state that this or any earlier nodelet version has stored.
func (rs *ReleaseState) UnmarshalJSON(text []byte) error {
	type plain ReleaseState
	if err := json.Unmarshal(text, (*plain)(rs)); err != nil {
		return err
	}
	if f := rs.Failure; f != nil && f.Changed == nil { // earlier versions stored only the text
		for _, change := range f.Changes {
			f.Changed = append(f.Changed, apps.Change{What: change})
		}
	}
	switch {
	case rs.State == storedNoRollback:
		rs.State = NoRollback
	case rs.State == Restored && rs.Failure != nil && rs.Failure.Waiting:
		rs.State = Postponed
	case rs.State == Settled:
		return rs.inferState(text)
	}
	return nil
}

// inferState finds the state of a release state from a nodelet version that had no named states. A release that has failed under that
// version gets no retry, so that the upgrade of nodelet restarts no pod.
func (rs *ReleaseState) inferState(text []byte) error {
	var earlier struct {
		Probation struct{ Since pod.Timestamp }
		Failure   struct{ Suspects map[string]string }
	}
	if err := json.Unmarshal(text, &earlier); err != nil {
		return err
	}
	switch last := len(rs.Good) - 1; {
	case rs.Failure != nil:
		rs.adoptFailure(len(rs.Migrated) > 0)
		for key, version := range earlier.Failure.Suspects {
			if name, isSet := strings.CutPrefix(key, "/sidecarset/"); isSet {
				rs.Failure.addSetVersion(name, version)
			}
		}
	case !earlier.Probation.Since.IsZero() && last > 0 && rs.Good[last].Template == rs.Desired.Template:
		rs.State, rs.Release.WasAvailable = Trial, true
		rs.Good, rs.Candidate = rs.Good[:last:last], new(rs.Good[last])
	}
	return nil
}

// adoptFailure sets the state for a failure that an earlier nodelet version has recorded.
func (rs *ReleaseState) adoptFailure(mayHaveMigrated bool) {
	switch {
	case mayHaveMigrated:
		rs.State, rs.NoRollbackReason = NoRollback, dataMigrated // the next call of Judge finds the exact reason
	case rs.Failure.Waiting:
		rs.State = Postponed
	default:
		rs.State = Restored
	}
	if !rs.Failure.Waiting {
		rs.Release = release{Retries: maxRetries, WasAvailable: true}
	}
}

// FromEarlierVersion returns a release state for a workload or SidecarSet for which an earlier nodelet version stored no release state.
// good lists the templates that have been available, oldest first; [Judge] later takes their images and values from the running
// containers. failure may be nil.
func FromEarlierVersion(good []string, pods []Pod, failure *Failure) (rs ReleaseState) {
	// These pods may have migrated their data, because no record says how long they have run.
	var unknown []string
	for _, p := range pods {
		if !slices.Contains(good, p.Template) && p.hasData() {
			unknown = append(unknown, p.name())
		}
	}
	for _, template := range good {
		if !rs.IsProven(template) {
			rs.Good = append(rs.Good, Revision{Template: template, Adopted: true, MigratedIn: unknown})
		}
	}
	if len(good) > 0 && failure != nil {
		rs.Failure = failure
		// Assume a migration until Judge has checked that a rollback is allowed.
		rs.adoptFailure(true)
	}
	return rs
}

// FromRunning returns a release state whose good revision is what a pod is running.
func FromRunning(p Pod) ReleaseState {
	return ReleaseState{Good: []Revision{{Template: p.Template, Containers: withStartsOf(&p, nil), Adopted: true}}}
}
