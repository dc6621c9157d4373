package manifests

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/util/sets"
	"k8s.io/apimachinery/pkg/util/validation"

	"nodelet.dev/nodelet/internal/apis"
	"nodelet.dev/nodelet/internal/apis/objects"
)

// SecretOptions select which changes of Secrets an apply accepts.
type SecretOptions struct {
	// MayChange are the values of --change-secret.
	MayChange []SecretKey
	// Survivors are the Secrets that have survived the deletion of their applications.
	Survivors []*corev1.Secret
	// OnlyWarn turns the refusal of a regenerated value into a warning, so that diff can show the change.
	OnlyWarn bool
}

// SecretKey names a key of the applied Secrets with some name, in any namespace.
type SecretKey struct{ Name, Key string }

// ParseSecretKey parses NAME/KEY.
func ParseSecretKey(text string) (_ SecretKey, ok bool) {
	name, key, _ := strings.Cut(text, "/")
	return SecretKey{name, key}, len(validation.IsDNS1123Subdomain(name)) == 0 && len(validation.IsConfigMapKey(key)) == 0
}

// String returns NAME/KEY.
func (k SecretKey) String() string { return k.Name + "/" + k.Key }

// checkSecrets refuses the values that a chart has regenerated, and warns about other changes of Secrets.
func (a *applier) checkSecrets(plan *Plan) error {
	var refusals []error
	// noWarning has the keys whose change is permitted, or is named by a refusal.
	noWarning, unmatched := sets.New(a.Secrets.MayChange...), sets.New(a.Secrets.MayChange...)
	for _, in := range a.inputs {
		for _, ref := range in.secretRefs() {
			next, _ := in.reconciled[ref].(*corev1.Secret)
			if next == nil {
				continue
			}
			for key := range secretValues(next) {
				unmatched.Delete(SecretKey{ref.Name, key})
			}
			if keys := a.regeneratedKeys(in, next); len(keys) > 0 {
				refusals = append(refusals, regeneratedError(ref, keys))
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

// versionsOf returns the documents of an object that may take effect. An install hook and an upgrade hook may share a name.
func (m *Manifest) versionsOf(ref Ref) []apis.RawDocument {
	return filter(m.documents, func(d apis.RawDocument) bool { return refOfDocument(&d) == ref && !isHookCopy(&d, m.byRef[ref]) })
}

// regeneratedKeys returns the changed keys of a chart's Secret, if one of them keeps its length. It omits those that the user permits.
// A chart that is rendered without the API generates its passwords again, each with its fixed length, but its data needs the old
// passwords. The other keys are included because the length of a generated private key varies from one run to the next.
func (a *applier) regeneratedKeys(in *Manifest, next *corev1.Secret) (keys []SecretKey) {
	isFromHelm := slices.ContainsFunc(in.versionsOf(refOf(next)), func(d apis.RawDocument) bool { return d.IsFromHelm() })
	if a.Undo || !isFromHelm {
		return nil
	}
	before, after := a.valuesAtRisk(next), secretValues(next)
	isRegenerated := false
	for _, name := range slices.Sorted(maps.Keys(after)) {
		var hadValue, isKept, keepsLength bool
		for _, old := range before {
			hadValue, isKept = hadValue || old[name] != "", isKept || old[name] == after[name]
			keepsLength = keepsLength || len(old[name]) == len(after[name])
		}
		if key := (SecretKey{next.Name, name}); hadValue && !isKept && !slices.Contains(a.Secrets.MayChange, key) {
			keys, isRegenerated = append(keys, key), isRegenerated || keepsLength
		}
	}
	if !isRegenerated {
		return nil
	}
	return keys
}

// valuesAtRisk returns the versions of a Secret's values that next replaces, and that the data of a claim may need. The claims of all
// inputs count, because helm template --output-dir writes one file for each template.
func (a *applier) valuesAtRisk(next *corev1.Secret) (versions []map[string]string) {
	ref, hasClaims := refOf(next), slices.ContainsFunc(a.inputs, func(in *Manifest) bool { return objects.HasClaims(in.Objects) })
	if i := slices.IndexFunc(a.dir.files, func(f *Manifest) bool { return f.isReconciled(ref) && f.has(ref) }); i >= 0 {
		f := a.dir.files[i]
		// An install hook changes only while nothing depends on it. The claims of f count, because their data outlives them.
		isCorrection := f.reconciled[ref] != nil && isRecreated(f.reconciled[ref], next)
		if isCorrection || !hasClaims && !objects.HasClaims(f.Objects) {
			return nil
		}
		for _, d := range f.versionsOf(ref) {
			versions = append(versions, d.SecretValues())
		}
		return versions
	}
	for _, old := range a.Secrets.Survivors {
		if refOf(old) == ref && !objects.ReinstallKeeps(old, next) && hasClaims {
			versions = append(versions, secretValues(old))
		}
	}
	return versions
}

func regeneratedError(ref Ref, keys []SecretKey) error {
	var names, flagValues []string
	for _, key := range keys {
		names, flagValues = append(names, key.Key), append(flagValues, key.String())
	}
	return fmt.Errorf("%s gets a different value for %.1000s, which its chart may have generated again; the data in the claims may become "+
		"unreadable without the present value; if the change is intended, add --change-secret %.1000s",
		ref, strings.Join(names, ", "), strings.Join(flagValues, ","))
}

const regeneratedAdvice = "to keep the present values, render with helm template --dry-run=server --take-ownership, or, if the chart " +
	"does not use lookup, set them in the chart's values; see nodelet help helm"

// compareKeysExcept is compareKeys for the Secret with a name, but does not list the keys in except as changed.
func compareKeysExcept(name string, before, after map[string]string, except sets.Set[SecretKey]) (changed, dropped string) {
	before = maps.Clone(before)
	maps.DeleteFunc(before, func(key, _ string) bool {
		_, isKept := after[key]
		return isKept && except.Has(SecretKey{name, key})
	})
	return compareKeys(before, after)
}

// warnChangedSecrets names the keys of installed Secrets that the inputs change or drop, because a rollback restores neither.
func (a *applier) warnChangedSecrets(plan *Plan, except sets.Set[SecretKey]) {
	if a.App == "" {
		return
	}
	installed := a.dir.files
	if !slices.ContainsFunc(installed, a.isApp) { // its file may have been removed by hand
		if previous, err := a.dir.Previous(a.App); err == nil {
			installed = append(slices.Clip(installed), previous)
		}
	}
	advice := "a rollback does not restore it; if a chart generated it, see nodelet help helm"
	if a.Undo {
		advice = restoredAdvice + "; running containers keep their variables until nodelet restart or restart-on-change restarts them"
	}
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
