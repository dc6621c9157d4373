package pod

import (
	"encoding/json"
	"maps"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"
)

// DirectivesAnnotation holds the [Directives] of a pod, under the name that is stored. Only the pod manager writes it, and never into
// a declared pod.
const DirectivesAnnotation = "nodelet.dev/pins"

// Directives are what the controllers tell the worker of a pod, and the rest of the node, about the pod's revision. Above all, they
// pin containers to the images and ConfigMap values of a stored revision, instead of today's tags and ConfigMaps.
type Directives struct {
	// Containers has the inputs for the next start of each pinned container. A pin alone restarts nothing.
	Containers map[string]Inputs `json:"containers,omitempty"`
	// Builds has the image of each tag for the pod's own containers that have no pin.
	Builds map[string]Inputs `json:"builds,omitempty"`
	// Mounted has the ConfigMap versions that the pod's volumes show. A container that must start from other versions
	// gets its own copy of the volume.
	Mounted ConfigVersions `json:"mounted,omitempty"`
	// Outdated lists the IDs of the CRI containers to replace, because they started from other inputs.
	Outdated []string `json:"outdated,omitempty"`
	// Unproven means that no pod has been available with this pod's revision, so Services prefer other pods.
	Unproven bool `json:"unproven,omitempty"`
	// NeedsCheck means that a connection from the pod would keep its release from going back, so nodelet opens none from there.
	NeedsCheck bool `json:"guarded,omitempty"`
	// Checks has the containers of a failed release that must stop without having changed data before the pod goes back.
	Checks []CheckRequest `json:"halts,omitempty"`
	// Followed lists the tags whose builds arrive on a schedule; see [PullPolicyOf].
	Followed []string `json:"followed,omitempty"`
	// CopiedClaim names a claim that a rollback may yet restore. A container for which [ServesClaim] holds is not reported ready,
	// because a client's write could be lost.
	CopiedClaim string `json:"copiedClaim,omitempty"`
}

// DirectivesOf returns the directives of a pod. A cluster pod has none, because its annotations are not the node's.
func DirectivesOf(p *corev1.Pod) Directives {
	text := p.Annotations[DirectivesAnnotation]
	if text == "" || FromCluster(p) {
		return Directives{}
	}
	var directives Directives
	if json.Unmarshal([]byte(text), &directives) != nil {
		return Directives{}
	}
	return directives
}

// WithDirectives returns a shallow copy of a pod with the given directives, or p itself if it has them.
func WithDirectives(p *corev1.Pod, directives Directives) *corev1.Pod {
	var text []byte
	pinsInputs := len(directives.Containers)+len(directives.Builds) > 0 || directives.Mounted != "" || len(directives.Followed) > 0
	stopsContainers := len(directives.Outdated) > 0 || len(directives.Checks) > 0
	marksPod := directives.Unproven || directives.NeedsCheck || directives.CopiedClaim != ""
	if pinsInputs || stopsContainers || marksPod {
		text, _ = json.Marshal(directives) // strings always encode
	}
	if p.Annotations[DirectivesAnnotation] == string(text) {
		return p
	}
	out := *p
	out.Annotations = map[string]string{}
	maps.Copy(out.Annotations, p.Annotations)
	out.Annotations[DirectivesAnnotation] = string(text)
	if len(text) == 0 {
		delete(out.Annotations, DirectivesAnnotation)
	}
	return &out
}

// WithoutDirectives returns the pod as it would start from today's tags and ConfigMaps.
func WithoutDirectives(p *corev1.Pod) *corev1.Pod {
	return WithDirectives(p, Directives{Followed: DirectivesOf(p).Followed})
}

// PinOf returns the inputs that a container must start from. They are zero if it follows today's tags and ConfigMaps.
func PinOf(p *corev1.Pod, container string) Inputs { return DirectivesOf(p).Containers[container] }

// PinnedImageOf returns the image that a container must start from. Its ImageID is "" if the container follows today's tag.
func PinnedImageOf(p *corev1.Pod, c *corev1.Container) Inputs {
	directives := DirectivesOf(p)
	if pin := directives.Containers[c.Name]; pin.ImageID != "" || Injected(c) || c.ImagePullPolicy == corev1.PullAlways {
		return pin
	}
	return directives.Builds[c.Image]
}

// PullEarly is the pull policy of an image that is downloaded before it is needed. The runtime treats it as IfNotPresent.
const PullEarly corev1.PullPolicy = "Early"

// PullPolicyOf returns the pull policy for the next start of a container. Only a scheduled check asks the registry for a
// followed tag, so a restart neither deploys a build nor needs the registry.
func PullPolicyOf(p *corev1.Pod, c *corev1.Container) corev1.PullPolicy {
	if c.ImagePullPolicy == corev1.PullAlways && slices.Contains(DirectivesOf(p).Followed, TagOf(c.Image)) {
		return corev1.PullIfNotPresent
	}
	return c.ImagePullPolicy
}

// IsOutdated reports whether a CRI container is listed in [Directives.Outdated].
func IsOutdated(p *corev1.Pod, containerID string) bool {
	return slices.Contains(DirectivesOf(p).Outdated, containerID)
}

// HasRevision reports whether a container belongs to a local workload or SidecarSet.
func HasRevision(p *corev1.Pod, c *corev1.Container) bool {
	return FromWorkload(p) || Injected(c) && !FromCluster(p)
}

// TagOf returns an image name without its digest. For a build of a followed tag, that is the name in the manifest.
func TagOf(image string) string {
	tag, _, _ := strings.Cut(image, "@")
	return tag
}
