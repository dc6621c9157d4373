package manifests

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"nodelet.dev/nodelet/internal/apis/apps"
	"nodelet.dev/nodelet/internal/apis/objects"
	"nodelet.dev/nodelet/internal/host/filetree"
	"nodelet.dev/nodelet/internal/host/readlimit"
	"nodelet.dev/nodelet/internal/source"
)

// This file keeps the manifests of an application's earlier releases, for rollout undo --to-revision. The agent numbers the releases
// and knows their outcomes, but has no manifests. So the apply that replaces a complete release copies its file under its number.
// The digest in the history proves that a file belongs to a number: the agent may have rejected the file, and its numbers begin
// again at 1 if it loses its state.

// keptReleasesMax is how many earlier manifests of an application are kept.
const keptReleasesMax = 5

// Releases is what the agent knows about the releases of the files.
type Releases struct {
	// HistoryOf returns the history of a file, or why it is unknown.
	HistoryOf func(path string) (*apps.History, error)
	// Digest computes [apps.Release.ManifestDigest].
	Digest func([]objects.Object) string
}

func (r *Releases) isManifestOf(m *Manifest, release *apps.Release) bool {
	return m.err() == nil && r.Digest(slices.Concat(m.Objects, m.UpgradeHooks)) == release.ManifestDigest
}

// releasePrefix begins the paths of a file's kept manifests. The agent ignores hidden files.
func releasePrefix(path string) string {
	return filepath.Join(filepath.Dir(path), "."+filepath.Base(path)+".release-")
}

func releasePath(path string, number int) string { return releasePrefix(path) + strconv.Itoa(number) }

// keepReleases adds the edits that keep the manifests which a plan replaces. They come first, so that an interruption loses none.
func (a *applier) keepReleases(plan *Plan) {
	var edits []edit
	for _, f := range a.replaced {
		_, isApp := appOf(f.name)
		isOverwritten := slices.ContainsFunc(plan.edits, func(e edit) bool { return e.path == f.name && e.after != nil })
		if a.Releases != nil && isApp && isOverwritten && a.changesObjects(f.name) {
			edits = append(edits, a.keepRelease(plan, f)...)
		}
	}
	plan.edits = append(edits, plan.edits...)
}

// keepRelease returns the edits that copy an installed file if its release is complete, and that remove the copies beyond the limit.
func (a *applier) keepRelease(plan *Plan, installed *Manifest) (edits []edit) {
	h, err := a.Releases.HistoryOf(installed.name)
	if err != nil {
		return nil // an apply needs no agent, and the copies stay as they are
	}
	copied := 0
	switch current := apps.LatestEdit(h.Releases); {
	case current == nil || !isWorthKeeping(current):
	case a.Releases.isManifestOf(installed, current):
		copied = current.Number
		// The copy may hold Secrets and outlives many edits, so it does not inherit a wider mode from the installed file.
		path := releasePath(installed.name, copied)
		edits = []edit{{path: path, after: installed.Data, backupOf: path}}
	case !a.dir.existingPaths[releasePath(installed.name, current.Number)]:
		plan.Notes = append(plan.Notes, fmt.Sprintf("%s: rollout undo cannot return to release %d, because %s has been edited since",
			h.Name, current.Number, installed.name))
	}
	kept := restorable(h, func(n int) bool { return n == copied || a.dir.existingPaths[releasePath(installed.name, n)] })
	return append(edits, a.dir.removeReleasesExcept(installed.name, kept[max(0, len(kept)-keptReleasesMax):])...)
}

func isWorthKeeping(r *apps.Release) bool {
	return r.Result == apps.RolloutComplete && r.ManifestDigest != ""
}

// restorable returns the numbers of the complete releases whose manifests are kept, oldest first.
func restorable(h *apps.History, isKept func(number int) bool) (numbers []int) {
	for i := range h.Releases {
		if r := &h.Releases[i]; isWorthKeeping(r) && isKept(r.Number) {
			numbers = append(numbers, r.Number)
		}
	}
	return numbers
}

// removeReleasesExcept returns the edits that remove the kept manifests of a file, except those of some releases.
func (d *Dir) removeReleasesExcept(path string, kept []int) (edits []edit) {
	for _, existing := range slices.Sorted(maps.Keys(d.existingPaths)) {
		suffix, hasPrefix := strings.CutPrefix(existing, releasePrefix(path))
		if n, err := strconv.Atoi(suffix); hasPrefix && err == nil && !slices.Contains(kept, n) {
			edits = append(edits, edit{path: existing, backupOf: path})
		}
	}
	return edits
}

