package pod

import (
	"encoding/json"
	"time"

	corev1 "k8s.io/api/core/v1"
)

// HandoverAnnotation is how a SidecarSet directs the pod's worker during a hot upgrade. Its value is a JSON object
// that maps the names of slots to a [SlotOverride].
const HandoverAnnotation = "nodelet.dev/handover"

// SlotOverride overrides how the worker treats one slot.
type SlotOverride struct {
	// GraceSeconds replaces the pod's grace period for an instance of an earlier definition.
	GraceSeconds *int64 `json:"graceSeconds,omitempty"`
	// Urgent means that the slot should serve and does not, so its swap waits for no other container.
	Urgent bool `json:"urgent,omitempty"`
	// ProbeRound, if not zero, runs the Handover probe. A new round discards earlier results.
	ProbeRound int32 `json:"probeRound,omitempty"`
}

// OverrideFor returns the overrides for a container. Only slots have any.
func OverrideFor(p *corev1.Pod, c *corev1.Container) SlotOverride {
	var overrides map[string]SlotOverride
	text := p.Annotations[HandoverAnnotation]
	if text == "" || FromCluster(p) || !Injected(c) || json.Unmarshal([]byte(text), &overrides) != nil {
		return SlotOverride{}
	}
	return overrides[c.Name]
}

// SwapGrace returns how long an instance has to stop when its definition is replaced by c.
func SwapGrace(p *corev1.Pod, c *corev1.Container) time.Duration {
	if grace := OverrideFor(p, c).GraceSeconds; grace != nil {
		return time.Duration(*grace) * time.Second
	}
	return time.Duration(GracePeriod(p)) * time.Second
}

// IdleEnv marks the slot that runs the empty image.
const IdleEnv = "NODELET_SLOT_IDLE"

// IdleSlot reports whether a container is such a slot.
func IdleSlot(c *corev1.Container) bool {
	_, marked := Env(c, IdleEnv)
	return marked
}

// UseImageCommand makes a container run the entrypoint of its image. An open stdin keeps a shell from exiting.
func UseImageCommand(c *corev1.Container) { c.Command, c.Args, c.Stdin = nil, nil, true }
