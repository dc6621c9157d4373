package reach

import (
	corev1 "k8s.io/api/core/v1"
	"k8s.io/kubernetes/third_party/forked/golang/expansion"
)

// Command replaces references to variables whose values the pod itself gives.
// Others stay as they are written; a shell in the container
// knows them all.
func Command(words []string, env []corev1.EnvVar) []string {
	values := map[string]string{}
	known := expansion.MappingFuncFor(values)
	for i := range env {
		if env[i].ValueFrom == nil {
			values[env[i].Name] = expansion.Expand(env[i].Value, known)
		}
	}
	out := make([]string, 0, len(words))
	for _, word := range words {
		out = append(out, expansion.Expand(word, known))
	}
	return out
}
