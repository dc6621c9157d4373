package pod

import (
	"encoding/json"
	"fmt"
	"hash/fnv"
	"strings"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"
)

// hashVersion prefixes each hash. Hashes of different versions cannot be compared and are treated as equal, so that an
// upgrade restarts no container (INV-21 in internal/INVARIANTS.md).
const hashVersion = "v1"

// ContainerHash hashes the fields that an in-place update can change: the name and image or, for a container injected
// by a SidecarSet, the whole container spec.
func ContainerHash(c *corev1.Container) string {
	fields := struct {
		Name  string      `json:"name"`
		Image string      `json:"image"`
		Spec  *hashedSpec `json:"definition,omitempty"`
	}{Name: c.Name, Image: c.Image}
	if Injected(c) {
		fields.Spec = hashedSpecOf(c)
	}
	return hashOf(fields)
}

// partSeparator separates the parts of a hash, such as the hash of a container's spec and the hash of its downward API values.
const partSeparator = "+"

// ContainerSpecHash is the spec hash recorded on a CRI container. In the pods of a local workload, such as a Deployment,
// it extends ContainerHash with the [StartupDownwardAPIValues]: the labels and resources that a container reads from the downward
// API only at startup. Changing them therefore recreates the container. Injected containers use ContainerHash alone.
func ContainerSpecHash(p *corev1.Pod, c *corev1.Container) string {
	if !FromWorkload(p) || Injected(c) {
		return ContainerHash(c)
	}
	if values := StartupDownwardAPIValues(p, c); len(values) > 0 {
		return ContainerHash(c) + partSeparator + hashOf(values)
	}
	return ContainerHash(c)
}

// Definition identifies the spec and image that a CRI container was created from.
type Definition struct {
	Hash    string `json:"hash,omitempty"` // ContainerSpecHash
	Image   string `json:"image,omitempty"`
	ImageID string `json:"imageID,omitempty"`
}

// Matches reports whether a CRI container was created from the current container spec, and is not [Directives.Outdated].
func (c Container) Matches(p *corev1.Pod, spec *corev1.Container) bool {
	return SameHash(c.Hash, ContainerSpecHash(p, spec)) && !IsOutdated(p, c.ID)
}

// WholeContainerHash hashes all of a container's spec, except its name, its pull policy and its amounts of CPU and memory.
func WholeContainerHash(c *corev1.Container) string {
	return hashOf([]string{c.Image, hashOf(hashedSpecOf(c))})
}

// HashCoversDownwardAPI reports whether the container's hash covers the downward API values read at startup. Older agents
// omitted them.
func (c Container) HashCoversDownwardAPI() bool {
	return strings.Contains(c.Hash, partSeparator)
}

// hashedSpec is the hashed form of an injected container, including its probes but not its image.
type hashedSpec struct {
	Container corev1.Container   `json:"container"`
	Numbers   map[string]float64 `json:"numbers,omitempty"`
}

// hashedSpecOf omits the image, its pull policy and the amounts of CPU and memory, which can be resized in place.
// Adding or removing a request or limit does change the hash. Quantities become numbers because their text can change
// when they are stored and read back.
func hashedSpecOf(c *corev1.Container) *hashedSpec {
	d := hashedSpec{Container: *c.DeepCopy(), Numbers: map[string]float64{}}
	d.Container.Name, d.Container.Image, d.Container.ImagePullPolicy = "", "", ""
	if IsHotUpgradePlaceholder(c) {
		// The placeholder container of a hot upgrade may fall back to its image's entrypoint, which must not change the hash.
		UseImageEntrypoint(&d.Container)
	}
	d.Container.Resources.Limits, d.Container.Resources.Requests = nil, nil
	for kind, list := range map[string]corev1.ResourceList{"limits.": c.Resources.Limits, "requests.": c.Resources.Requests} {
		for name, q := range list {
			n := q.AsApproximateFloat64()
			if name != corev1.ResourceCPU && name != corev1.ResourceMemory {
				d.Numbers[kind+string(name)] = n
			} else if n != 0 {
				d.Numbers[kind+string(name)] = 1
			}
		}
	}
	for i := range d.Container.Env {
		if from := d.Container.Env[i].ValueFrom; from != nil && from.ResourceFieldRef != nil {
			d.Numbers[fmt.Sprintf("env.%d", i)] = from.ResourceFieldRef.Divisor.AsApproximateFloat64()
			from.ResourceFieldRef.Divisor = resource.Quantity{}
		}
	}
	return &d
}

// SpecHash hashes the fields of the user's spec that cannot change without replacing the pod: all except images,
// resources, tolerations, ephemeral containers and the active deadline. It is used only if the stored spec is lost.
func SpecHash(user *corev1.Pod) string {
	spec := user.Spec.DeepCopy()
	spec.Tolerations = nil
	spec.ActiveDeadlineSeconds = nil
	spec.Resources = nil
	for c := range Containers(spec) {
		c.Image = ""
		c.Resources = corev1.ResourceRequirements{}
	}
	spec.EphemeralContainers = nil
	return hashOf(spec)
}

// SpecHashWithAnnotations extends [SpecHash] with annotations whose change requires a new pod. [SameHash] compares them only if
// both hashes have them.
func SpecHashWithAnnotations(user *corev1.Pod, annotations map[string]string) string {
	return SpecHash(user) + partSeparator + hashOf(annotations)
}

// SameHash reports whether two hashes match. Each part must be equal, absent, or of different hash versions.
func SameHash(a, b string) bool {
	a, restA, _ := strings.Cut(a, partSeparator)
	b, restB, _ := strings.Cut(b, partSeparator)
	return samePart(a, b) && (restA == "" || SameHash(restA, restB))
}

func samePart(a, b string) bool {
	va, _, okA := strings.Cut(a, "-")
	vb, _, okB := strings.Cut(b, "-")
	return !okA || !okB || va != vb || a == b
}

func hashOf(v any) string {
	text, err := json.Marshal(v)
	if err != nil {
		// Unreachable: all hashed types can be marshalled.
		panic(fmt.Sprintf("cannot hash %T: %v", v, err))
	}
	h := fnv.New64a()
	h.Write(text)
	return fmt.Sprintf("%s-%016x", hashVersion, h.Sum64())
}

// RunsCurrentSpec reports whether the latest attempt of a container was started from the spec that it has in p. The
// attempt may have exited since, so that a rollout can attribute the exit to that spec.
func RunsCurrentSpec(p *corev1.Pod, observed Observation, container string) bool {
	spec, _ := Find(&p.Spec, container)
	latest, exists := observed.Latest(container)
	if spec == nil || !exists {
		return false
	}
	return latest.State != StateCreated && latest.Matches(p, spec)
}
