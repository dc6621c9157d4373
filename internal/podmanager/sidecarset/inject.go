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

// Version is the revision of a set to inject into a pod.
type Version struct {
	Set *kruise.SidecarSet
	// Revision is the name of the revision.
	Revision string
}

// RevisionIndex maps revision names to their SidecarSets.
type RevisionIndex map[string]*kruise.SidecarSet

// Of returns the set of a pod's revision, or nil.
func (l RevisionIndex) Of(revision string) *kruise.SidecarSet {
	return l[WithoutConfigHashes(revision)]
}

// keepsContainer reports whether a container keeps running in an update between two revisions of a pod.
func (l RevisionIndex) keepsContainer(sidecarName, from, to string) bool {
	configHash := configHashesOf(to)[sidecarName]
	return l.Of(from) != nil && sameContainer(sidecarName, l.Of(from), l.Of(to)) &&
		(configHash == "" || configHash == configHashesOf(from)[sidecarName])
}

// NewInjections returns the initial injection state of a new pod.
func NewInjections(versions []Version, now pod.Timestamp) pod.Sidecars {
	if len(versions) == 0 {
		return nil
	}
	out := pod.Sidecars{}
	for _, v := range versions {
		out[v.Set.Name] = pod.Injection{Base: v.Revision, Revision: v.Revision, Updated: now, HotUpgrades: newSlots(v.Set, v.Revision, nil)}
	}
	return out
}

// newSlots returns the container pair (slots) of each hot-upgrade sidecar of a revision. It reuses the pairs in old; in
// new ones, the first container serves.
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
			slots, exists := old[list[i].Name]
			if !exists {
				slots = pod.Slots{Slot: [2]pod.Slot{
					{Revision: revision, Version: 1},
					{Revision: revision, Empty: true, NoHooksOrProbes: true, AltVersion: 1},
				}}
			}
			out[list[i].Name] = slots
		}
	}
	return out
}

// Inject returns the pod with the SidecarSet revisions that its injection state lists. p must be the pod as declared,
// so that injected fields never affect further injection. Sets are applied by name, and their containers in spec order.
// An error names the set and the conflicting field; the pod must not start then.
func Inject(p *corev1.Pod, state pod.Sidecars, revisions RevisionIndex) (*corev1.Pod, error) {
	if len(state) == 0 {
		return p, nil
	}
	in, err := newInjector(p, state, revisions)
	if err != nil {
		return nil, err
	}
	in.out = p.DeepCopy()
	if err := in.patchAll(); err != nil {
		return nil, err
	}
	if err := in.addContainers(); err != nil {
		return nil, err
	}
	in.addVolumes()
	in.addPullSecrets()
	in.annotateState()
	in.annotateConfigHashes()
	return in.out, nil
}

// injector holds the state of one call of Inject.
type injector struct {
	declared, out *corev1.Pod
	sets          []injectedSet
}

func newInjector(p *corev1.Pod, state pod.Sidecars, revisions RevisionIndex) (injector, error) {
	in := injector{declared: p}
	for name, inj := range state {
		set := injectedSet{name: name, state: inj, revisions: revisions}
		var err error
		if set.initial, err = set.find(inj.Base); err == nil {
			set.current, err = set.find(inj.Revision)
		}
		if err != nil {
			return in, err
		}
		in.sets = append(in.sets, set)
	}
	sort.Slice(in.sets, func(i, j int) bool { return in.sets[i].name < in.sets[j].name })
	return in, nil
}

// injectedSet is one set in a pod. initial is the revision first injected, and current that of its containers.
type injectedSet struct {
	name             string
	state            pod.Injection
	initial, current *kruise.SidecarSet
	revisions        RevisionIndex
}

func (p injectedSet) find(revision string) (*kruise.SidecarSet, error) {
	s := p.revisions.Of(revision)
	if s == nil {
		return nil, fmt.Errorf("cannot inject SidecarSet %s: its revision %q is no longer in the history", p.name, revision)
	}
	return s, nil
}

// sidecar is a container that is ready for injection.
type sidecar struct {
	corev1.Container

	policy kruise.InjectPolicy
	set    string
}

