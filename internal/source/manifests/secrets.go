package manifests

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/apis/objects"
)

// warnOfSecrets names the keys of installed Secrets whose values the inputs change. A chart that is rendered without the
// API generates new passwords, which no longer match the stored data.
func (p *Plan) warnOfSecrets(o ApplyOptions) {
	if o.App == "" {
		return
	}
	installed := map[Ref]map[string]string{}
	for _, s := range objects.Of[*corev1.Secret](p.Installed) {
		installed[refOf(s)] = secretValues(s)
	}
	advice := "to keep or restore a value that a chart generated, see nodelet help applying"
	if o.Undo {
		advice = "running containers keep the value in their environment until nodelet restart"
	}
	for _, s := range objects.Of[*corev1.Secret](p.Inputs) {
		var keys []string
		for key, value := range secretValues(s) {
			if old, ok := installed[refOf(s)][key]; ok && old != value {
				keys = append(keys, key)
			}
		}
		if slices.Sort(keys); len(keys) > 0 {
			p.Warnings = append(p.Warnings,
				fmt.Sprintf("%s: %s gets a different value for %.1000s; %s", o.App, refOf(s), strings.Join(keys, ", "), advice))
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
