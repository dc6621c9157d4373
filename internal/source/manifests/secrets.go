package manifests

import (
	"errors"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/util/sets"

	"nodelet.dev/nodelet/internal/apis"
	"nodelet.dev/nodelet/internal/apis/objects"
	"nodelet.dev/nodelet/internal/source"
)

// SecretOptions select which changes of Secrets an apply accepts.
type SecretOptions struct {
	// MayChange are the values of --change-secret.
	MayChange []source.SecretKey
	// Survivors are the Secrets that have survived the deletion of their applications.
	Survivors []*corev1.Secret
	// Held, if set, returns the version in force of each Secret whose installed file the agent has rejected for its values.
	Held func() []*corev1.Secret
	// KeepPresent is --keep-secrets.
	KeepPresent bool
	// OnlyWarn turns the refusal of a regenerated value into a warning, so that diff can show the change.
	OnlyWarn bool
}

// checkSecrets refuses the values that a chart has regenerated, and warns about other changes of Secrets.
func (a *applier) checkSecrets(plan *Plan) error {
	var refusals []error
	// noWarning has the keys whose change is permitted, or is named by a refusal.
	noWarning, unmatched := sets.New(a.Secrets.MayChange...), sets.New(a.Secrets.MayChange...)
	for _, in := range a.inputs {
		noWarning.Insert(in.markedKeys()...)
		for _, ref := range in.secretRefs() {
			next, _ := in.reconciled[ref].(*corev1.Secret)
			if next == nil {
				continue
			}
			for key := range source.SecretValues(next) {
				unmatched.Delete(source.SecretKey{Name: ref.Name, Key: key})
			}
			if keys := a.editOf(in, next).RegeneratedKeys(); len(keys) > 0 {
				refusals = append(refusals, fmt.Errorf("%s; if the change is intended, add --change-secret %.1000s",
					source.DescribeRegenerated(objects.Ref(ref), keys), source.JoinSecretKeys(keys)))
				noWarning.Insert(keys...)
			}
		}
	}
	for _, key := range filter(a.Secrets.MayChange, unmatched.Has) { // no error, because a chart may have a key only with some values
		plan.Notes = append(plan.Notes, fmt.Sprintf("--change-secret %s has no effect: the input has no such Secret or key", key))
	}
	if len(refusals) > 0 && !a.Secrets.OnlyWarn {
		return errors.Join(append(refusals, errors.New(regeneratedAdvice))...)
	}
	for _, err := range refusals {
		plan.Warnings = append(plan.Warnings, fmt.Sprintf("apply would refuse this: %v; see nodelet help helm", err))
	}
	a.warnChangedSecrets(plan, noWarning)
	a.warnReplacedSurvivors(plan, noWarning)
	return nil
}

func (m *Manifest) secretRefs() []Ref {
	return filter(m.refs, func(r Ref) bool { return r.Kind == apis.KindSecret && m.isReconciled(r) })
}

// versionsOf returns the documents of a Secret that may take effect. An install hook and an upgrade hook may share a name.
func (m *Manifest) versionsOf(ref Ref) []apis.RawDocument {
	return filter(m.secrets[ref], func(d apis.RawDocument) bool { return !isHookCopy(&d, m.byRef[ref]) })
}

// editOf describes the change of an input's Secret. The claims of all inputs count, because helm template --output-dir writes one file
// for each template. So do the claims of the replaced file, because their data outlives them.
func (a *applier) editOf(in *Manifest, next *corev1.Secret) source.SecretEdit {
	ref, sources := refOf(next), slices.Clip(a.inputs)
	edit := source.SecretEdit{
		Next: next,
		File: func() ([]apis.RawDocument, []source.SecretKey) {
			return in.versionsOf(ref), slices.Concat(a.Secrets.MayChange, in.markedKeys())
		},
		Related: func() (related []objects.Object) {
			for _, m := range sources {
				related = append(related, m.withClaims()...)
			}
			for _, f := range a.dir.files {
				related = append(related, source.ReadersOf(objects.Ref(ref), f.withClaims())...)
			}
			return related
		},
	}
	if f := a.dir.fileDefining(ref); f != nil {
		sources = append(sources, f)
		if held := a.Secrets.held(ref); held != nil {
			edit.Before = append(edit.Before, source.SecretValues(held))
			return edit
		}
		if f.reconciled[ref] != nil && isRecreated(f.reconciled[ref], next) { // an install hook changes only while it is unused
			return edit
		}
		for _, d := range f.versionsOf(ref) {
			edit.Before = append(edit.Before, d.SecretValues())
		}
		return edit
	}
	for _, old := range a.Secrets.Survivors {
		if refOf(old) == ref && !objects.ReinstallKeeps(old, next) {
			edit.Before = append(edit.Before, source.SecretValues(old))
		}
	}
	return edit
}

