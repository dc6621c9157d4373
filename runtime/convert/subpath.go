package convert

import (
	"path/filepath"
	"strconv"
	"strings"

	"k8s.io/kubernetes/third_party/forked/golang/expansion"
)

// SubPaths returns the subpath of each volume mount, with subPathExpr expanded. An undefined variable is an error,
// because the literal reference would become a directory name.
func SubPaths(in ContainerInput) ([]string, error) {
	env, err := Env(in)
	if err != nil {
		return nil, err
	}
	values := make(map[string]string, len(env))
	for _, e := range env {
		values[e.GetKey()] = string(e.GetValue())
	}
	var out []string
	for i := range in.Container.VolumeMounts {
		vm := &in.Container.VolumeMounts[i]
		if vm.SubPathExpr == "" {
			out = append(out, vm.SubPath)
			continue
		}
		missing, names := "", []string{}
		path := expansion.Expand(vm.SubPathExpr, func(name string) string {
			value, ok := values[name]
			if !ok {
				missing = name
			}
			names = append(names, name)
			return value
		})
		field := "volumeMounts[" + strconv.Itoa(i) + "].subPathExpr"
		if missing != "" {
			return nil, in.invalid(field, "refers to the undefined variable %s", missing)
		}
		if path == "" || !filepath.IsLocal(path) {
			// The error names the variables and omits their values, which may come from a Secret.
			return nil, in.invalid(field, "is not a path inside the volume with the value of %s", strings.Join(names, ", "))
		}
		out = append(out, path)
	}
	return out, nil
}
