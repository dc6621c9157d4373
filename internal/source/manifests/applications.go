package manifests

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/apis"
	"nodelet.dev/nodelet/internal/apis/apps"
	"nodelet.dev/nodelet/internal/apis/kruise"
	"nodelet.dev/nodelet/internal/host/printable"
	"nodelet.dev/nodelet/internal/host/readlimit"
	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/source"
)

func (d *Dir) appPath(app string) string { return filepath.Join(d.path, app+source.AppSuffix) }

// appOf returns the application that a file holds.
func appOf(path string) (app string, ok bool) {
	return strings.CutSuffix(filepath.Base(path), source.AppSuffix)
}

// previousPath returns where the previous version of an application's file is kept. The agent ignores hidden files.
func previousPath(path string) string {
	return filepath.Join(filepath.Dir(path), "."+filepath.Base(path)+".previous")
}

// failedMark begins a previous manifest that an undo has replaced while it was failing, or while its outcome was unknown. Any later
// release is better than that.
const failedMark = "# This release has failed.\n"

// Application is a file in the manifest directory.
type Application struct {
	Name        string    `json:"name"`
	Path        string    `json:"path"`
	Namespaces  []string  `json:"namespaces,omitempty"`
	Objects     int       `json:"objects"`
	Updated     time.Time `json:"updated,omitzero"`
	HasPrevious bool      `json:"hasPrevious"`
	// Problem is the first error in the file.
	Problem string `json:"problem,omitempty"`

	// IsNamed means that the file was applied with a name.
	IsNamed bool `json:"-"`
	// Refs are the file's objects, and Images the images of their regular containers.
	Refs   []Ref    `json:"-"`
	Images []string `json:"-"`
}

// Applications lists the files that have objects or errors.
func (d *Dir) Applications() []Application {
	all := []Application{}
	for _, f := range d.files {
		_, isNamed := appOf(f.name)
		app := Application{
			Name: apps.ApplicationOf(f.name), Path: f.name, Namespaces: f.namespaces(), Objects: len(f.refs),
			HasPrevious: d.existingPaths[previousPath(f.name)], IsNamed: isNamed, Refs: f.refs, Images: f.images(),
		}
		if info, err := os.Stat(f.name); err == nil {
			app.Updated = info.ModTime().Truncate(time.Second)
		}
		if broken := f.Errors(); len(broken) > 0 {
			app.Problem = broken[0].Message
		}
		if isNamed || app.Objects > 0 || app.Problem != "" {
			all = append(all, app)
		}
	}
	return all
}

// images returns the distinct images of the regular containers of a file's workloads, Pods and SidecarSets, in their order.
func (m *Manifest) images() []string {
	var all corev1.PodSpec
	for _, ref := range m.refs {
		all.Containers = append(all.Containers, m.podSpecOf(ref).Containers...)
	}
	return pod.Images(&all)
}

// podSpecOf returns the pod spec of a workload, a Pod or a SidecarSet, and an empty spec for any other object.
func (m *Manifest) podSpecOf(ref Ref) *corev1.PodSpec {
	switch o := m.reconciled[ref].(type) {
	case nil:
	case *corev1.Pod:
		return &o.Spec
	case *kruise.SidecarSet:
		return &apis.SidecarSetAsPod(o).Spec
	default:
		if t := apis.TemplateOf(o); t != nil {
			return &t.Spec
		}
	}
	return &corev1.PodSpec{}
}

// ChangedImages returns the distinct images that containers would get if a manifest replaced the file of an application.
func (d *Dir) ChangedImages(app string, next *Manifest) (images []string) {
	installed := &Manifest{}
	if i := slices.IndexFunc(d.files, func(f *Manifest) bool { return f.name == d.appPath(app) }); i >= 0 {
		installed = d.files[i]
	}
	for _, ref := range next.refs {
		before := installed.podSpecOf(ref)
		for c := range pod.Containers(next.podSpecOf(ref)) {
			old, _ := pod.Find(before, c.Name)
			if isKept := old != nil && old.Image == c.Image; !isKept && !slices.Contains(images, c.Image) {
				images = append(images, c.Image)
			}
		}
	}
	return images
}

// Previous loads the manifest that an application had before the last apply that changed it.
func (d *Dir) Previous(app string) (*Manifest, error) {
	if err := d.checkUndo(app); err != nil {
		return nil, err
	}
	path := d.appPath(app)
	data, err := readlimit.File(previousPath(path), len(failedMark)+source.BytesMax)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, fmt.Errorf("the application %q has no previous manifest; to remove it, use nodelet delete --name %[1]s. "+
			"If a ConfigMap or Secret in another file has changed it, undo that application instead", app)
	} else if err != nil {
		return nil, fmt.Errorf("cannot read the previous manifest of the application %q: %w", app, err)
	}
	data, hasFailed := bytes.CutPrefix(data, []byte(failedMark))
	m, err := Load(app, data, "")
	if err != nil {
		return nil, fmt.Errorf("correct %s first: %w", previousPath(path), err)
	}
	m.hasFailed = hasFailed
	return m, nil
}