func (o *SecretOptions) held(ref Ref) *corev1.Secret {
	if o.Held == nil {
		return nil
	}
	for _, s := range o.Held() {
		if refOf(s) == ref {
			return s
		}
	}
	return nil
}

// fileDefining returns the first file that defines an object on which the agent acts, or nil.
func (d *Dir) fileDefining(ref Ref) *Manifest {
	for _, f := range d.filesWith(ref) {
		if f.isReconciled(ref) && f.has(ref) {
			return f
		}
	}
	return nil
}

// markChangedSecrets passes --change-secret on to the agent. A mark stays while its key keeps the value, because the agent may not have
// read the installed file.
func (a *applier) markChangedSecrets(plan *Plan) error {
	for i, in := range a.inputs {
		var keys []source.SecretKey
		for _, ref := range in.secretRefs() {
			keys = append(keys, a.keysToMark(ref, in.byRef[ref].SecretValues())...)
		}
		if len(keys) > 0 {
			marked := in.markedKeys()
			keys = filter(keys, func(key source.SecretKey) bool { return !slices.Contains(marked, key) })
		}
		if len(keys) == 0 {
			continue
		}
		var err error
		if a.inputs[i], err = in.withComment(source.MarkComment(keys) + "\n"); err != nil {
			return err
		}
	}
	return a.index(plan)
}

func (a *applier) keysToMark(secret Ref, values map[string]string) (keys []source.SecretKey) {
	var before map[string]string
	var marked []source.SecretKey
	if f := a.dir.fileDefining(secret); f != nil && len(f.markedKeys()) > 0 {
		before, marked = f.byRef[secret].SecretValues(), f.markedKeys()
	}
	for _, name := range slices.Sorted(maps.Keys(values)) {
		key := source.SecretKey{Name: secret.Name, Key: name}
		if slices.Contains(a.Secrets.MayChange, key) || slices.Contains(marked, key) && before[name] == values[name] {
			keys = append(keys, key)
		}
	}
	return keys
}

// keepPresentValues refuses an undo that would change a value of a Secret without permission, because the earlier value may have been
// revoked. With KeepPresent, it gives the input the present values instead.
func (a *applier) keepPresentValues(plan *Plan) error {
	if !a.Undo {
		return nil
	}
	in := a.inputs[0] // an undo has one input
	documents := slices.Clone(in.documents)
	var keys []source.SecretKey
	for i := range documents {
		ref := refOfDocument(&documents[i])
		if ref.Kind != apis.KindSecret || isHookCopy(&documents[i], in.byRef[ref]) {
			continue
		}
		present, earlier := a.valuesReplacedBy(&documents[i]), documents[i].SecretValues()
		for _, name := range slices.Sorted(maps.Keys(earlier)) {
			key := source.SecretKey{Name: ref.Name, Key: name}
			if value, exists := present[name]; exists && value != earlier[name] && !slices.Contains(a.Secrets.MayChange, key) {
				keys = append(keys, key)
				documents[i].SetSecretValue(name, value)
			}
		}
	}
	if len(keys) == 0 {
		return nil
	}
	if !a.Secrets.KeepPresent {
		return fmt.Errorf("the undo would restore an earlier value of a Secret, which may have been revoked; add --keep-secrets to keep "+
			"the present values, or --change-secret %.1000s to restore the earlier values", source.JoinSecretKeys(keys))
	}
	kept, err := join(in.name, documents)
	if err != nil {
		return err
	}
	a.inputs = []*Manifest{kept}
	return a.index(plan)
}

// kustomizeHash matches the end of a name from Kustomize's secretGenerator, which gives a Secret a new name for each new value.
var kustomizeHash = regexp.MustCompile(`-[24-9bcdfghkmt]{10}$`)

