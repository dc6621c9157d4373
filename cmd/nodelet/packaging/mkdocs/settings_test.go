package main

import (
	"reflect"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"nodelet.dev/nodelet/internal/apis/config"
)

// settingPaths finds the settings by reflection, independently of the generator.
func settingPaths(t reflect.Type, path string) []string {
	if t.Kind() == reflect.Pointer {
		return settingPaths(t.Elem(), path)
	}
	if t.Kind() == reflect.Slice || t.Kind() == reflect.Map {
		return settingPaths(t.Elem(), path+"[]")
	}
	if t.Kind() != reflect.Struct {
		return nil
	}
	var paths []string
	for f := range t.Fields() {
		if key, _, _ := strings.Cut(f.Tag.Get("json"), ","); key != "" {
			key = strings.TrimPrefix(path+"."+key, ".")
			paths = append(append(paths, key), settingPaths(f.Type, key)...)
		}
	}
	return paths
}

func TestSettingsReferenceIsComplete(t *testing.T) {
	fields, err := configFields("../../../../internal/apis/config")
	require.NoError(t, err)
	text := settingsReference(fields)
	paths := settingPaths(reflect.TypeFor[config.Configuration](), "")
	require.Contains(t, paths, "runtimeClasses[].overhead.podFixed")
	for _, path := range paths {
		require.Contains(t, text, "\n| `"+path+"` |")
	}
	require.Contains(t, sectionStarts(), paths[0])
	for path := range sectionStarts() {
		require.Contains(t, paths, path)
	}
	for _, row := range []string{
		"`port` | number | `10250` | The TCP port", "`registerNode` | bool | `true`", "`cgroupsPerQOS` | bool | unset",
		"`healthzPort` | number | `0`", "`memoryThrottlingFactor` | number | unset", "`podSecurity.enforce` | string | `privileged`",
	} {
		require.Contains(t, text, row)
	}
}
