package diagnosis

import (
	"encoding/json"
	"slices"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/labels"

	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/podsync/status"
)

// diagnosesAnnotation holds a [Diagnosis] for each container. Only the agent's socket serves it, because it quotes logs.
const diagnosesAnnotation = "nodelet.dev/diagnoses"

// Diagnosis is what the agent knows about a container beyond its status in the API.
type Diagnosis struct {
	// Wait has the facts behind the message of a waiting container, or behind the message of the pod.
	Wait pod.Wait `json:"wait,omitzero"`
	// StoppedFor is the failure of a probe or of the postStart hook for which the last instance was stopped. StoppedBy is that probe.
	StoppedFor string        `json:"stoppedFor,omitempty"`
	StoppedBy  pod.ProbeKind `json:"stoppedBy,omitempty"`
	// FailedLately means that the last instance has failed, not long ago.
	FailedLately bool `json:"failedLately,omitempty"`
	// IsSuperseded means that the last instance has ended, and that the container has been changed since that instance started.
	IsSuperseded bool `json:"isSuperseded,omitempty"`
	// KeepsCrashing means that the container has restarted twice, and that its last two instances had the same spec and have failed.
	KeepsCrashing bool `json:"keepsCrashing,omitempty"`
	// LastLine ends the log of an instance that has failed, or of an init container that is running.
	LastLine string `json:"lastLine,omitempty"`
	// ProbeFailure is why the probe that decides about readiness last failed. ProbeError is about any probe that cannot run.
	ProbeFailure string `json:"probeFailure,omitempty"`
	ProbeError   string `json:"probeError,omitempty"`
	// FullVolume is an emptyDir in memory that is full, and UpdateCause is why an update is pending. Both concern the whole pod, whose
	// diagnosis has the empty name.
	FullVolume  string    `json:"fullVolume,omitempty"`
	UpdateCause pod.Cause `json:"updateCause,omitzero"`
}

// WaitsBehind returns the waits from which the messages of a status were written, by container.
func WaitsBehind(st *corev1.PodStatus, waits []pod.Wait) map[string]pod.Wait {
	if len(waits) == 0 { // as for every healthy pod in every check
		return nil
	}
	messages, out := map[string]string{"": st.Message}, map[string]pod.Wait{}
	for _, s := range slices.Concat(st.InitContainerStatuses, st.ContainerStatuses) {
		if s.State.Waiting != nil {
			messages[s.Name] = s.State.Waiting.Message
		}
	}
	for _, w := range append(slices.Clip(waits), status.WaitOfRunning(st, waits)) {
		if w.Message != "" && w.StatusMessage() == messages[w.Container] {
			out[w.Container] = w
		}
	}
	return out
}

// Set adds diagnoses to a pod, by container. It does not modify the pod's map of annotations, which may be shared.
func Set(p *corev1.Pod, diagnoses map[string]Diagnosis) {
	if len(diagnoses) == 0 && p.Annotations[diagnosesAnnotation] == "" {
		return
	}
	text, _ := json.Marshal(diagnoses) // these fields always encode
	p.Annotations = labels.Merge(p.Annotations, map[string]string{diagnosesAnnotation: string(text)})
}

func diagnosesOf(p *corev1.Pod) (diagnoses map[string]Diagnosis) {
	if text := p.Annotations[diagnosesAnnotation]; text != "" {
		_ = json.Unmarshal([]byte(text), &diagnoses) // the status alone is enough
	}
	return diagnoses
}
