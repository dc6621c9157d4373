package plan

import (
	"maps"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/pod"
)

// finishJob gracefully terminates a pod whose main containers have completed while its job sidecars still run. Their
// exit codes may count, so the terminal phase is decided only after they have stopped.
func (b *builder) finishJob(sidecars map[string]bool) {
	b.recordEvent("", corev1.EventTypeNormal, "JobDone",
		"The main containers have completed; stopping the sidecars: "+strings.Join(slices.Sorted(maps.Keys(sidecars)), ", "))
	b.rec = RequestStop(b.rec, b.Pod, pod.StopRequest{}, b.Now)
	b.rec.Stop.JobDone = true // safe to modify: RequestStop allocated it
	b.beginTermination()
}

// podSucceeded reports whether all normal containers exited with code 0. It skips job sidecars that never ran or whose
// exit code is ignored.
func podSucceeded(spec *corev1.PodSpec, rec *pod.Record) bool {
	sidecars := pod.JobSidecars(spec)
	for i := range spec.Containers {
		c := &spec.Containers[i]
		e := rec.Container(c.Name).Exit
		if sidecars[c.Name] && (e == nil || pod.IgnoresExitCode(c)) {
			continue
		}
		if e == nil || e.ExitCode != 0 {
			return false
		}
	}
	return true
}
