package checkpoint

import (
	"strings"

	"nodelet.dev/nodelet/internal/apis/apps"
	"nodelet.dev/nodelet/internal/pod"
)

// Workloads returns the stored workloads by source.
func (s *Store) Workloads() map[string][]apps.Object {
	out := map[string][]apps.Object{}
	for _, kind := range apps.Kinds() {
		for _, o := range load[apps.Object](s.disk, kind) {
			if strings.Contains(o.GetNamespace()+o.GetName(), "/") {
				continue // an earlier nodelet version stored Jobs whose names escape the log directory
			}
			from := o.GetAnnotations()[pod.SourceAnnotation]
			out[from] = append(out[from], o)
		}
	}
	return out
}