// Restorable returns [apps.History.Restorable]. It reads no manifest, so it needs only access to their directory.
func Restorable(h *apps.History) (numbers []int, err error) {
	if _, isApp := appOf(h.Origin); !isApp || !filepath.IsAbs(h.Origin) {
		return nil, nil
	}
	numbers = restorable(h, func(n int) bool {
		_, statErr := os.Stat(releasePath(h.Origin, n))
		if statErr != nil && !errors.Is(statErr, fs.ErrNotExist) {
			err = fmt.Errorf("cannot list the kept manifests of the application %q: %w", h.Name, filetree.WithoutPath(statErr))
		}
		return statErr == nil
	})
	return numbers, err
}

// Release loads the manifest of one of an application's releases. isCurrent means that it is the installed file.
func (d *Dir) Release(app string, number int, releases *Releases) (m *Manifest, isCurrent bool, err error) {
	if err := d.checkUndo(app); err != nil {
		return nil, false, err
	}
	path := d.appPath(app)
	h, err := releases.HistoryOf(path)
	if err != nil {
		return nil, false, fmt.Errorf("cannot look up release %d of the application %q: %w", number, app, err)
	}
	kept := restorable(h, func(n int) bool { return d.existingPaths[releasePath(path, n)] })
	i := slices.IndexFunc(h.Releases, func(r apps.Release) bool { return r.Number == number })
	if i < 0 {
		return nil, false, fmt.Errorf("unable to find release %d in the history of the application %q; %s", number, app, choices(kept))
	}
	release := &h.Releases[i]
	isCurrent = release == apps.LatestEdit(h.Releases) &&
		slices.ContainsFunc(d.files, func(f *Manifest) bool { return f.name == path && releases.isManifestOf(f, release) })
	if !isCurrent {
		if !slices.Contains(kept, number) {
			return nil, false, fmt.Errorf("cannot restore release %d of the application %q: %s; %s", number, app, whyNotKept(release), choices(kept))
		}
		path = releasePath(path, number)
	}
	data, err := readlimit.File(path, source.BytesMax)
	if err != nil {
		return nil, false, fmt.Errorf("cannot read release %d of the application %q: %w", number, app, err)
	}
	if m, err = Load(app, data, ""); err != nil {
		return nil, false, fmt.Errorf("cannot restore %s: %w", path, err)
	}
	if !releases.isManifestOf(m, release) {
		return nil, false, fmt.Errorf("%s is not the manifest of release %d; if you want its content, apply it with --name %s", path, number, app)
	}
	return m, isCurrent, nil
}

// CheckUndoHooks refuses an undo that would run the target's hooks on the data of a newer release. That is so if a newer release was the
// last to run hooks, and if a return has gone back beyond the target since the target's hooks last ran.
func (d *Dir) CheckUndoHooks(app string, target int, releases *Releases) error {
	h, err := releases.HistoryOf(d.appPath(app))
	if err != nil {
		return nil // a plain undo needs no agent
	}
	first, order := map[string]int{}, map[int]int{} // a release is as old as the first release of its manifest
	for _, r := range h.Releases {
		first[r.ManifestDigest] = cmp.Or(first[r.ManifestDigest], r.Number)
		order[r.Number] = first[r.ManifestDigest]
		if r.ManifestDigest == "" { // a new build has the manifest of its predecessor
			order[r.Number] = order[r.Number-1]
		}
	}
	migrated, wasTakenBack := 0, false
	for _, r := range slices.Backward(h.Releases) {
		switch isOlder := order[r.Number] < order[target]; {
		case r.RanHooks && (order[r.Number] == order[target] || migrated == 0 && isOlder):
			return nil
		case r.RanHooks && migrated == 0:
			migrated = r.Number
		case len(r.SkippedHooks) > 0 && isOlder:
			wasTakenBack = true
		}
		if wasTakenBack && migrated > 0 {
			return fmt.Errorf("the undo to release %d would run its hooks on data that those of release %d have migrated; "+
				"apply its manifest to run them, or a copy without the hooks to skip them", target, migrated)
		}
	}
	return nil
}

// ReleaseOf returns the number of the latest release of an application that had a manifest, or 0 if that is unknown.
func (d *Dir) ReleaseOf(app string, m *Manifest, releases *Releases) int {
	h, err := releases.HistoryOf(d.appPath(app))
	if err != nil {
		return 0
	}
	for i := range slices.Backward(h.Releases) {
		if releases.isManifestOf(m, &h.Releases[i]) {
			return h.Releases[i].Number
		}
	}
	return 0
}

func whyNotKept(r *apps.Release) string {
	if r.Result != apps.RolloutComplete {
		return "its outcome is " + r.Result
	}
	return "its manifest is not kept"
}

func choices(kept []int) string {
	if len(kept) == 0 {
		return "no earlier release is kept for --to-revision"
	}
	return "--to-revision can restore " + FormatReleases(kept)
}

// FormatReleases lists the numbers of releases.
func FormatReleases(numbers []int) string {
	texts := make([]string, len(numbers))
	for i, n := range numbers {
		texts[i] = strconv.Itoa(n)
	}
	return strings.Join(texts, ", ")
}
