package pod

import (
	"encoding/json"
	"maps"
	"slices"

	corev1 "k8s.io/api/core/v1"
)

// PinsAnnotation holds the [Pins] of a pod. Only the pod manager writes it, and never into a declared pod.
const PinsAnnotation = "nodelet.dev/pins"

// Pins make a pod start from a stored revision instead of today's tags and ConfigMaps. They are unrelated to the pins that
// protect images from garbage collection, which are the only pins that the manual and the messages name.
type Pins struct {
	// Containers has the inputs for the next start of each pinned container. A pin alone restarts nothing.
	Containers map[string]Inputs `json:"containers,omitempty"`
	// Mounted has the ConfigMap versions that the pod's volumes show. A container that must start from other versions
	// gets its own copy of the volume.
	Mounted ConfigVersions `json:"mounted,omitempty"`
	// Outdated lists the IDs of the CRI containers to replace, because they started from other inputs.
	Outdated []string `json:"outdated,omitempty"`
	// Unproven means that no pod has been available with this pod's revision, so Services prefer other pods.
	Unproven bool `json:"unproven,omitempty"`
	// Followed lists the tags whose builds arrive on a schedule; see [PullPolicyOf].
	Followed []string `json:"followed,omitempty"`
	// CopiedClaim names a claim that a rollback may yet restore. A container for which [ServesClaim] holds is not reported ready,
	// because a client's write could be lost.
	CopiedClaim string `json:"copiedClaim,omitempty"`
}

// PinsOf returns the pins of a pod. A cluster pod has none, because its annotations are not the node's.
func PinsOf(p *corev1.Pod) Pins {
	text := p.Annotations[PinsAnnotation]
	if text == "" || FromCluster(p) {
		return Pins{}
	}
	var pins Pins
	if json.Unmarshal([]byte(text), &pins) != nil {
		return Pins{}
	}
	return pins
}

// WithPins returns a shallow copy of a pod with the given pins, or p itself if it has them.
func WithPins(p *corev1.Pod, pins Pins) *corev1.Pod {
	var text []byte
	pinsInputs := len(pins.Containers) > 0 || pins.Mounted != "" || len(pins.Followed) > 0
	marksPod := len(pins.Outdated) > 0 || pins.Unproven || pins.CopiedClaim != ""
	if pinsInputs || marksPod {
		text, _ = json.Marshal(pins) // strings always encode
	}
	if p.Annotations[PinsAnnotation] == string(text) {
		return p
	}
	out := *p
	out.Annotations = map[string]string{}
	maps.Copy(out.Annotations, p.Annotations)
	out.Annotations[PinsAnnotation] = string(text)
	if len(text) == 0 {
		delete(out.Annotations, PinsAnnotation)
	}
	return &out
}

// WithoutPins returns the pod as it would start from today's tags and ConfigMaps.
func WithoutPins(p *corev1.Pod) *corev1.Pod { return WithPins(p, Pins{Followed: PinsOf(p).Followed}) }

// PinOf returns the inputs that a container must start from. They are zero if it follows today's tags and ConfigMaps.
func PinOf(p *corev1.Pod, container string) Inputs { return PinsOf(p).Containers[container] }

// PullPolicyOf returns the pull policy for the next start of a container. Only a scheduled check asks the registry for a
// followed tag, so a restart neither deploys a build nor needs the registry.
func PullPolicyOf(p *corev1.Pod, c *corev1.Container) corev1.PullPolicy {
	if c.ImagePullPolicy == corev1.PullAlways && slices.Contains(PinsOf(p).Followed, TagOf(c.Image)) {
		return corev1.PullIfNotPresent
	}
	return c.ImagePullPolicy
}

// IsOutdated reports whether a CRI container is listed in [Pins.Outdated].
func IsOutdated(p *corev1.Pod, containerID string) bool {
	return slices.Contains(PinsOf(p).Outdated, containerID)
}

// HasRevision reports whether a container belongs to a local workload or SidecarSet.
func HasRevision(p *corev1.Pod, c *corev1.Container) bool {
	return FromWorkload(p) || Injected(c) && !FromCluster(p)
}
