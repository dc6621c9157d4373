package pod

import (
	"errors"
	"strings"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/util/validation"
)

// StandbyAnnotation is a comma-separated list of containers that do not count for pod readiness. Their own statuses are
// unaffected.
const StandbyAnnotation = "nodelet.dev/standby-containers"

// ParseStandby parses the value of StandbyAnnotation. Unknown names are allowed because a SidecarSet may add those
// containers.
func ParseStandby(text string) (map[string]bool, error) {
	names := map[string]bool{}
	for name := range strings.SplitSeq(text, ",") {
		if len(validation.IsDNS1123Label(name)) > 0 || names[name] {
			return nil, errors.New(`must be a comma-separated list of container names without spaces or duplicates, such as "web,db"`)
		}
		names[name] = true
	}
	return names, nil
}

// Standby returns the names of a pod's standby containers, or nil.
func Standby(p *corev1.Pod) map[string]bool {
	text, found := p.Annotations[StandbyAnnotation]
	if !found {
		return nil
	}
	names, err := ParseStandby(text)
	if err != nil {
		return nil // stored before validation rejected such values
	}
	return names
}
