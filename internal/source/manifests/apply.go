package manifests

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"maps"
	"path/filepath"
	"slices"
	"strings"
	"unicode"

	apiequality "k8s.io/apimachinery/pkg/api/equality"

	"nodelet.dev/nodelet/internal/apis"
	"nodelet.dev/nodelet/internal/apis/apps"
	"nodelet.dev/nodelet/internal/apis/objects"
	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/source"
)

// ApplyOptions select what Apply may replace.
type ApplyOptions struct {
	// App, a DNS subdomain, is the value of --name. If set, all inputs are installed in one file as a named
	// application.
	App string
	// PruneApp allows deleting the objects of that file which the inputs lack. Prune allows it for other replaced files.
	Prune, PruneApp bool
	// IsPiped means that an input came through a pipe, whose end does not show that the input is complete.
	IsPiped bool
	// PodAPIAccess is the setting of that name, for warnings.
	PodAPIAccess bool
	// JoinsCluster is as in [source.Checks].
	JoinsCluster bool
	// Undo means that the input is an earlier manifest of App.
	Undo bool
	// Secrets has what the checks of changed Secrets need.
	Secrets SecretOptions
	// Releases, if set, lets the apply keep the manifests that it replaces, for an undo to their releases.
	Releases *Releases
	// CheckReferences, if set, rejects inputs that break a reference.
	CheckReferences source.ReferenceCheck
	// InstallOf, if set, returns the progress of a file's first install. Otherwise that install counts as having succeeded.
	InstallOf func(path string) apps.Install
	// IsReleaseFailing, if set, reports whether the installed version of an object has failed or is not rolled out. isNew means
	// that it is no update of a workload, so that any failure counts. An error means that the answer is unknown.
	IsReleaseFailing func(ref Ref, isNew bool) (bool, error)
	// HasFailed, if set, reports whether the installed version of a hook is known to have failed or crashed.
	HasFailed func(hook Ref) bool
}

// applier plans one apply.
type applier struct {
	ApplyOptions

	dir      *Dir
	inputs   []*Manifest
	inputOf  map[Ref]*Manifest         // maps each object that the agent acts on to the input that defines it
	versions map[*Manifest][]*Manifest // maps each input to the installed files that it updates
	replaced []*Manifest
	// carriedOver are the kept objects, which the user's inputs lack and upgradeInputs adds to them.
	carriedOver []Ref
}

// Apply plans the installation of inputs. They replace the files that hold their objects.
func (d *Dir) Apply(inputs []*Manifest, o ApplyOptions) (*Plan, error) {
	a := applier{ApplyOptions: o, dir: d, inputs: inputs, versions: map[*Manifest][]*Manifest{}}
	plan := &Plan{dir: d}
	// These steps rewrite the inputs into the files that the agent will get.
	for _, step := range []func(*Plan) error{a.index, a.upgradeInputs, a.keepPresentValues, a.markChangedSecrets, a.markRestored} {
		if err := step(plan); err != nil {
			return nil, err
		}
	}
	matched := a.match()
	for _, f := range d.files {
		if matched[f] || a.isApp(f) {
			a.replaced = append(a.replaced, f)
		} else if broken := f.Errors(); len(broken) > 0 {
			plan.Warnings = append(plan.Warnings, fmt.Sprintf(
				"%s is left untouched, and any last good objects of it take precedence until it is corrected or removed: %s",
				f.name, broken[0].Message))
		}
	}
	if err := a.compare(plan); err != nil {
		return nil, err
	}
	kept := slices.Concat(a.inputs, filter(d.files, func(f *Manifest) bool { return !slices.Contains(a.replaced, f) }))
	if err := errors.Join(a.checkRatcheted(plan, inputs), a.checkHazards(plan, kept), a.checkCustomFields(kept)); err != nil {
		return nil, err
	}
	if err := a.prune(plan, kept); err != nil {
		return nil, err
	}
	if err := a.checkTogether(plan, kept); err != nil {
		return nil, err
	}
	plan.Installed, plan.Kept, plan.Inputs = objectsOf(d.files), objectsOf(kept[len(a.inputs):]), objectsOf(a.inputs)
	plan.InstalledStoredOnly, plan.InputStoredOnly = storedOnlyOf(d.files), storedOnlyOf(a.inputs)
	plan.NewTemplates = newTemplates(plan.Installed, plan.Inputs)
	plan.Unsupported = Unsupported(inputs)
	plan.warnLabelConflicts()
	plan.addCompatWarnings(plan.InputStoredOnly, storedOnlyOf(kept[len(a.inputs):]), o.PodAPIAccess)
	if err := a.checkSecrets(plan); err != nil {
		return nil, err
	}
	a.assignFiles(plan)
	plan.noteServiceChanges()
	plan.compareValues()
	a.noteLoneHooks(plan)
	d.addBackupEdits(plan, func(e edit) []edit { return a.backup(plan, e) })
	a.keepReleases(plan)
	if o.Undo {
		plan.moveBackupLast()
	}
	return plan, nil
}

