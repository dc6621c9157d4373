package manifests

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"nodelet.dev/nodelet/internal/apis"
)

// warnChangedSecrets names the keys of installed Secrets that the inputs change or drop. A chart that is rendered without the
// API generates new passwords, which no longer match the stored data.
func (a *applier) warnChangedSecrets(plan *Plan) {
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
	for _, ref := range filter(in.refs, func(r Ref) bool { return r.Kind == apis.KindSecret && in.isReconciled(r) }) {
		var before map[string]string
		if i := slices.IndexFunc(installed, func(f *Manifest) bool { return f.isReconciled(ref) && f.has(ref) }); i >= 0 {
			before = installed[i].byRef[ref].SecretValues()
		}
		after := in.byRef[ref].SecretValues()
		if _, added := compareKeys(after, before); a.Undo && added != "" {
			plan.Notes = append(plan.Notes, fmt.Sprintf("%s: %s gets back %.1000s; %s", a.App, ref, added, restoredAdvice))
		}
		changed, dropped := compareKeys(before, after)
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
