package pod

import (
	"encoding/json"
	"fmt"
	"hash/fnv"
	"strings"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"
)

// hashVersion is written in front of each hash. A hash of another version says
// nothing about a container, so it is taken as equal (INV-21).
const hashVersion = "v1"

// ContainerHash covers what a swap in place replaces: name and image and, of a
// container that a SidecarSet put into its pod, everything else that it is made from.
// Whatever else changes in another container is not done in place.
func ContainerHash(c *corev1.Container) string {
	of := struct {
		Name       string      `json:"name"`
		Image      string      `json:"image"`
		Definition *definition `json:"definition,omitempty"`
	}{Name: c.Name, Image: c.Image}
	if Injected(c) {
		of.Definition = definitionOf(c)
	}
	return hashOf(of)
}

// startValuesMark separates the two parts of a DefinitionHash.
const startValuesMark = "+"

// DefinitionHash is the hash that an instance of a container carries. For a workload's own containers it adds the
// StartValues to ContainerHash, so that a change of them swaps the container.
func DefinitionHash(p *corev1.Pod, c *corev1.Container) string {
	if !FromWorkload(p) || Injected(c) {
		return ContainerHash(c)
	}
	if values := StartValues(p, c); len(values) > 0 {
		return ContainerHash(c) + startValuesMark + hashOf(values)
	}
	return ContainerHash(c)
}

// Definition is what an instance of a container was created from.
type Definition struct {
	Hash    string `json:"hash,omitempty"` // DefinitionHash
	Image   string `json:"image,omitempty"`
	ImageID string `json:"imageID,omitempty"`
}

// Matches reports whether an instance was created from the current definition of its container.
func (c Container) Matches(p *corev1.Pod, spec *corev1.Container) bool {
	return SameHash(c.Hash, DefinitionHash(p, spec))
}

// TracksStartValues reports whether Matches notices a change of the StartValues. Older agents did not record them.
func (c Container) TracksStartValues() bool { return strings.Contains(c.Hash, startValuesMark) }

// definition is what an injected container is made from beside its image, and the
// probes that are run on it.
type definition struct {
	Container corev1.Container   `json:"container"`
	Numbers   map[string]float64 `json:"numbers,omitempty"`
}

// definitionOf leaves out what is fetched by the name of the image, and how much cpu and
// memory there is: that changes in a running container. Whether there is a limit at all
// does not. Quantities are numbers here, since their text may differ between one that
// was read from disk and one that was not.
func definitionOf(c *corev1.Container) *definition {
	d := definition{Container: *c.DeepCopy(), Numbers: map[string]float64{}}
	d.Container.Name, d.Container.Image, d.Container.ImagePullPolicy = "", "", ""
	if IdleSlot(c) {
		UseImageCommand(&d.Container) // its fallback is the same definition
	}
	d.Container.Resources.Limits, d.Container.Resources.Requests = nil, nil
	for kind, list := range map[string]corev1.ResourceList{"limits.": c.Resources.Limits, "requests.": c.Resources.Requests} {
		for name, q := range list {
			if n := q.AsApproximateFloat64(); name != corev1.ResourceCPU && name != corev1.ResourceMemory {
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

// SpecHash covers the replace-class fields of a pod as its author wrote it: the
// spec without images, resources, tolerations and the active deadline. It is
// read only when the durable record is lost; else whole specs are compared.
func SpecHash(user *corev1.Pod) string {
	spec := user.Spec.DeepCopy()
	spec.Tolerations = nil
	spec.ActiveDeadlineSeconds = nil
	spec.Resources = nil
	for _, list := range [][]corev1.Container{spec.InitContainers, spec.Containers} {
		for i := range list {
			list[i].Image = ""
			list[i].Resources = corev1.ResourceRequirements{}
		}
	}
	spec.EphemeralContainers = nil
	return hashOf(spec)
}

// SameHash reports whether two hashes can belong to the same meaning. Each part must be equal, absent, or made by
// different versions of the rules.
func SameHash(a, b string) bool {
	a, valuesA, _ := strings.Cut(a, startValuesMark)
	b, valuesB, _ := strings.Cut(b, startValuesMark)
	return samePart(a, b) && samePart(valuesA, valuesB)
}

func samePart(a, b string) bool {
	va, _, okA := strings.Cut(a, "-")
	vb, _, okB := strings.Cut(b, "-")
	return !okA || !okB || va != vb || a == b
}

func hashOf(v any) string {
	text, err := json.Marshal(v)
	if err != nil {
		// Only a type that JSON cannot express gets here: a bug in this file.
		panic(fmt.Sprintf("cannot hash %T: %v", v, err))
	}
	h := fnv.New64a()
	h.Write(text)
	return fmt.Sprintf("%s-%016x", hashVersion, h.Sum64())
}
