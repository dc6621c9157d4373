package sidecarset

import (
	"fmt"
	"slices"
	"sort"
	"strconv"

	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/apis/kruise"
	"nodelet.dev/nodelet/internal/pod"
)

// Version is a set in the version that a pod gets.
type Version struct {
	Set *kruise.SidecarSet
	// Revision is the name of that version.
	Revision string
}

// Library is the sets as their revisions have them, by the name of the revision.
type Library map[string]*kruise.SidecarSet

// Of returns the set of a pod's revision, or nil.
func (l Library) Of(revision string) *kruise.SidecarSet { return l[SetRevision(revision)] }

// keeps reports whether a container keeps running in an update between two revisions of a pod.
func (l Library) keeps(base, from, to string) bool {
	sum := valuesOf(to)[base]
	return l.Of(from) != nil && sameContainer(base, l.Of(from), l.Of(to)) && (sum == "" || sum == valuesOf(from)[base])
}

// Begin returns what a pod has of sets that are injected into it as it comes.
func Begin(versions []Version, now pod.Timestamp) pod.Sidecars {
	if len(versions) == 0 {
		return nil
	}
	out := pod.Sidecars{}
	for _, v := range versions {
		out[v.Set.Name] = pod.Injection{Base: v.Revision, Revision: v.Revision, Updated: now, Hot: newSlots(v.Set, v.Revision, nil)}
	}
	return out
}

// newSlots returns the slots of the hot containers of a revision: as they are where
// there are some, and else new ones, of which the first serves (2.8).
func newSlots(s *kruise.SidecarSet, revision string, old map[string]pod.Slots) map[string]pod.Slots {
	var out map[string]pod.Slots
	for _, list := range [][]kruise.Container{s.Spec.Containers, s.Spec.InitContainers} {
		for i := range list {
			if list[i].UpgradeStrategy.UpgradeType != kruise.HotUpgrade {
				continue
			}
			if out == nil {
				out = map[string]pod.Slots{}
			}
			slots, there := old[list[i].Name]
			if !there {
				slots = pod.Slots{Slot: [2]pod.Slot{{Revision: revision, Version: 1}, {Revision: revision, Empty: true, Bare: true, Alt: 1}}}
			}
			out[list[i].Name] = slots
		}
	}
	return out
}

// Inject returns a pod with what it has of the sets of the node, each in the revision
// that it has it in. The pod is as its author wrote it: what is injected is never the
// ground for injecting more. Sets come in the order of their names, and their containers
// in that of their lists. An error says which set and which field of the pod stand in
// the way; the pod is not to start then.
func Inject(p *corev1.Pod, has pod.Sidecars, library Library) (*corev1.Pod, error) {
	if len(has) == 0 {
		return p, nil
	}
	in, err := newInjection(p, has, library)
	if err != nil {
		return nil, err
	}
	in.out = p.DeepCopy()
	if err := in.patchAll(); err != nil {
		return nil, err
	}
	if err := in.containers(); err != nil {
		return nil, err
	}
	in.volumes()
	in.pullSecrets()
	in.record()
	in.paceRestarts()
	return in.out, nil
}

// injection is one pod on its way.
type injection struct {
	from, out *corev1.Pod
	parts     []part
}

func newInjection(p *corev1.Pod, has pod.Sidecars, library Library) (injection, error) {
	in := injection{from: p}
	for name, of := range has {
		part := part{name: name, has: of, library: library}
		var err error
		if part.base, err = part.find(of.Base); err == nil {
			part.now, err = part.find(of.Revision)
		}
		if err != nil {
			return in, err
		}
		in.parts = append(in.parts, part)
	}
	sort.Slice(in.parts, func(i, j int) bool { return in.parts[i].name < in.parts[j].name })
	return in, nil
}

// part is what one set does to the pod: base is as it was when it was injected, and now
// as its containers are.
type part struct {
	name      string
	has       pod.Injection
	base, now *kruise.SidecarSet
	library   Library
}

func (p part) find(revision string) (*kruise.SidecarSet, error) {
	s := p.library.Of(revision)
	if s == nil {
		return nil, fmt.Errorf("cannot inject SidecarSet %s: its revision %q is not known any more", p.name, revision)
	}
	return s, nil
}

// placed is a container of a set, as it goes into the pod.
type placed struct {
	corev1.Container

	policy kruise.InjectPolicy
	set    string
}

// containers merges the containers of all sets into the pod's. Init containers that end
// are those of the first revision: they have run.
func (in *injection) containers() error {
	var inits, mains []placed
	var err error
	add := func(to *[]placed, p part, c *kruise.Container) {
		if err == nil {
			var built []placed
			built, err = in.build(p, c)
			*to = append(*to, built...)
		}
	}
	for _, p := range in.parts {
		for i := range p.base.Spec.InitContainers {
			if c := &p.base.Spec.InitContainers[i]; !kruise.IsNative(*c) && !p.has.Live {
				add(&inits, p, c)
			}
		}
		for i := range p.now.Spec.InitContainers {
			if c := &p.now.Spec.InitContainers[i]; kruise.IsNative(*c) {
				add(&inits, p, c)
			}
		}
		for i := range p.now.Spec.Containers {
			add(&mains, p, &p.now.Spec.Containers[i])
		}
	}
	if err != nil {
		return err
	}
	sort.SliceStable(inits, func(i, j int) bool { return inits[i].Name < inits[j].Name })
	if in.out.Spec.InitContainers, err = in.merge("initContainers", in.out.Spec.InitContainers, inits); err != nil {
		return err
	}
	in.out.Spec.Containers, err = in.merge("containers", in.out.Spec.Containers, mains)
	return err
}

