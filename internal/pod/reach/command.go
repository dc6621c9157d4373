package reach

import (
	corev1 "k8s.io/api/core/v1"
	"k8s.io/kubernetes/third_party/forked/golang/expansion"
)

// Command expands $(VAR) references to environment variables with literal values. Other references are left unchanged;
// a shell in the container can read every variable.
func Command(args []string, env []corev1.EnvVar) []string {
	values := map[string]string{}
	mapping := expansion.MappingFuncFor(values)
	for i := range env {
		if env[i].ValueFrom == nil {
			values[env[i].Name] = expansion.Expand(env[i].Value, mapping)
		}
	}
	out := make([]string, 0, len(args))
	for _, arg := range args {
		out = append(out, expansion.Expand(arg, mapping))
	}
	return out
}