// checkTogether returns why the agent would reject the manifests that the directory has after the apply.
func (a *applier) checkTogether(plan *Plan, kept []*Manifest) error {
	before, after := objectsOf(a.dir.files), objectsOf(kept)
	// A directory that already exceeds the limit must not block inputs without workloads.
	if err := source.CheckTotal(after); err != nil && slices.ContainsFunc(objectsOf(a.inputs), isWorkload) {
		return err
	}
	if err := source.CheckData(before, after); err != nil || a.CheckReferences == nil {
		return err
	}
	// A claim that the release drops counts as removed even if its policy keeps it, as it does in a delivered file.
	after = slices.DeleteFunc(after, func(o objects.Object) bool {
		return apis.KindOf(o) == objects.Claim && slices.Contains(a.carriedOver, refOf(o))
	})
	var errs []error
	var replacedClaims error
	for _, broken := range a.CheckReferences(append(before, storedOnlyOf(a.dir.files)...), append(after, storedOnlyOf(kept)...)) {
		switch {
		case broken.IsWarning:
			plan.Warnings = append(plan.Warnings, broken.Message)
		case broken.To.Kind == objects.Claim && a.Undo: // no other file could allow it
			return fmt.Errorf("%s; to annotate the earlier manifest, apply an edited copy of it from %s.*",
				broken.Message, filepath.Join(a.dir.path, "."+filepath.Base(a.dir.appPath(a.App))))
		case broken.To.Kind == objects.Claim:
			replacedClaims = errors.Join(replacedClaims, errors.New(broken.Message))
		case a.Undo: // it takes only one application
			plan.Warnings = append(plan.Warnings, "the agent applies this undo only when another file repairs or allows this: "+broken.Message)
		default:
			errs = append(errs, errors.New(broken.Message))
		}
	}
	if len(errs) > 0 {
		errs = append(errs, errors.New("if the other object changes too, apply both in one command; for two applications, omit --name"))
	}
	return errors.Join(append(errs, replacedClaims)...)
}

// prune records the objects of the replaced files that no kept manifest has.
func (a *applier) prune(plan *Plan, kept []*Manifest) error {
	for _, f := range a.replaced {
		if err := cmp.Or(a.checkReplace(f), a.checkEnd(f)); err != nil {
			return fmt.Errorf("cannot replace %s: %w", f.name, err)
		}
		for _, ref := range f.refs {
			if !slices.ContainsFunc(kept, func(m *Manifest) bool { return m.isReconciled(ref) || m.has(ref) && !f.isReconciled(ref) }) {
				plan.recordRemoval(f, ref)
			}
		}
	}
	return nil
}

// changesObjects reports whether the apply changes more than the formatting and order of a replaced file.
func (a *applier) changesObjects(path string) bool {
	return slices.ContainsFunc(a.replaced, func(f *Manifest) bool { return f.name == path && !slices.ContainsFunc(a.inputs, f.equivalent) })
}

// warnLabelConflicts warns if another copy of an applied Namespace contradicts it.
func (p *Plan) warnLabelConflicts() {
	_, conflicts := objects.NamespaceLabels(slices.Concat(p.Kept, p.Inputs))
	for _, c := range conflicts {
		if slices.Contains(p.Applied(), NewRef(c.Kind, "", c.Object.Name)) {
			p.Warnings = append(p.Warnings, c.Message)
		}
	}
}