// checkUndo returns what to do instead of an undo, unless the application comes from apply --name.
func (d *Dir) checkUndo(app string) error {
	path := d.appPath(app)
	wasApplied := d.existingPaths[path] && d.existingPaths[previousPath(path)] // either file alone may be left from the move to git
	if file := d.fileFromGit(app); file != "" && !wasApplied {
		return undoInGitError(app, file)
	}
	if !d.existingPaths[path] && !d.existingPaths[previousPath(path)] {
		return d.cannotUndoError(app)
	}
	return nil
}

// CheckNotApplication returns an error that says how to delete an application, if one has the name.
func (d *Dir) CheckNotApplication(name string) error {
	switch {
	case strings.Contains(name, "/"):
	case d.existingPaths[d.appPath(name)]:
		return fmt.Errorf("%q is an application; to delete all its objects, use nodelet delete --name %s", name, printable.ShellWord(name))
	case d.fileOf(name) != "":
		return d.cannotDeleteError(name)
	}
	return nil
}

// addBackupEdits adds the edits that maintain the earlier manifests of the applications in a plan. backup returns those for an edit
// that overwrites an application.
func (d *Dir) addBackupEdits(plan *Plan, backup func(edit) []edit) {
	var edits []edit
	for _, e := range plan.edits {
		switch _, isApp := appOf(e.path); {
		case !isApp, e.before == nil: // after a file was removed by hand, the previous one may have the only copy of a password
		case e.after == nil:
			if d.existingPaths[previousPath(e.path)] {
				edits = append(edits, edit{path: previousPath(e.path), backupOf: e.path})
			}
			edits = slices.Concat(edits, d.removeUndecided(e.path), d.removeReleasesExcept(e.path, nil))
		default:
			edits = append(edits, backup(e)...)
		}
		edits = append(edits, e)
	}
	plan.edits = edits
}

// backup returns the edits that make the replaced manifest the previous one, unless there is a better one. An undo always swaps the
// two, so that a second one reverts it. If the outcome of the replaced release is unknown, an apply keeps both.
func (a *applier) backup(plan *Plan, e edit) []edit {
	if !a.changesObjects(e.path) {
		return nil
	}
	setPrevious := func(data []byte) []edit { return []edit{{path: previousPath(e.path), after: data, backupOf: e.path}} }
	app, _ := appOf(e.path)
	previous, err := a.dir.Previous(app)
	if err != nil || a.IsReleaseFailing == nil {
		return setPrevious(e.before)
	}
	target, errDecide := a.dir.decide(app, previous, a.Releases)
	installed := a.replaced[slices.IndexFunc(a.replaced, func(f *Manifest) bool { return f.name == e.path })]
	failing, err := a.failingObjects(installed, target)
	var edits []edit
	switch {
	case err == nil && len(failing) == 0:
		edits = setPrevious(e.before)
	case err != nil && target.hasFailed:
		edits = setPrevious(e.before) // without a mark even in an undo, because the installed release is the better one
	case a.Undo:
		edits = setPrevious(slices.Concat([]byte(failedMark), e.before))
	case target.hasFailed:
		edits = setPrevious(e.before)
	case err != nil:
		kept := a.dir.keepUndecided(e)
		edits = []edit{kept}
		plan.Notes = append(plan.Notes, fmt.Sprintf("%s: the outcome of the release that this one replaces is unknown because %v; "+
			"it is kept as %s, and rollout undo returns to it only if the history shows that it was complete", app, err, kept.path))
	default:
		if target != previous {
			edits = setPrevious(target.Data)
		}
		plan.Notes = append(plan.Notes, fmt.Sprintf(
			"%s: rollout undo will skip the release that this one replaces, which has not rolled out or has crashed since: %s",
			app, formatRefs(failing)))
	}
	if err == nil && errDecide == nil {
		edits = append(edits, a.dir.removeUndecided(e.path)...)
	}
	return edits
}

// failingObjects returns the objects that keep the installed release from working. A Job counts only if there is nothing else
// to judge by: a hook that matters also holds back a workload.
func (a *applier) failingObjects(installed, previous *Manifest) (failing []Ref, err error) {
	serves := slices.ContainsFunc(installed.refs, func(r Ref) bool {
		return r.Kind == apis.KindPod || r.Kind != "Job" && apis.WorkloadKind(r.Kind) != ""
	})
	for _, r := range filter(installed.refs, func(r Ref) bool { return r.Kind != "Job" || !serves }) {
		hasNoRevisions := r.Kind == "Job" || r.Kind == apis.KindPod
		isNew := !previous.has(r) || hasNoRevisions && !previous.byRef[r].Equal(installed.byRef[r])
		isFailing, err := a.IsReleaseFailing(r, isNew)
		if err != nil {
			return nil, err
		}
		if isFailing {
			failing = append(failing, r)
		}
	}
	return failing, nil
}

// moveBackupLast moves the edits of the earlier manifests to the end, so that an interrupted undo does not lose its target.
func (p *Plan) moveBackupLast() {
	isPrevious := func(e edit) bool { return e.backupOf != "" }
	previous := filter(p.edits, isPrevious)
	p.edits = append(slices.DeleteFunc(p.edits, isPrevious), previous...)
}
