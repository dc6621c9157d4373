package config

import (
	"fmt"
	"os"
	"reflect"
	"slices"
)

// exposedSecretWarnings returns a warning for each world-readable file that contains a secret.
func (l *Loaded) exposedSecretWarnings() []string {
	plain := map[string]any{}
	for _, f := range l.Fields(true) {
		plain[f.Field] = f.Value
	}
	var out, reported []string
	for _, f := range l.Fields(false) {
		from := l.Origins[f.Field]
		if reflect.DeepEqual(f.Value, plain[f.Field]) || from.Kind != FromFile && from.Kind != FromDropIn ||
			slices.Contains(reported, from.Name) {
			continue
		}
		const others = 0o004
		if info, err := os.Stat(from.Name); err == nil && info.Mode()&others != 0 {
			reported = append(reported, from.Name)
			out = append(out, fmt.Sprintf("%s: every user can read the secret in %s: chmod 640 %s", from, f.Field, from.Name))
		}
	}
	return out
}
