package revision

import (
	"encoding/json"
	"slices"
	"strings"

	"nodelet.dev/nodelet/internal/apis/apps"
	"nodelet.dev/nodelet/internal/pod"
)

// This file keeps the stored form of a history compatible with other nodelet versions, in both directions.

// storedNoRollback is the name under which the state NoRollback is stored.
const storedNoRollback = "Held"

// MarshalText stores a state under a name that every nodelet version with named states reads, so that a downgrade keeps the
// state. Those versions recognize Postponed as Restored with [Failure.Waiting].
func (s State) MarshalText() ([]byte, error) {
	switch s {
	case NoRollback:
		return []byte(storedNoRollback), nil
	case Postponed:
		return []byte(Restored), nil
	default:
		return []byte(s), nil
	}
}

// UnmarshalJSON reads a history that this or any earlier nodelet version has stored.
func (h *History) UnmarshalJSON(text []byte) error {
	type plain History
	if err := json.Unmarshal(text, (*plain)(h)); err != nil {
		return err
	}
	if f := h.Failure; f != nil && f.Changed == nil { // earlier versions stored only the text
		for _, change := range f.Changes {
			f.Changed = append(f.Changed, apps.Change{What: change})
		}
	}
	switch {
	case h.State == storedNoRollback:
		h.State = NoRollback
	case h.State == Restored && h.Failure != nil && h.Failure.Waiting:
		h.State = Postponed
	case h.State == Settled:
		return h.inferState(text)
	}
	return nil
}

// inferState finds the state of a history from a nodelet version that had no named states. A release that has failed under that
// version gets no retry, so that the upgrade of nodelet restarts no pod.
func (h *History) inferState(text []byte) error {
	var earlier struct {
		Probation struct{ Since pod.Timestamp }
		Failure   struct{ Suspects map[string]string }
	}
	if err := json.Unmarshal(text, &earlier); err != nil {
		return err
	}
	switch last := len(h.Good) - 1; {
	case h.Failure != nil:
		h.adoptFailure(len(h.Migrated) > 0)
		for key, version := range earlier.Failure.Suspects {
			if name, isSet := strings.CutPrefix(key, "/sidecarset/"); isSet {
				h.Failure.addSetVersion(name, version)
			}
		}
	case !earlier.Probation.Since.IsZero() && last > 0 && h.Good[last].Template == h.Desired.Template:
		h.State, h.Release.WasAvailable = Trial, true
		h.Good, h.Candidate = h.Good[:last:last], new(h.Good[last])
	}
	return nil
}

// adoptFailure sets the state for a failure that an earlier nodelet version has recorded.
func (h *History) adoptFailure(mayHaveMigrated bool) {
	switch {
	case mayHaveMigrated:
		h.State, h.NoRollbackReason = NoRollback, dataMigrated // the next call of Judge finds the exact reason
	case h.Failure.Waiting:
		h.State = Postponed
	default:
		h.State = Restored
	}
	if !h.Failure.Waiting {
		h.Release = release{Retries: maxRetries, WasAvailable: true}
	}
}

// FromEarlierVersion returns a history for a workload or SidecarSet for which an earlier nodelet version stored no history. good
// lists the templates that have been available, oldest first; [Judge] later takes their images and values from the running
// containers. failure may be nil.
func FromEarlierVersion(good []string, pods []Pod, failure *Failure) (h History) {
	// These pods may have migrated their data, because no record says how long they have run.
	var unknown []string
	for _, p := range pods {
		if !slices.Contains(good, p.Template) && p.hasData() {
			unknown = append(unknown, p.name())
		}
	}
	for _, template := range good {
		if !h.IsProven(template) {
			h.Good = append(h.Good, Revision{Template: template, Adopted: true, MigratedIn: unknown})
		}
	}
	if len(good) > 0 && failure != nil {
		h.Failure = failure
		// Assume a migration until Judge has checked that a rollback is allowed.
		h.adoptFailure(true)
	}
	return h
}

// FromRunning returns a history whose good revision is what a pod is running.
func FromRunning(p Pod) History {
	return History{Good: []Revision{{Template: p.Template, Containers: withStartsOf(&p, nil), Adopted: true}}}
}