// valuesReplacedBy returns the values of the installed Secret that an undo replaces with an earlier Secret, or nil. Of an install hook
// and an upgrade hook with one name, that is the one for the same events.
func (a *applier) valuesReplacedBy(earlier *apis.RawDocument) map[string]string {
	ref := refOfDocument(earlier)
	if f := a.dir.fileDefining(ref); f != nil {
		versions := f.versionsOf(ref)
		i := slices.IndexFunc(versions, func(d apis.RawDocument) bool {
			return apis.IsUpgradeHook(d.Annotations()) == apis.IsUpgradeHook(earlier.Annotations())
		})
		return versions[max(0, i)].SecretValues()
	}
	withoutHash := func(r Ref) Ref {
		r.Name = kustomizeHash.ReplaceAllString(r.Name, "")
		return r
	}
	for _, f := range filter(a.dir.files, a.isApp) {
		for _, other := range f.secretRefs() {
			if withoutHash(other) == withoutHash(ref) && !a.inputs[0].has(other) {
				return f.byRef[other].SecretValues()
			}
		}
	}
	return nil
}

const regeneratedAdvice = "to keep the present values, render with helm template --dry-run=server --take-ownership, or, if the chart " +
	"does not use lookup, set them in the chart's values; see nodelet help helm"

// compareKeysExcept is compareKeys for the Secret with a name, but does not list the keys in except as changed.
func compareKeysExcept(name string, before, after map[string]string, except sets.Set[source.SecretKey]) (changed, dropped string) {
	before = maps.Clone(before)
	maps.DeleteFunc(before, func(key, _ string) bool {
		_, isKept := after[key]
		return isKept && except.Has(source.SecretKey{Name: name, Key: key})
	})
	return compareKeys(before, after)
}

// warnChangedSecrets names the keys of installed Secrets that the inputs change or drop, because a rollback restores neither.
func (a *applier) warnChangedSecrets(plan *Plan, except sets.Set[source.SecretKey]) {
	if a.App == "" {
		return
	}
	installed := a.dir.files
	if !slices.ContainsFunc(installed, a.isApp) { // its file may have been removed by hand
		if previous, err := a.dir.Previous(a.App); err == nil {
			installed = append(slices.Clip(installed), previous)
		}
	}
	const advice = "a rollback does not restore it; if a chart generated it, see nodelet help helm"
	in := a.inputs[0] // an application is one input
	for _, ref := range in.secretRefs() {
		var before map[string]string
		if i := slices.IndexFunc(installed, func(f *Manifest) bool { return f.isReconciled(ref) && f.has(ref) }); i >= 0 {
			before = installed[i].byRef[ref].SecretValues()
		}
		after := in.byRef[ref].SecretValues()
		if _, added := compareKeys(after, before); a.Undo && added != "" {
			plan.Notes = append(plan.Notes, fmt.Sprintf("%s: %s gets back %.1000s; %s", a.App, ref, added, restoredAdvice))
		}
		changed, dropped := compareKeysExcept(ref.Name, before, after, except)
		if changed != "" {
			plan.Warnings = append(plan.Warnings, fmt.Sprintf("%s: %s gets a different value for %.1000s; %s", a.App, ref, changed, advice))
		}
		if dropped != "" {
			plan.Warnings = append(plan.Warnings, fmt.Sprintf("%s: %s loses %.1000s; %s", a.App, ref, dropped, droppedKeyAdvice))
		}
	}
}

const restoredAdvice = "the undo restores the earlier value, even if you have revoked it"

const droppedKeyAdvice = "a rollback does not restore a key for envFrom or a mount of the whole Secret, " +
	"so remove it in a later release if the running version reads it that way"

// compareKeys lists the keys of before that after gives another value, and those that it lacks.
func compareKeys(before, after map[string]string) (changed, dropped string) {
	var changedKeys, droppedKeys []string
	for _, key := range slices.Sorted(maps.Keys(before)) {
		if value, kept := after[key]; !kept {
			droppedKeys = append(droppedKeys, key)
		} else if value != before[key] {
			changedKeys = append(changedKeys, key)
		}
	}
	return strings.Join(changedKeys, ", "), strings.Join(droppedKeys, ", ")
}
