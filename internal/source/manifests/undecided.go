package manifests

import (
	"fmt"
	"path/filepath"
	"slices"
	"strings"

	"nodelet.dev/nodelet/internal/apis/apps"
	"nodelet.dev/nodelet/internal/host/readlimit"
	"nodelet.dev/nodelet/internal/source"
)

// This file keeps the undecided manifests: those that an apply has replaced without an answer from the agent. Such a release may have
// failed, or it may have migrated the data, so neither it nor the previous manifest may be dropped. The history decides later. It
// identifies and orders the files by their digests, so a copy of the directory needs neither file times nor the same release numbers.

// undecidedMax is how many undecided manifests of an application are kept. Further applies overwrite the last one: if the agent has
// been down all along, only the first one has run.
const undecidedMax = 5

func undecidedPath(path string, n int) string {
	return filepath.Join(filepath.Dir(path), fmt.Sprintf(".%s.undecided-%d", filepath.Base(path), n))
}

// undecidedPaths returns the paths of a file's undecided manifests, newest first.
func (d *Dir) undecidedPaths(path string) (paths []string) {
	for n := undecidedMax; n > 0; n-- {
		if p := undecidedPath(path, n); d.existingPaths[p] {
			paths = append(paths, p)
		}
	}
	return paths
}

// keepUndecided returns the edit that keeps what e replaces. Like the copy of a release, it does not inherit a wider mode.
func (d *Dir) keepUndecided(e edit) edit {
	n := 1
	for n < undecidedMax && d.existingPaths[undecidedPath(e.path, n)] {
		n++
	}
	path := undecidedPath(e.path, n)
	return edit{path: path, after: e.before, backupOf: path}
}

func (d *Dir) removeUndecided(path string) (edits []edit) {
	for _, p := range d.undecidedPaths(path) {
		edits = append(edits, edit{path: p, backupOf: path})
	}
	return edits
}

// UndoTarget loads the manifest that a plain undo restores. The notes name the undecided manifests if it skips one that may have worked.
func (d *Dir) UndoTarget(app string, releases *Releases) (m *Manifest, notes []string, err error) {
	if m, err = d.Previous(app); err != nil {
		return nil, nil, err
	}
	if m, err = d.decide(app, m, releases); err != nil {
		notes = []string{fmt.Sprintf("%s: the undo skips what was replaced without an answer from the agent, although it may have worked; "+
			"to restore that instead, use nodelet apply --name %[1]s -f with %s. The outcome is still unknown: %v",
			app, strings.Join(d.undecidedPaths(d.appPath(app)), " or "), err)}
	}
	return m, notes, nil
}

// decide returns the undecided manifest that was last complete, unless the previous manifest was released after it. Otherwise it
// returns the previous manifest. An error means that this choice skips a manifest whose outcome is still unknown.
func (d *Dir) decide(app string, previous *Manifest, releases *Releases) (*Manifest, error) {
	path := d.appPath(app)
	if len(d.undecidedPaths(path)) == 0 || releases == nil {
		return previous, nil
	}
	h, err := releases.HistoryOf(path)
	if err != nil {
		return previous, err
	}
	undecided, err := d.loadUndecided(app)
	if err != nil {
		return previous, err
	}
	for _, r := range slices.Backward(h.Releases) {
		isReleased := func(m *Manifest) bool { return releases.isManifestOf(m, &r) }
		switch i, isComplete := slices.IndexFunc(undecided, isReleased), r.Result == apps.RolloutComplete; {
		case i >= 0 && isComplete:
			return undecided[i], err
		case i >= 0:
			if r.Result == apps.ReasonSuperseded { // it may have finished just before the agent stopped
				err = fmt.Errorf("release %d is %s in the history", r.Number, r.Result)
			}
			undecided = slices.DeleteFunc(undecided, isReleased) // only the latest outcome of a manifest counts
		case isReleased(previous) && (isComplete || !previous.hasFailed):
			return previous, err
		}
	}
	return previous, err
}

// loadUndecided leaves out an invalid manifest, which was no release, and the installed one, to which an undo would change nothing.
func (d *Dir) loadUndecided(app string) (all []*Manifest, _ error) {
	path := d.appPath(app)
	for _, p := range d.undecidedPaths(path) {
		data, err := readlimit.File(p, source.BytesMax)
		if err != nil {
			return nil, err
		}
		m, err := Load(app, data, "")
		if err == nil && !slices.ContainsFunc(d.files, func(f *Manifest) bool { return f.name == path && m.equivalent(f) }) {
			all = append(all, m)
		}
	}
	return all, nil
}
