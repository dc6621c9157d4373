package pod

import (
	"errors"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"
)

// RestartOnChangeAnnotation asks for the restart, in place, of containers when a
// ConfigMap or Secret changes that they use in ways that do not follow it: through
// variables and subPaths. It is "true" for all that run for long, "false" for none,
// or their names, separated by commas.
const RestartOnChangeAnnotation = "nodelet.dev/restart-on-change"

// ParseRestartOnChange reads the value of RestartOnChangeAnnotation for a pod.
func ParseRestartOnChange(spec *corev1.PodSpec, text string) ([]string, error) {
	var all []string
	for _, list := range [][]corev1.Container{spec.InitContainers, spec.Containers} {
		for i := range list {
			if kind := KindOf(spec, list[i].Name); kind == KindNormal || kind == KindSidecar {
				all = append(all, list[i].Name)
			}
		}
	}
	switch text {
	case "true":
		return all, nil
	case "false":
		return nil, nil
	}
	names := strings.Split(text, ",")
	for i, name := range names {
		if !slices.Contains(all, name) || slices.Contains(names[:i], name) {
			return nil, errors.New(`want "true", "false", or names of containers that run for long, ` +
				"each once, separated by commas and without spaces: " + strings.Join(all, ","))
		}
	}
	return names, nil
}

// RestartsOnChange returns the names of the containers of a pod that are restarted
// when what they use changes.
func RestartsOnChange(p *corev1.Pod) []string {
	text, given := p.Annotations[RestartOnChangeAnnotation]
	if !given {
		return nil
	}
	names, err := ParseRestartOnChange(&p.Spec, text)
	if err != nil {
		return nil // validation refuses it; a pod of before that goes on as it is
	}
	return names
}

// UsesAnnotation is how a rollout paces RestartOnChangeAnnotation. Its value is "CONTAINER=SUM,...": a listed container
// is restarted only for the values that have this sum.
const UsesAnnotation = "nodelet.dev/config-revision"

// UsesFunc returns a sum over the values that a container would get from ConfigMaps and Secrets now.
type UsesFunc func(p *corev1.Pod, container string) string

// FormatUses returns the value of UsesAnnotation for the present values, empty if the pod does not restart on changes.
func FormatUses(p *corev1.Pod, uses UsesFunc) string {
	var list []string
	for _, name := range RestartsOnChange(p) {
		list = append(list, name+"="+uses(p, name))
	}
	return strings.Join(list, ",")
}

// RolledOutUses returns the sum that UsesAnnotation lists for a container.
func RolledOutUses(p *corev1.Pod, container string) (sum string, listed bool) {
	for item := range strings.SplitSeq(p.Annotations[UsesAnnotation], ",") {
		if name, sum, ok := strings.Cut(item, "="); ok && name == container {
			return sum, true
		}
	}
	return "", false
}
