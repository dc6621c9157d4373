package manifests

import (
	"bytes"
	"errors"
	"fmt"
	"slices"

	"k8s.io/apimachinery/pkg/util/sets"

	"nodelet.dev/nodelet/internal/apis"
	"nodelet.dev/nodelet/internal/apis/objects"
	"nodelet.dev/nodelet/internal/host/printable"
	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/source"
)

// This file has the checks that refuse only a new value. A value that is installed, or that an undo restores, gets a warning, so that
// an application from before the check can be released again.

// checkRatcheted returns the ratcheted errors that the agent would not tolerate. inputs have the user's line numbers.
func (a *applier) checkRatcheted(plan *Plan, inputs []*Manifest) (err error) {
	for _, in := range inputs {
		for _, r := range in.Ratcheted {
			installed := r.Object
			if r.Object != nil && !a.Undo {
				installed = a.installedVersion(refOf(r.Object))
			}
			errs, warnings := r.Judge(installed, a.JoinsCluster)
			plan.Warnings = append(plan.Warnings, objects.WarningMessages(warnings)...)
			for _, p := range errs {
				err = errors.Join(err, errors.New(p.Message))
			}
		}
	}
	if err != nil && a.Undo {
		return fmt.Errorf("%w; an earlier nodelet ignored that object, so correct it in the earlier manifest, and apply that manifest", err)
	}
	return err
}

// installedVersion returns an object as the directory has it, or nil. Of several copies, the replaced one counts.
func (a *applier) installedVersion(ref Ref) objects.Object {
	files := slices.Concat(a.replaced, a.dir.files)
	for _, o := range append(objectsOf(files), storedOnlyOf(files)...) {
		if refOf(o) == ref {
			return o
		}
	}
	return nil
}

// markRestored adds [source.RestoredMark] to the input of an undo, if the agent needs the mark to accept it.
func (a *applier) markRestored(plan *Plan) error {
	if !a.Undo {
		return nil
	}
	in := a.inputs[0] // an undo has one input
	if len(in.Ratcheted) == 0 || bytes.HasPrefix(in.Data, []byte(source.RestoredMark)) {
		return nil
	}
	marked, err := in.withComment(source.RestoredMark)
	if err != nil {
		return err
	}
	a.inputs = []*Manifest{marked}
	return a.index(plan)
}

// checkCustomFields refuses the new unknown fields of custom resources, as kubectl does. The compatibility check warns of the others.
// kept are the manifests that the directory has after the apply.
func (a *applier) checkCustomFields(kept []*Manifest) (err error) {
	if a.Undo {
		return nil
	}
	schemas := source.SchemasOf(storedOnlyOf(kept))
	for _, o := range objects.OfType[*apis.StoredOnlyObject](storedOnlyOf(a.inputs)) {
		unknown := schemas.UnknownFields(o)
		if len(unknown) == 0 {
			continue
		}
		tolerated := sets.New[string]()
		if installed, _ := a.installedVersion(refOf(o)).(*apis.StoredOnlyObject); installed != nil {
			for _, path := range schemas.UnknownFields(installed) {
				tolerated.Insert(apis.WithoutIndexes(path))
			}
		}
		unknown = filter(unknown, func(path string) bool { return !tolerated.Has(apis.WithoutIndexes(path)) })
		if len(unknown) > 0 {
			err = errors.Join(err, errors.New(printable.Line(fmt.Sprintf("%s: cannot accept %s %s: %s",
				pod.Origin(o), o.Kind, pod.KeyOf(o), source.DescribeUnknownFields(unknown)))))
		}
	}
	return err
}

// checkHazards returns the hazards that the apply would add. kept are the manifests that the directory has after it.
func (a *applier) checkHazards(plan *Plan, kept []*Manifest) (err error) {
	hazardsOf := func(all []*Manifest) []source.Hazard {
		list := objectsOf(all)
		for _, m := range all {
			list = append(list, m.UpgradeHooks...)
		}
		return source.Hazards(list)
	}
	after := hazardsOf(kept)
	if len(after) == 0 {
		return nil
	}
	installed := hazardsOf(a.dir.files)
	for _, h := range after {
		switch {
		case !a.Undo && !slices.ContainsFunc(installed, h.SameValue):
			err = errors.Join(err, errors.New(h.Message))
		case a.inputOf[Ref(h.Object)] != nil:
			plan.Warnings = append(plan.Warnings, h.Tolerated())
		}
	}
	return err
}
