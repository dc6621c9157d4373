package config

import (
	"encoding/json"
	"flag"
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	kubelet "k8s.io/kubelet/config/v1beta1"
)

var update = flag.Bool("update", false, "write the files that tests compare with")

// kubelet_fields.txt must match the upstream type.
func TestKubeletFields(t *testing.T) {
	var b strings.Builder
	writeFields(&b, "", reflect.TypeFor[kubelet.KubeletConfiguration]())
	if *update {
		require.NoError(t, os.WriteFile("kubelet_fields.txt", []byte(b.String()), 0o600))
	}
	require.Equal(t, b.String(), kubeletFields)
}

func writeFields(b *strings.Builder, path string, t reflect.Type) {
	for f := range t.Fields() {
		name, _, _ := strings.Cut(f.Tag.Get("json"), ",")
		if name == "" && f.Anonymous {
			if f.Type.Name() != "TypeMeta" {
				writeFields(b, path, f.Type)
			}
			continue
		}
		full, child := path+name, f.Type
		if child.Kind() == reflect.Pointer {
			child = child.Elem()
		}
		if child.Kind() == reflect.Slice && isObject(child.Elem()) {
			full, child = full+"[]", child.Elem()
		}
		if isObject(child) {
			writeFields(b, full+".", child)
			continue
		}
		b.WriteString(full + "\n")
	}
}

// isObject reports whether a type has fields of its own in JSON.
func isObject(t reflect.Type) bool {
	return t.Kind() == reflect.Struct && !reflect.PointerTo(t).Implements(reflect.TypeFor[json.Unmarshaler]())
}

// Values that are valid for the kubelet are accepted, and the unsupported ones are listed as ignored.
func TestKubeletValues(t *testing.T) {
	dir := t.TempDir()
	file := filepath.Join(dir, "kubelet.yaml")
	require.NoError(t, os.WriteFile(file, []byte(`apiVersion: kubelet.config.k8s.io/v1beta1
kind: KubeletConfiguration
cgroupRoot: /
systemReserved: {cpu: 100m, pid: "1000"}
kubeReserved: {pid: "1000"}
enforceNodeAllocatable: [pods, system-reserved, kube-reserved]
`), 0o600))
	l, err := Load(Sources{File: file})
	require.NoError(t, err)
	require.Empty(t, l.Config.CgroupRoot)
	require.Equal(t, map[string]string{"cpu": "100m"}, l.Config.SystemReserved)
	require.Empty(t, l.Config.KubeReserved)
	require.Equal(t, []string{"pods"}, l.Config.EnforceNodeAllocatable)
	var ignored []string
	for _, i := range l.Ignored {
		ignored = append(ignored, i.Field+": "+i.Reason)
	}
	require.Equal(t, []string{
		"cgroupRoot: pod cgroups cannot be created directly in the root cgroup",
		"systemReserved.pid: nodelet reserves no process IDs",
		"kubeReserved.pid: nodelet reserves no process IDs",
		"enforceNodeAllocatable[1]: nodelet enforces limits only on pods",
		"enforceNodeAllocatable[2]: nodelet enforces limits only on pods",
	}, ignored)
}