// addCompatWarnings adds the warnings that depend on other objects, such as RBAC rules and the pods of an affinity. An
// installed workload gets one if the inputs cause it.
func (p *Plan) addCompatWarnings(inputs, kept []objects.Object, podAPIAccess bool) {
	others := slices.Concat(p.Kept, kept)
	all := slices.Concat(p.Inputs, inputs, others)
	known := source.CompatibilityWarnings(others, podAPIAccess)
	warnings := filter(source.CompatibilityWarnings(all, podAPIAccess), func(w objects.Problem) bool { return !slices.Contains(known, w) })
	installed := map[Ref]*apis.StoredOnlyObject{}
	for _, o := range objects.OfType[*apis.StoredOnlyObject](kept) {
		installed[refOf(o)] = o
	}
	for _, o := range objects.OfType[*apis.StoredOnlyObject](inputs) {
		if used := installed[refOf(o)]; used != nil {
			warnings = append(warnings, source.StoredOnlyConflict(used, o)...)
		}
	}
	p.Warnings = append(p.Warnings, objects.WarningMessages(warnings)...)
}

func storedOnlyOf(all []*Manifest) (out []objects.Object) {
	for _, m := range all {
		out = append(out, m.StoredOnly...)
	}
	return out
}

func objectsOf(all []*Manifest) (objects []objects.Object) {
	for _, m := range all {
		objects = append(objects, m.Objects...)
	}
	return objects
}

func isWorkload(o objects.Object) bool { return apis.TemplateOf(o) != nil }

// index fills inputOf, and merges the inputs of a named application into one.
func (a *applier) index(plan *Plan) error {
	a.inputOf = map[Ref]*Manifest{}
	var documents []apis.RawDocument
	for _, in := range a.inputs {
		for _, ref := range filter(in.refs, in.isReconciled) {
			switch first := a.inputOf[ref]; {
			case first == nil:
			case a.App != "" && (isHookCopy(first.byRef[ref], in.byRef[ref]) || isHookCopy(in.byRef[ref], first.byRef[ref])):
				plan.Notes = append(plan.Notes, fmt.Sprintf("%s: %s: %s", a.App, ref, source.SkippedHookCopy))
			default:
				return fmt.Errorf("cannot apply %s twice: it is in %s and in %s", ref, first.name, in.name)
			}
			a.inputOf[ref] = in
		}
		documents = append(documents, in.documents...)
	}
	if a.App == "" || len(a.inputs) == 1 {
		return nil
	}
	all, err := join(a.App, documents)
	if err != nil {
		return err
	}
	a.inputs = []*Manifest{all}
	return cmp.Or(all.err(), a.index(plan))
}

func (a *applier) isApp(f *Manifest) bool { return a.App != "" && f.name == a.dir.appPath(a.App) }

// match records the installed files that each input updates, and returns the files that the inputs replace.
func (a *applier) match() map[*Manifest]bool {
	replaced := map[*Manifest]bool{}
	for _, in := range a.inputs {
		for _, f := range a.dir.filesWith(in.refs...) {
			if in.isVersionOf(f) && (a.App == "" || len(f.reconciled) > 0) {
				a.versions[in] = append(a.versions[in], f)
				replaced[f] = true
			}
			replaced[f] = replaced[f] || coversUnreconciledFile(in, f)
		}
	}
	return replaced
}

// coversUnreconciledFile reports whether an input has all objects of a file that holds only unreconciled objects, such as an
// Ingress whose Deployment was deleted. A separate file with only a Namespace does not count.
func coversUnreconciledFile(in, f *Manifest) bool {
	return len(f.reconciled) == 0 && len(f.refs) > 0 && f.err() == nil && len(filter(f.refs, in.has)) == len(f.refs) &&
		!strings.HasSuffix(f.name, source.AppSuffix) &&
		(f.identifyingRefs()[0].Kind != apis.KindNamespace || filepath.Base(f.name) == fileName(in.name, 1))
}

