package manifests

import (
	"fmt"
	"maps"
	"slices"

	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/apis/objects"
)

// survivorsOf returns the objects of a file that the agent keeps when the file's application is deleted.
func survivorsOf(f *Manifest) (refs []Ref) {
	for _, o := range objects.SurvivorsOfUninstall(f.Objects) {
		refs = append(refs, refOf(o))
	}
	return refs
}

// WarnReplacedSurvivors warns if an apply changes or drops a value of a Secret that has survived the deletion of its application.
// No file has that value, so no undo can bring it back.
func (p *Plan) WarnReplacedSurvivors(survivors []*corev1.Secret) {
	inputs := objects.OfType[*corev1.Secret](p.Inputs)
	for _, old := range survivors {
		i := slices.IndexFunc(inputs, func(s *corev1.Secret) bool { return refOf(s) == refOf(old) })
		isInstalled := slices.ContainsFunc(p.Installed, func(o objects.Object) bool { return refOf(o) == refOf(old) })
		if i < 0 || isInstalled {
			continue
		}
		changed, dropped := compareKeys(secretValues(old), secretValues(inputs[i]))
		if changed != "" && dropped != "" {
			changed += ", "
		}
		switch keys := changed + dropped; {
		case keys == "":
		case objects.ReinstallKeeps(old, inputs[i]):
			p.Notes = append(p.Notes, fmt.Sprintf("%[1]s keeps its value from before the deletion of its application, which the data of a claim "+
				"may need; to get the new value, run nodelet delete %[1]s before the install", refOf(old)))
		default:
			p.Warnings = append(p.Warnings, fmt.Sprintf("%s was kept when its application was deleted, and now loses its value for %.1000s, "+
				"which the data of a claim may need; if a chart generated it, see nodelet help helm", refOf(old), keys))
		}
	}
}

func secretValues(s *corev1.Secret) map[string]string {
	values := map[string]string{}
	for key, value := range s.Data {
		values[key] = string(value)
	}
	maps.Copy(values, s.StringData)
	return values
}
