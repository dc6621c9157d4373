package podlogs

import (
	"fmt"

	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/node/logs/logfile"
	"nodelet.dev/nodelet/internal/pod"
)

// TerminationMessage returns a container's termination message file or, with FallbackToLogsOnError, its log tail.
func (d *Dirs) TerminationMessage(p *corev1.Pod, c pod.Container) string {
	message := d.volumes.TerminationMessage(p.UID, c.Name, c.Attempt)
	// LogTells is set by the FallbackToLogsOnError policy. A container that never ran has no log, and the runtime
	// provides its message.
	if message != "" || !c.LogTells || c.ExitCode == 0 || c.StartedAt.IsZero() {
		return message
	}
	// The extra byte detects truncation.
	text, err := logfile.Last(d.Path(p, c), pod.MessageLogLines, pod.MessageLogBytes+1)
	if err != nil {
		return fmt.Sprintf("cannot read the termination message from the log: %v", err)
	}
	return pod.LastBytes(text, pod.MessageLogBytes)
}