// checkReplace returns why replacing a file would lose something that the user did not ask to delete.
func (a *applier) checkReplace(f *Manifest) error {
	supplied := func(r Ref) bool {
		return a.inputOf[r] != nil || !f.isReconciled(r) && slices.ContainsFunc(a.inputs, func(in *Manifest) bool { return in.has(r) })
	}
	if err := f.firstErrorExcept(supplied); err != nil {
		return fmt.Errorf("correct or remove it first: %w", err)
	}
	shared := formatRefs(filter(f.identifyingRefs(), supplied))
	if other, named := appOf(f.name); named && a.App != "" && other != a.App {
		return fmt.Errorf("%s belongs to the application %q", shared, other)
	}
	missing := filter(f.identifyingRefs(), func(r Ref) bool { return !supplied(r) })
	switch {
	case len(missing) > 0 && a.isApp(f) && !a.Prune && inOtherNamespaces(a.inputs[0], f):
		return fmt.Errorf("the application is installed in another namespace; check -n and --name, or use --prune to delete %s",
			formatRefs(missing))
	case len(missing) == 0, a.isApp(f) && a.PruneApp:
		return nil
	case !a.isApp(f) && !a.hasSuccessor(f):
		return fmt.Errorf("it has %s, but also %s, which may be another application; delete one or the other first", shared, formatRefs(missing))
	case !a.Prune:
		return fmt.Errorf("it also has %s, which the input lacks; add what is missing to the input, because --prune would delete it",
			formatRefs(missing))
	}
	return nil
}

// checkEnd refuses piped input that lacks the last object of an application's file, and has no new object of its kind. A program that
// fails halfway leaves such input, and Helm prints the migrations last. A failed hook does not count, because dropping it is a remedy.
func (a *applier) checkEnd(f *Manifest) error {
	if !a.isApp(f) || !a.IsPiped || a.Prune {
		return nil
	}
	in := a.inputs[0] // an application is one input
	for _, last := range slices.Backward(f.refs) {
		isReplaced := func(r Ref) bool { return r.Kind == last.Kind && !f.has(r) }
		switch {
		case slices.Contains(a.carriedOver, last):
		case in.has(last), slices.ContainsFunc(in.refs, isReplaced):
			return nil
		case a.HasFailed == nil || !apis.IsHook(f.byRef[last].Annotations()) || !a.HasFailed(last):
			return fmt.Errorf("the piped input may have been cut off, because it lacks the last object, %s; "+
				"to delete that object, add --prune", last)
		}
	}
	return nil
}

// inOtherNamespaces reports whether an input moves a file's application. That is usually a forgotten -n, or a second instance.
func inOtherNamespaces(in, f *Manifest) bool {
	keys := func(refs []Ref) (out []objects.Ref) {
		for _, r := range refs {
			out = append(out, objects.Ref(r))
		}
		return out
	}
	return objects.MovesNamespace(keys(filter(f.refs, f.isReconciled)), keys(in.refs))
}

// hasSuccessor reports whether some input updates this file and no other.
func (a *applier) hasSuccessor(f *Manifest) bool {
	return !slices.ContainsFunc(a.replaced, a.isApp) &&
		slices.ContainsFunc(a.inputs, func(in *Manifest) bool { return slices.Equal(a.versions[in], []*Manifest{f}) })
}

// compare records the result for each object of the inputs.
func (a *applier) compare(plan *Plan) error {
	installed := slices.Concat(a.replaced, a.dir.files)
	for _, in := range a.inputs {
		for _, ref := range in.refs {
			result := Created
			if i := slices.IndexFunc(installed, func(f *Manifest) bool { return f.has(ref) }); i >= 0 {
				before, after := installed[i].reconciled[ref], in.reconciled[ref]
				unchanged := installed[i].byRef[ref].Equal(in.byRef[ref])
				if before != nil && after != nil && !unchanged {
					errs := apis.ValidateUpdate(apis.DefaultObject(before), apis.DefaultObject(after))
					if len(errs) > 0 && !isRecreated(before, after) && ref.Kind != apis.KindSidecarSet { // admission reports the sets' faults together
						return fmt.Errorf("%s: cannot change %s: %w", in.name, ref, errs.ToAggregate())
					}
					unchanged = equalIgnoringOrigin(before, after)
				}
				result = "configured"
				if unchanged {
					result = Unchanged
				}
			}
			plan.Changes = append(plan.Changes, Change{Object: ref, Result: result, Skipped: !in.hasEffect(ref), Served: in.isServedByAPI(ref)})
		}
	}
	return nil
}

