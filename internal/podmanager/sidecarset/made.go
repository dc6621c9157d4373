package sidecarset

import (
	"fmt"
	"hash/fnv"
	"maps"
	"slices"

	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/apis/kruise"
	"nodelet.dev/nodelet/internal/pod"
)

// Keep returns what a pod has with what its sidecars get from the pod as it is now, unless
// that was made before: sizes and variables do not follow the pod (2.5, 2.6). What cannot
// be made is left to Inject, which says why.
func Keep(p *corev1.Pod, has pod.Sidecars, library Library) pod.Sidecars {
	in, err := newInjection(p, has, library)
	if err != nil {
		return has
	}
	out := maps.Clone(has)
	for _, part := range in.parts {
		made := map[string]pod.Made{}
		for _, s := range part.versions() {
			for _, c := range slices.Concat(s.Spec.Containers, s.Spec.InitContainers) {
				if one, err := in.made(part, &c); err == nil && asksPod(&c) {
					made[madeKey(&c)] = one
				}
			}
		}
		of := out[part.name]
		if of.Made = made; len(made) == 0 {
			of.Made = nil
		}
		out[part.name] = of
	}
	return out
}

// Remake is Keep for a pod that must equal a new one: its sidecars follow its present sizes and variables.
func Remake(p *corev1.Pod, has pod.Sidecars, library Library) pod.Sidecars {
	has = maps.Clone(has)
	for name, of := range has {
		of.Made, of.Retained = nil, nil
		has[name] = of
	}
	return Keep(p, has, library)
}

// asksPod reports whether a container is made from the pod's own.
func asksPod(c *kruise.Container) bool { return c.ResourcesPolicy != nil || len(c.TransferEnv) > 0 }

// made returns what a container gets from the pod.
func (in *injection) made(p part, c *kruise.Container) (pod.Made, error) {
	if !asksPod(c) {
		return pod.Made{}, nil
	}
	if kept, there := p.has.Made[madeKey(c)]; there {
		return kept, nil
	}
	resources, err := in.resources(p, c)
	return pod.Made{Resources: resources, Env: in.transferred(c)}, err
}

// madeKey is the same for all versions of a container that ask the same of the pod.
func madeKey(c *kruise.Container) string {
	h := fnv.New64a()
	h.Write(kruise.Encode([]any{c.ResourcesPolicy, c.TransferEnv}))
	return fmt.Sprintf("%s-%016x", c.Name, h.Sum64())
}