// addContainers merges the containers of all sets into the pod. Regular init containers come from the initial revision,
// because they have already run.
func (in *injector) addContainers() error {
	var inits, mains []sidecar
	var err error
	add := func(to *[]sidecar, p injectedSet, c *kruise.Container) {
		if err == nil {
			var built []sidecar
			built, err = in.build(p, c)
			*to = append(*to, built...)
		}
	}
	for _, p := range in.sets {
		for i := range p.initial.Spec.InitContainers {
			if c := &p.initial.Spec.InitContainers[i]; !kruise.IsNative(*c) && !p.state.IntoRunningPod {
				add(&inits, p, c)
			}
		}
		for i := range p.current.Spec.InitContainers {
			if c := &p.current.Spec.InitContainers[i]; kruise.IsNative(*c) {
				add(&inits, p, c)
			}
		}
		for i := range p.current.Spec.Containers {
			add(&mains, p, &p.current.Spec.Containers[i])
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

// build converts a set's container to one pod container or, for a hot upgrade, to two slots, each at its own revision.
func (in *injector) build(p injectedSet, c *kruise.Container) ([]sidecar, error) {
	if c.UpgradeStrategy.UpgradeType != kruise.HotUpgrade {
		built, err := in.newSidecar(p, c)
		if slices.Contains(longRunningNames(p.current), c.Name) {
			built.markRestart(p.current)
		}
		return []sidecar{built}, err
	}
	hot, exists := p.state.HotUpgrades[c.Name]
	if !exists {
		return nil, fmt.Errorf("cannot inject SidecarSet %s: the pod has no slots for container %s", p.name, c.Name)
	}
	var out []sidecar
	for i, name := range kruise.SlotNames(c.Name) {
		revision, err := p.find(hot.Slot[i].Revision)
		if err != nil {
			return nil, err
		}
		definition := kruise.FindContainer(revision, c.Name)
		if definition == nil {
			return nil, fmt.Errorf("cannot inject SidecarSet %s: revision %q has no container %s", p.name, hot.Slot[i].Revision, c.Name)
		}
		built, err := in.newSidecar(p, definition)
		if err != nil {
			return nil, err
		}
		out = append(out, built.slot(name, revision, definition, hot.Slot[i]))
	}
	return out, nil
}

// newSidecar adds the mounts, environment and resources that a container gets from the pod.
func (in *injector) newSidecar(p injectedSet, c *kruise.Container) (sidecar, error) {
	built := sidecar{Container: *c.DeepCopy(), policy: c.PodInjectPolicy, set: p.name}
	in.shareVolumes(c, &built.Container)
	built.Env = append(built.Env, corev1.EnvVar{Name: EnvInjected, Value: "true"})
	derived, err := in.derivedValues(p, c)
	for i := range derived.Env {
		copyVariable(derived.Env, derived.Env[i].Name, &built.Container)
	}
	if derived.Resources != nil {
		built.Resources = *derived.Resources.DeepCopy()
	}
	return built, err
}

// markRestart adds the set's restart token to the environment, so that each restart request recreates the container.
func (p *sidecar) markRestart(set *kruise.SidecarSet) {
	if token := RestartToken(set); token != "" {
		p.Env = append(p.Env, corev1.EnvVar{Name: EnvRestart, Value: token})
	}
}

// slot returns one of the two containers of a hot upgrade. It reads the versions through the downward API, so that
// changing them does not restart the container.
func (p *sidecar) slot(name string, set *kruise.SidecarSet, definition *kruise.Container, state pod.Slot) sidecar {
	p.Name = name
	p.markRestart(set)
	switch {
	case state.Empty:
		p.Image = definition.UpgradeStrategy.HotUpgradeEmptyImage
		if state.NoHooksOrProbes {
			p.Lifecycle, p.StartupProbe, p.LivenessProbe, p.ReadinessProbe = nil, nil, nil, nil
			p.Env = append(p.Env, corev1.EnvVar{Name: pod.IdleEnv, Value: "true"})
		}
		kruise.ApplyStandbyOverrides(set, definition.Name, &p.Container)
	case state.ForceRestartVersion != 0:
		p.Env = append(p.Env, corev1.EnvVar{Name: EnvForceRestart, Value: strconv.FormatInt(state.ForceRestartVersion, 10)})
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

// merge inserts sidecars before and after a pod's own containers. A sidecar replaces a container of the same name if
// the pod allows that.
func (in *injector) merge(field string, declared []corev1.Container, sidecars []sidecar) ([]corev1.Container, error) {
	var before, after []corev1.Container
	out := slices.Clone(declared)
	for _, s := range sidecars {
		at := slices.IndexFunc(declared, func(c corev1.Container) bool { return c.Name == s.Name })
		switch {
		case at >= 0 && !allows(in.declared.Annotations[AllowReplaceAnnotation], s.Name):
			return nil, fmt.Errorf("cannot inject SidecarSet %s: spec.%s[%d] of the pod has the same name as sidecar %q; rename it, or "+
				"list it in the annotation %s to let the sidecar replace it",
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
