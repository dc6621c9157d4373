package config

import (
	"fmt"
	"os"
	"reflect"
	"slices"
)

// exposed names the files that hold secrets and that every user of the machine can read.
func (l *Loaded) exposed() []string {
	plain := map[string]any{}
	for _, f := range l.Fields(true) {
		plain[f.Field] = f.Value
	}
	var out, told []string
	for _, f := range l.Fields(false) {
		from := l.Origins[f.Field]
		if reflect.DeepEqual(f.Value, plain[f.Field]) || from.Kind != FromFile && from.Kind != FromDropIn || slices.Contains(told, from.Name) {
			continue
		}
		const others = 0o004
		if info, err := os.Stat(from.Name); err == nil && info.Mode()&others != 0 {
			told = append(told, from.Name)
			out = append(out, fmt.Sprintf("%s: every user can read the secret in %s: chmod 640 %s", from, f.Field, from.Name))
		}
	}
	return out
}
