package pod

import (
	"errors"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"
)

// RestartOnChangeAnnotation restarts containers in place when a ConfigMap or Secret changes that they consume through
// environment variables or subPath mounts, which are never updated. Its value is "true" for all long-running
// containers, "false", or a comma-separated list of names.
const RestartOnChangeAnnotation = "nodelet.dev/restart-on-change"

// ParseRestartOnChange parses the value of RestartOnChangeAnnotation.
func ParseRestartOnChange(spec *corev1.PodSpec, text string) ([]string, error) {
	var all []string
	for c := range Containers(spec) {
		if kind := KindOf(spec, c.Name); kind == KindNormal || kind == KindSidecar {
			all = append(all, c.Name)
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
			return nil, errors.New(`must be "true", "false", or a comma-separated list, ` +
				"without spaces or duplicates, of these long-running containers: " + strings.Join(all, ","))
		}
	}
	return names, nil
}

// RestartsOnChange returns the names of the containers selected by RestartOnChangeAnnotation.
func RestartsOnChange(p *corev1.Pod) []string {
	text, found := p.Annotations[RestartOnChangeAnnotation]
	if !found {
		return nil
	}
	names, err := ParseRestartOnChange(&p.Spec, text)
	if err != nil {
		return nil // stored before validation rejected such values
	}
	return names
}

// ConfigHashAnnotation lets a rolling update control when RestartOnChangeAnnotation restarts each pod's containers. Its
// value is "CONTAINER=HASH,...": a listed container is restarted only if its current ConfigMap and Secret values have
// that hash.
const ConfigHashAnnotation = "nodelet.dev/config-revision"

// ConfigHashFunc returns the hash of a container's current ConfigMap and Secret values.
type ConfigHashFunc func(p *corev1.Pod, container string) string

// FormatConfigHashes returns the current value for ConfigHashAnnotation, or "" if the pod does not restart on changes.
func FormatConfigHashes(p *corev1.Pod, configHash ConfigHashFunc) string {
	var list []string
	for _, name := range RestartsOnChange(p) {
		list = append(list, name+"="+configHash(p, name))
	}
	return strings.Join(list, ",")
}

// RolloutConfigHash returns the hash that ConfigHashAnnotation lists for a container.
func RolloutConfigHash(p *corev1.Pod, container string) (hash string, listed bool) {
	for item := range strings.SplitSeq(p.Annotations[ConfigHashAnnotation], ",") {
		if name, hash, ok := strings.Cut(item, "="); ok && name == container {
			return hash, true
		}
	}
	return "", false
}
