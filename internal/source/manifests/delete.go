package manifests

import (
	"cmp"
	"fmt"
	"slices"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"nodelet.dev/nodelet/internal/apis"
	"nodelet.dev/nodelet/internal/apis/apps"
)

// Selection is what to delete. One of Refs, Inputs and App is set.
type Selection struct {
	Refs           []Ref
	Inputs         []*Manifest
	App            string
	IgnoreNotFound bool
	// ForgetWorkload, if set, deletes the stored state of a workload that is in no manifest, and reports whether there was one.
	ForgetWorkload func(apps.Key) (bool, error)
	// Kept, if set, returns those of some objects that the agent keeps without a manifest.
	Kept func([]Ref) []Ref
	// Terminating has the objects whose pods are still terminating, with the file that they came from. They count as
	// found although they are in no manifest.
	Terminating map[Ref]string
}

// Delete plans the removal of objects from their files. A file is removed with its last object.
func (d *Dir) Delete(s Selection) (*Plan, error) {
	plan := &Plan{dir: d}
	targets, missing := d.locate(s)
	missing = d.addTerminating(plan, s, plan.addKept(s, missing))
	for f := range targets {
		if s.App != "" {
			plan.Survivors = survivorsOf(f)
		}
	}
	if s.App != "" && len(targets)+len(plan.Changes) == 0 && !s.IgnoreNotFound {
		return nil, d.cannotDeleteError(s.App)
	}
	for _, f := range d.files {
		if refs, ok := targets[f]; ok {
			if err := plan.removeFrom(f, refs); err != nil {
				return nil, err
			}
		}
	}
	d.addBackupEdits(plan, func(edit) []edit { return nil })
	d.warnNonEmptyNamespaces(plan)
	d.warnOrphanedDependents(plan)
	if len(missing) > 0 {
		if err := d.resolveMissing(plan, s, missing); err != nil {
			return nil, err
		}
	}
	s.sort(plan.Changes)
	return plan, nil
}

// addKept records the selected objects that only the agent has, and returns the other missing objects.
func (p *Plan) addKept(s Selection, missing []Ref) []Ref {
	if s.Kept == nil || len(missing) == 0 {
		return missing
	}
	for _, ref := range s.Kept(missing) {
		p.recordDeleted(ref, nil)
		p.Deletions = append(p.Deletions, apps.Deletion{Object: apps.Key(ref)})
	}
	return filter(missing, func(r Ref) bool { return !p.deletedRefs[r] })
}

// addTerminating records the selected objects that an earlier deletion has left terminating, and returns the other
// missing ones. That deletion has also removed the rest of their input.
func (d *Dir) addTerminating(plan *Plan, s Selection, missing []Ref) []Ref {
	found := filter(missing, func(r Ref) bool { _, is := s.Terminating[r]; return is })
	for ref, origin := range s.Terminating {
		if s.App != "" && origin == d.appPath(s.App) && !d.Has(ref) {
			found = append(found, ref)
		}
	}
	slices.SortFunc(found, func(a, b Ref) int { return cmp.Compare(a.String(), b.String()) })
	for _, ref := range found {
		plan.recordDeleted(ref, nil)
	}
	if len(found) > 0 && len(s.Inputs) > 0 {
		return nil
	}
	return filter(missing, func(r Ref) bool { return !plan.deletedRefs[r] })
}

// Has reports whether an object is in any file.
func (d *Dir) Has(ref Ref) bool {
	return slices.ContainsFunc(d.filesWith(ref), func(f *Manifest) bool { return f.has(ref) })
}

// sort puts changes in the order in which the user gave the objects, followed by their dependents.
func (s *Selection) sort(changes []Change) {
	refs := slices.Clone(s.Refs)
	for _, in := range s.Inputs {
		refs = append(refs, in.refs...)
	}
	fromEnd := map[Ref]int{}
	for i, ref := range slices.Backward(refs) {
		fromEnd[ref] = len(refs) - i
	}
	slices.SortStableFunc(changes, func(a, b Change) int { return cmp.Compare(fromEnd[b.Object], fromEnd[a.Object]) })
}

