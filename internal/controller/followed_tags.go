package controller

import (
	"fmt"
	"slices"

	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/apis/apps"
	"nodelet.dev/nodelet/internal/apis/kruise"
	"nodelet.dev/nodelet/internal/apis/objects"
	"nodelet.dev/nodelet/internal/controller/revision"
	"nodelet.dev/nodelet/internal/controller/sidecarset"
	"nodelet.dev/nodelet/internal/controller/tags"
	"nodelet.dev/nodelet/internal/controller/workload"
	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/pod/prereq"
	"nodelet.dev/nodelet/internal/podmanager"
)

// This file connects workloads and SidecarSets to package tags.

// Follower is a workload or a SidecarSet that follows its tags.
type Follower struct {
	Key      apps.Key
	Schedule string
	// Tags has the options for pulling each tag. Running has the sorted digests of the images of the running containers, by tag.
	Tags    map[string]prereq.PrePullOptions
	Running map[string][]string
	// Failed lists the image IDs of the builds that have failed. Good has the last good build of each tag.
	Failed []string
	Good   map[string]tags.Build
}

// followedTags returns the tags of a pod and its sidecars whose new builds arrive through scheduled checks. The result becomes
// [pod.Directives.Followed], which affects the pull policy. A tag is listed only once a pod has been available with one of its builds,
// so a first start uses the pull policy in the pod's spec.
func (p *director) followedTags(desired *corev1.Pod, injections pod.Sidecars) (followed []string) {
	add := func(h revision.ReleaseState) {
		for _, c := range h.Newest().Containers {
			followed = append(followed, pod.TagOf(c.Image))
		}
	}
	owner, _ := apps.OwnerOf(desired)
	if command := p.workloads.states[owner].Command; command != nil {
		owner = command.From
	}
	if pod.FromWorkload(desired) && p.workloads.states[owner].FollowsTags {
		add(*p.workloads.releaseState(owner))
	}
	for name := range injections {
		if latest, _ := p.sidecars.histories[name].Latest(); latest.Set != nil && apps.FollowsTags(latest.Set) {
			for _, group := range latest.Groups {
				add(group)
			}
		}
	}
	slices.Sort(followed)
	return slices.Compact(followed)
}

// Followers returns the objects whose tags must be checked.
func (m *Manager) Followers() (out []Follower) {
	add := func(key apps.Key, o objects.Object, spec *corev1.PodSpec, images map[string]prereq.PrePullOptions) {
		state, known := m.followedBuilds(key)
		f := Follower{
			Key: key, Schedule: o.GetAnnotations()[pod.FollowTagsAnnotation], Failed: state.FailedIDs(known), Good: known.Good,
			Tags: map[string]prereq.PrePullOptions{}, Running: map[string][]string{},
		}
		for c := range pod.Containers(spec) {
			if need, needed := images[c.Image]; needed && tags.CanMove(c.Image) {
				f.Tags[c.Image] = need
			}
		}
		m.visitContainers(key, func(tag string, c pod.Container) {
			if c.State == pod.StateRunning {
				f.Running[tag] = slices.Compact(slices.Sorted(slices.Values(append(f.Running[tag], c.ImageID))))
			}
		})
		out = append(out, f)
	}
	for _, p := range m.workloads.order {
		if apps.FollowsTags(p.object) && p.key.Kind != "Job" {
			template := p.templatePod()
			images := prereq.NeededImages(template)
			for image, need := range images {
				images[image] = m.pods.Node.WithAccountSecrets(need, template)
			}
			add(p.key, p.object, &template.Spec, images)
		}
	}
	for _, set := range m.sidecars.active {
		if apps.FollowsTags(set) {
			declared, images := sidecarset.WithFollowed(set, tags.State{}), map[string]prereq.PrePullOptions{}
			m.sidecars.addPrePulls(images, declared)
			spec := &corev1.PodSpec{} // without the empty images of hot upgrades
			for _, c := range slices.Concat(declared.Spec.InitContainers, declared.Spec.Containers) {
				spec.Containers = append(spec.Containers, c.Container)
			}
			add(sidecarSetKey(set.Name), set, spec, images)
		}
	}
	return out
}

