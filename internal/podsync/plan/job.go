package plan

import (
	"maps"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/pod"
)

// endJob ends a pod whose main containers are done, while those that are only there
// for them run on: they stop as at any end of a pod, in its order and within its grace.
// How they end may count, so nothing is decided before that.
func (b *builder) endJob(sidecars map[string]bool) {
	b.event("", corev1.EventTypeNormal, "JobDone",
		"The main containers are done; the pod ends with its sidecars: "+strings.Join(slices.Sorted(maps.Keys(sidecars)), ", "))
	b.rec = RequestStop(b.rec, b.Pod, pod.StopRequest{}, b.Now)
	b.rec.Stop.JobDone = true // RequestStop made it just now
	b.beginTermination()
}

// podSucceeded reports whether all normal containers of a pod ended well. Of those
// that are only there for the others, some have no say, and none that never ran.
func podSucceeded(spec *corev1.PodSpec, rec *pod.Record) bool {
	sidecars := pod.JobSidecars(spec)
	for i := range spec.Containers {
		c := &spec.Containers[i]
		e := rec.Container(c.Name).Exit
		if sidecars[c.Name] && (e == nil || pod.MuteInJob(c)) {
			continue
		}
		if e == nil || e.ExitCode != 0 {
			return false
		}
	}
	return true
}