// resolveMissing handles the selected objects that are in no file. It runs last because ForgetWorkload cannot be undone.
func (d *Dir) resolveMissing(plan *Plan, s Selection, missing []Ref) error {
	for _, f := range d.files {
		if err := f.firstErrorExcept(f.has); err != nil {
			return fmt.Errorf("cannot find %s, which may be in a file that must be corrected or removed first: %w", formatRefs(missing), err)
		}
	}
	workloads := filter(missing, func(r Ref) bool { return apis.WorkloadKind(r.Kind) == r.Kind })
	if s.ForgetWorkload != nil && (s.IgnoreNotFound || len(workloads) == len(missing)) {
		for _, ref := range workloads {
			name := types.NamespacedName{Namespace: ref.Namespace, Name: ref.Name}
			hadState, err := s.ForgetWorkload(apps.Key{Kind: ref.Kind, NamespacedName: name})
			if err != nil {
				return err
			}
			if hadState {
				plan.recordDeleted(ref, nil)
			}
		}
	}
	unknown := filter(missing, func(r Ref) bool { return !plan.deletedRefs[r] })
	if len(unknown) == 0 || s.IgnoreNotFound {
		return nil
	}
	verb := "is"
	if len(unknown) > 1 {
		verb = "are"
	}
	err := fmt.Errorf("%s %s in no manifest of %s", formatRefs(unknown), verb, d.path)
	if forgotten := filter(workloads, func(r Ref) bool { return plan.deletedRefs[r] }); len(forgotten) > 0 {
		return fmt.Errorf("%w; only the record of %s was removed", err, formatRefs(forgotten))
	}
	return err
}

// locate returns the selected objects by file, and those that are in none.
func (d *Dir) locate(s Selection) (targets map[*Manifest][]Ref, missing []Ref) {
	targets = map[*Manifest][]Ref{}
	add := func(ref Ref, files []*Manifest) bool {
		files = filter(files, func(f *Manifest) bool { return f.has(ref) })
		for _, f := range files {
			targets[f] = append(targets[f], ref)
		}
		return len(files) > 0
	}
	refs := slices.Clone(s.Refs)
	for _, in := range s.Inputs {
		refs = append(refs, in.identifyingRefs()...)
		// Other applications keep their copies of a shared object, such as a Namespace.
		own := filter(d.filesWith(in.refs...), func(f *Manifest) bool { return in.isVersionOf(f) || coversUnreconciledFile(in, f) })
		for _, ref := range in.refs {
			add(ref, own)
		}
	}
	for _, ref := range refs {
		if !add(ref, d.filesWith(ref)) {
			missing = append(missing, ref)
		}
	}
	for _, f := range d.files {
		if s.App != "" && f.name == d.appPath(s.App) {
			targets[f] = f.refs
		}
	}
	return targets, missing
}

// removeFrom plans the removal of objects from one file.
func (p *Plan) removeFrom(f *Manifest, refs []Ref) error {
	gone := map[Ref]bool{}
	rest := f
	for len(refs) > 0 {
		for _, ref := range refs {
			gone[ref] = true
			if !slices.Contains(p.Survivors, ref) {
				p.recordRemoval(f, ref)
			}
		}
		var err error
		if rest, err = join(f.name, filter(f.documents, func(part apis.RawDocument) bool { return !gone[refOfDocument(&part)] })); err != nil {
			return err
		}
		// An object that was skipped because its controller was present would start now. Kubernetes deletes such dependents.
		refs = filter(rest.refs, func(r Ref) bool { return rest.isReconciled(r) && !f.isReconciled(r) && !gone[r] })
	}
	if err := f.firstErrorExcept(func(r Ref) bool { return gone[r] }); err != nil {
		return fmt.Errorf("cannot change %s: correct or remove it first: %w", f.name, err)
	}
	e := edit{path: f.name, before: f.Data}
	if len(rest.refs) > 0 {
		e.after = rest.Data
	} else {
		p.Deletions = append(p.Deletions, apps.Deletion{Origin: f.name})
	}
	p.edits = append(p.edits, e)
	return nil
}

// warnNonEmptyNamespaces names the objects that a cluster would have deleted with their Namespace.
func (d *Dir) warnNonEmptyNamespaces(plan *Plan) {
	for _, c := range filter(plan.Changes, func(c Change) bool { return c.Object.Kind == apis.KindNamespace }) {
		var kept []Ref
		for _, f := range d.files {
			kept = append(kept, filter(f.refs, func(r Ref) bool {
				return r.Namespace == c.Object.Name && f.isReconciled(r) && !plan.deletedRefs[r]
			})...)
		}
		if len(kept) > 0 {
			plan.Warnings = append(plan.Warnings, fmt.Sprintf("deleting %s does not delete the objects in it: %s", c.Object, formatRefs(kept)))
		}
	}
}

// warnOrphanedDependents names the exported objects in other files that the agent skips only while their controller is present.
func (d *Dir) warnOrphanedDependents(plan *Plan) {
	var orphans []Ref
	for _, o := range objectsOf(d.files) {
		owner, ref := metav1.GetControllerOfNoCopy(o), refOf(o)
		if owner != nil && plan.deletedRefs[NewRef(owner.Kind, ref.Namespace, owner.Name)] && !plan.deletedRefs[ref] {
			orphans = append(orphans, ref)
		}
	}
	if len(orphans) > 0 {
		plan.Warnings = append(plan.Warnings, "dependents in other files are not deleted, and run without their controller: "+formatRefs(orphans))
	}
}