// visitContainers visits the latest instance of each container of a workload or a SidecarSet, with its tag.
func (m *Manager) visitContainers(key apps.Key, visit func(tag string, c pod.Container)) {
	isSet := key.Kind == kruise.Kind
	instances := m.workloads.podsOf(key)
	if isSet {
		instances = slices.DeleteFunc(slices.Clone(m.pods.Pods.Live()), func(i *podmanager.Instance) bool {
			_, injected := i.Sidecars[key.Name]
			return !injected
		})
	}
	for _, instance := range instances {
		for spec := range pod.Containers(&instance.Pod.Spec) {
			if c, exists := instance.Report.Observed.Latest(spec.Name); exists && pod.Injected(spec) == isSet {
				visit(pod.TagOf(c.Image), c)
			}
		}
	}
}

// TagsChecked has the builds that a check of a [Follower] has found, by tag.
type TagsChecked struct {
	podmanager.ControllerEvent
	Key    apps.Key
	Builds map[string]tags.Build
	// HooksFollow means that the next event is a source update with the Helm hooks that must run for these builds. The workloads are
	// then not planned until that update arrives.
	HooksFollow bool
}

// follower returns the workload or SidecarSet that must get the builds that a check has found, or nil. It returns nil for a
// CronJob, whose template need not change: the next run uses the tag, and the check has already pulled that tag.
func (m *Manager) follower(key apps.Key) objects.Object {
	switch set, p := m.sidecars.find(key.Name), m.workloads.plans[key]; {
	case key.Kind == kruise.Kind && set != nil && apps.FollowsTags(set):
		return set
	case p != nil && apps.FollowsTags(p.object) && key.Kind != "CronJob":
		return p.object
	}
	return nil
}

func (e TagsChecked) handle(m *Manager) {
	state, known := m.followedBuilds(e.Key)
	next, updated := state.Next(e.Builds, known)
	o := m.follower(e.Key)
	if len(updated) == 0 || o == nil {
		return
	}
	if set, isSet := o.(*kruise.SidecarSet); isSet {
		for _, tag := range updated {
			m.pods.Emit(sidecarSetEvent(set.Name, corev1.EventTypeNormal, reasonTagMoved, e.describe(tag)))
		}
		m.sidecars.revise(inheritGeneration(sidecarset.WithFollowed(set, next), set), m.now)
		return
	}
	for _, tag := range updated {
		m.pods.Emit(workloadEvent(o, corev1.EventTypeNormal, reasonTagMoved, e.describe(tag)))
	}
	m.workloads.editState(e.Key, func(s *workload.State) { s.Followed = next })
	if !e.HooksFollow {
		m.changes.schedule(stepPlan)
	}
}

// NewBuilds predicts what handling a check will change, without changing anything. It returns the origin of the checked object's
// manifest, and the name of the new build for each tag that will be updated. The name is "" for a tag that returns to its good
// build.
func (m *Manager) NewBuilds(e TagsChecked) (origin string, builds map[string]string) {
	o := m.follower(e.Key)
	if o == nil {
		return "", nil
	}
	state, known := m.followedBuilds(e.Key)
	_, updated := state.Next(e.Builds, known)
	builds = map[string]string{}
	for _, tag := range updated {
		builds[tag] = e.Builds[tag].Name
		if e.Builds[tag].ID == known.Good[tag].ID {
			builds[tag] = ""
		}
	}
	return pod.Origin(o), builds
}

const reasonTagMoved = "TagMoved"

func (e TagsChecked) describe(tag string) string {
	return fmt.Sprintf("Updating to a new build of image %q: %s", tag, e.Builds[tag].Name)
}

// followedBuilds returns the stored state of the followed tags of a workload or a SidecarSet. It also returns the builds that are
// known from the object's release states and from its pods.
func (m *Manager) followedBuilds(key apps.Key) (tags.State, tags.Known) {
	state, known := m.workloads.states[key].Followed, tags.KnownOf(*m.workloads.releaseState(key))
	if key.Kind == kruise.Kind {
		latest, _ := m.sidecars.histories[key.Name].Latest()
		state, known = sidecarset.FollowedOf(latest.Set), latest.Groups.KnownBuilds()
	}
	m.visitContainers(key, func(tag string, c pod.Container) { known.Running[tag] = append(known.Running[tag], c.Inputs.ImageID) })
	return state, known
}
