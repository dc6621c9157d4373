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
	advice := "to keep or restore a value that a chart generated, see nodelet help applying"
	if a.Undo {
		advice = "running containers keep the value in their environment until nodelet restart"
	}
	in := a.inputs[0] // an application is one input
	for _, ref := range filter(in.refs, func(r Ref) bool { return r.kind == apis.KindSecret && in.isReconciled(r) }) {
		i := slices.IndexFunc(installed, func(f *Manifest) bool { return f.isReconciled(ref) && f.has(ref) })
		if i < 0 {
			continue
		}
		changed, next := installed[i].byRef[ref].SecretValues(), in.byRef[ref].SecretValues()
		maps.DeleteFunc(changed, func(key, old string) bool { return next[key] == old })
		if len(changed) > 0 {
			plan.Warnings = append(plan.Warnings, fmt.Sprintf("%s: %s gets a different value for %.1000s; %s",
				a.App, ref, strings.Join(slices.Sorted(maps.Keys(changed)), ", "), advice))
		}
	}
}