// build returns what a container of a set becomes in the pod: itself, or the two slots
// of a hot upgrade, each of the revision that it has.
func (in *injection) build(p part, c *kruise.Container) ([]placed, error) {
	if c.UpgradeStrategy.UpgradeType != kruise.HotUpgrade {
		one, err := in.one(p, c)
		if slices.Contains(upgradable(p.now), c.Name) {
			one.markRestart(p.now)
		}
		return []placed{one}, err
	}
	hot, there := p.has.Hot[c.Name]
	if !there {
		return nil, fmt.Errorf("cannot inject SidecarSet %s: the pod has no slots of container %s", p.name, c.Name)
	}
	var out []placed
	for i, name := range kruise.SlotNames(c.Name) {
		of, err := p.find(hot.Slot[i].Revision)
		if err != nil {
			return nil, err
		}
		definition := kruise.FindContainer(of, c.Name)
		if definition == nil {
			return nil, fmt.Errorf("cannot inject SidecarSet %s: revision %q has no container %s", p.name, hot.Slot[i].Revision, c.Name)
		}
		one, err := in.one(p, definition)
		if err != nil {
			return nil, err
		}
		out = append(out, one.slot(name, of, definition, hot.Slot[i]))
	}
	return out, nil
}

// one returns a container of a set as it goes into the pod.
func (in *injection) one(p part, c *kruise.Container) (placed, error) {
	one := placed{Container: *c.DeepCopy(), policy: c.PodInjectPolicy, set: p.name}
	in.share(c, &one.Container)
	one.Env = append(one.Env, corev1.EnvVar{Name: EnvInjected, Value: "true"})
	made, err := in.made(p, c)
	for i := range made.Env {
		copyVariable(made.Env, made.Env[i].Name, &one.Container)
	}
	if made.Resources != nil {
		one.Resources = *made.Resources.DeepCopy()
	}
	return one, err
}

// markRestart changes the container's definition with each restart of its set.
func (p *placed) markRestart(set *kruise.SidecarSet) {
	if token := RestartToken(set); token != "" {
		p.Env = append(p.Env, corev1.EnvVar{Name: EnvRestart, Value: token})
	}
}

// slot makes one of the two containers of a hot upgrade. Its variables are references,
// so that to change the version changes no container, unless it has to be another one.
func (p *placed) slot(name string, set *kruise.SidecarSet, of *kruise.Container, has pod.Slot) placed {
	p.Name = name
	p.markRestart(set)
	switch {
	case has.Empty:
		p.Image = of.UpgradeStrategy.HotUpgradeEmptyImage
		if has.Bare {
			p.Lifecycle, p.StartupProbe, p.LivenessProbe, p.ReadinessProbe = nil, nil, nil, nil
			p.Env = append(p.Env, corev1.EnvVar{Name: pod.IdleEnv, Value: "true"})
		}
		kruise.ApplyEmptySlot(set, of.Name, &p.Container)
	case has.Again != 0:
		p.Env = append(p.Env, corev1.EnvVar{Name: EnvAgain, Value: strconv.FormatInt(has.Again, 10)})
	}
	from := func(key string) *corev1.EnvVarSource {
		return &corev1.EnvVarSource{FieldRef: &corev1.ObjectFieldSelector{
			APIVersion: "v1",
			FieldPath:  fmt.Sprintf("metadata.annotations['%s']", key),
		}}
	}
	p.Env = append(p.Env,
		corev1.EnvVar{Name: EnvVersion, ValueFrom: from(versionPrefix + name)},
		corev1.EnvVar{Name: EnvVersionAlt, ValueFrom: from(versionAltPrefix + name)})
	return *p
}

// merge puts sidecars before and after a pod's own containers. One that has the name of
// the pod's own takes its place where the pod allows that.
func (in *injection) merge(field string, own []corev1.Container, sidecars []placed) ([]corev1.Container, error) {
	var before, after []corev1.Container
	out := slices.Clone(own)
	for _, s := range sidecars {
		at := slices.IndexFunc(own, func(c corev1.Container) bool { return c.Name == s.Name })
		switch {
		case at >= 0 && !allows(in.from.Annotations[AllowReplaceAnnotation], s.Name):
			return nil, fmt.Errorf("cannot inject SidecarSet %s: spec.%s[%d] of the pod has the name %q of a sidecar; rename it, or allow that "+
				"it is replaced by the annotation %s",
				s.set, field, at, s.Name, AllowReplaceAnnotation)
		case at >= 0:
			out[at] = s.Container
		case s.policy == kruise.AfterApp:
			after = append(after, s.Container)
		default:
			before = append(before, s.Container)
		}
	}
	return slices.Concat(before, out, after), nil
}