// equalIgnoringOrigin reports whether two objects are equal, wherever they come from.
func equalIgnoringOrigin(a, b objects.Object) bool {
	b, ok := b.DeepCopyObject().(objects.Object)
	if ok {
		b.GetAnnotations()[pod.OriginAnnotation] = a.GetAnnotations()[pod.OriginAnnotation]
	}
	return ok && apiequality.Semantic.DeepEqual(a, b)
}

// assignFiles chooses the target file of each input. Replaced files that are not overwritten are removed last.
func (a *applier) assignFiles(plan *Plan) {
	left, existingPaths := slices.Clone(a.replaced), maps.Clone(a.dir.existingPaths)
	var changed []*Manifest
	for _, in := range a.inputs {
		if i := slices.IndexFunc(left, func(f *Manifest) bool { return bytes.Equal(f.Data, in.Data) && a.mayOverwrite(in, f) }); i >= 0 {
			left = slices.Delete(left, i, i+1)
		} else {
			changed = append(changed, in)
		}
	}
	// Volumes are written first, so that no claim gets an empty directory before its volume arrives.
	// Services follow, because the agent accepts an undeclared targetPort only if the edit of the template is still to come.
	rank := func(in *Manifest) int {
		return slices.IndexFunc([]string{apis.KindPersistentVolume, apis.KindService, ""}, func(kind string) bool {
			return kind == "" || slices.ContainsFunc(in.refs, func(r Ref) bool { return r.Kind == kind })
		})
	}
	slices.SortStableFunc(changed, func(a, b *Manifest) int { return cmp.Compare(rank(a), rank(b)) })
	for _, in := range changed {
		e := edit{after: in.Data}
		if i := slices.IndexFunc(left, func(f *Manifest) bool { return a.mayOverwrite(in, f) }); i >= 0 {
			e.path, e.before = left[i].name, left[i].Data
			left = slices.Delete(left, i, i+1)
		} else if a.App != "" {
			e.path = a.dir.appPath(a.App)
		}
		for n := 1; e.path == ""; n++ {
			if path := filepath.Join(a.dir.path, fileName(in.name, n)); !existingPaths[path] {
				e.path, existingPaths[path] = path, true
			}
		}
		plan.edits = append(plan.edits, e)
	}
	for _, f := range left {
		plan.edits = append(plan.edits, edit{path: f.name, before: f.Data})
	}
}

// mayOverwrite reports whether an input may overwrite a replaced file. A file that loses an object to another input is not
// overwritten: the object must be in some file at every moment, or the agent would stop it.
func (a *applier) mayOverwrite(in, f *Manifest) bool {
	if a.App != "" {
		return a.isApp(f)
	}
	return (slices.Contains(a.versions[in], f) || len(a.versions[in]) == 0 && coversUnreconciledFile(in, f)) &&
		!slices.ContainsFunc(f.refs, func(r Ref) bool { return f.isReconciled(r) && a.inputOf[r] != nil && a.inputOf[r] != in })
}

// fileName returns the nth candidate name for a new file. It is never a name that the agent ignores.
func fileName(input string, n int) string {
	const stemBytesMax = 200 // leaves room for the name of the staged file
	stem, ext := filepath.Base(input), ".yaml"
	if HasExtension(stem) {
		ext = filepath.Ext(stem)
	}
	stem = strings.Map(func(r rune) rune {
		if unicode.IsPrint(r) {
			return r
		}
		return '-'
	}, strings.TrimLeft(strings.TrimSuffix(stem, ext), "./"))
	stem = cmp.Or(strings.ToValidUTF8(stem[:min(len(stem), stemBytesMax)], ""), "manifest")
	if n > 1 || strings.HasSuffix(stem+ext, source.AppSuffix) {
		return fmt.Sprintf("%s-%d%s", stem, n, ext)
	}
	return stem + ext
}

// HasExtension reports whether kubectl reads a file of this name from a directory.
func HasExtension(name string) bool {
	return slices.Contains([]string{".yaml", ".yml", ".json"}, filepath.Ext(name))
}
