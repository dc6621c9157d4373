package pod

import (
	"encoding/json"
	"time"

	corev1 "k8s.io/api/core/v1"
)

// HandoverAnnotation passes settings from a SidecarSet to the pod worker during a hot upgrade, in which a sidecar's two
// containers (slots) hand over traffic without downtime. Its value is a JSON object that maps container names to a
// [SlotOverride].
const HandoverAnnotation = "nodelet.dev/handover"

// SlotOverride overrides how the worker treats one slot.
type SlotOverride struct {
	// GraceSeconds replaces the pod's grace period when a container with an outdated spec is stopped.
	GraceSeconds *int64 `json:"graceSeconds,omitempty"`
	// RecreateImmediately means that the slot should be serving traffic but is not, so it is recreated without waiting for other
	// containers.
	RecreateImmediately bool `json:"urgent,omitempty"`
	// ProbeRound, if not zero, runs the Handover probe. A new round discards earlier results.
	ProbeRound int32 `json:"probeRound,omitempty"`
}

// HotUpgradeOverride returns the overrides for a container. Only slots have any.
func HotUpgradeOverride(p *corev1.Pod, c *corev1.Container) SlotOverride {
	var overrides map[string]SlotOverride
	text := p.Annotations[HandoverAnnotation]
	if text == "" || FromCluster(p) || !Injected(c) || json.Unmarshal([]byte(text), &overrides) != nil {
		return SlotOverride{}
	}
	return overrides[c.Name]
}

// UpdateGracePeriod returns the grace period of the old container in an in-place update to c.
func UpdateGracePeriod(p *corev1.Pod, c *corev1.Container) time.Duration {
	if grace := HotUpgradeOverride(p, c).GraceSeconds; grace != nil {
		return time.Duration(*grace) * time.Second
	}
	return time.Duration(GracePeriod(p)) * time.Second
}

// AltVersionEnv holds the version of the other slot. OpenKruise sets it in both slots, and in no other container.
const AltVersionEnv = "SIDECARSET_VERSION_ALT"

// IsHotUpgradeSlot reports whether a container is one of the two slots of a hot-upgrade sidecar.
func IsHotUpgradeSlot(c *corev1.Container) bool {
	_, paired := Env(c, AltVersionEnv)
	return paired && Injected(c)
}

// IdleEnv marks the slot that runs the placeholder image (hotUpgradeEmptyImage).
const IdleEnv = "NODELET_SLOT_IDLE"

// IsHotUpgradePlaceholder reports whether a container is the placeholder of a hot-upgrade sidecar.
func IsHotUpgradePlaceholder(c *corev1.Container) bool {
	_, marked := Env(c, IdleEnv)
	return marked
}

// UseImageEntrypoint makes a container run the entrypoint of its image. An open stdin keeps a shell from exiting.
func UseImageEntrypoint(c *corev1.Container) { c.Command, c.Args, c.Stdin = nil, nil, true }
