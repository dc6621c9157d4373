package manifests

import (
	"fmt"
	"slices"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/util/sets"

	"nodelet.dev/nodelet/internal/apis/objects"
	"nodelet.dev/nodelet/internal/source"
)

// survivorsOf returns the objects of a file that the agent keeps when the file's application is deleted.
func survivorsOf(f *Manifest) (refs []Ref) {
	for _, o := range objects.SurvivorsOfUninstall(f.Objects) {
		refs = append(refs, refOf(o))
	}
	return refs
}

// warnReplacedSurvivors warns if an apply changes or drops a value of a Secret that has survived the deletion of its application.
// No file has that value, so no undo can bring it back.
func (a *applier) warnReplacedSurvivors(p *Plan, except sets.Set[source.SecretKey]) {
	inputs := objects.OfType[*corev1.Secret](p.Inputs)
	for _, old := range a.Secrets.Survivors {
		i := slices.IndexFunc(inputs, func(s *corev1.Secret) bool { return refOf(s) == refOf(old) })
		isInstalled := slices.ContainsFunc(p.Installed, func(o objects.Object) bool { return refOf(o) == refOf(old) })
		if i < 0 || isInstalled {
			continue
		}
		before, after := source.SecretValues(old), source.SecretValues(inputs[i])
		changed, dropped := compareKeysExcept(old.Name, before, after, except)
		if changed != "" && dropped != "" {
			changed += ", "
		}
		switch keys := changed + dropped; {
		case objects.ReinstallKeeps(old, inputs[i]):
			if changed, dropped = compareKeys(before, after); changed+dropped == "" { // --change-secret does not replace this value
				continue
			}
			p.Notes = append(p.Notes, fmt.Sprintf("%s keeps its value from before the deletion of its application, which the data of a claim "+
				"may need; to get the new value after this install, run %s, erase the data that needs the old value with nodelet claims delete, "+
				"and apply again", refOf(old), p.uninstallCommands(a.App, inputs[i])))
		case keys != "":
			p.Warnings = append(p.Warnings, fmt.Sprintf("%s was kept when its application was deleted, and now loses its value for %.1000s, "+
				"which the data of a claim may need; if a chart generated it, see nodelet help helm", refOf(old), keys))
		}
	}
}

// uninstallCommands returns the commands that delete the applied objects together with one of their Secrets. Deleting only that Secret
// would not help, because an upgrade does not create an install hook.
func (p *Plan) uninstallCommands(app string, secret objects.Object) string {
	switch {
	case app == "":
		return "nodelet delete -f with the same input"
	case slices.Contains(objects.SurvivorsOfUninstall(p.Inputs), secret):
		return fmt.Sprintf("nodelet delete --name %s and then nodelet delete %s", app, refOf(secret))
	default:
		return "nodelet delete --name " + app
	}
}
