package sidecarset

import (
	"maps"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/apis/apps"
	"nodelet.dev/nodelet/internal/apis/kruise"
	"nodelet.dev/nodelet/internal/controller/hotupgrade"
	"nodelet.dev/nodelet/internal/controller/revision"
	"nodelet.dev/nodelet/internal/injection"
	"nodelet.dev/nodelet/internal/pod"
)

// Groups holds a [revision.ReleaseState] for each group of pods. A group is the pods of one workload, or the bare Pods of one
// namespace. Each group has its own release state because groups read different ConfigMaps, and because a sidecar that works beside
// one application may break another application.
type Groups map[string]revision.ReleaseState

// GroupOf returns the key of a pod's group.
func GroupOf(p *corev1.Pod) string { return p.Namespace + "/" + p.Annotations[pod.WorkloadAnnotation] }

// GroupOfWorkload returns the key of the group that a workload's pods form.
func GroupOfWorkload(key apps.Key) string { return key.Namespace + "/" + key.Kind + "/" + key.Name }

// NamespaceOfGroup returns the namespace of a group's pods.
func NamespaceOfGroup(key string) string {
	namespace, _, _ := strings.Cut(key, "/")
	return namespace
}

// releaseStateFor returns the release state of a pod's group. A new group inherits the good revisions of another group, preferably of a
// group in the same namespace.
func (g Groups) releaseStateFor(p *corev1.Pod) revision.ReleaseState {
	if own, exists := g[GroupOf(p)]; exists {
		return own
	}
	var inherited revision.ReleaseState
	bestRank := 0
	for _, key := range slices.Sorted(maps.Keys(g)) {
		other := g[key]
		sameNamespace := NamespaceOfGroup(key) == p.Namespace
		rank := 1
		if sameNamespace {
			rank++
		}
		if len(other.Good) > 0 && rank > bestRank {
			inherited, bestRank = other.Inherit(sameNamespace), rank
		}
	}
	return inherited
}

// progress returns Reached if the rollout may give the latest revision to the group with the release state own, and otherwise Pending.
// A template that has failed in one group is not tried in a group that has not tried it yet.
func (g Groups) progress(own *revision.ReleaseState, latest string) revision.Progress {
	if own.Failure != nil || own.Release.WasAvailable || own.IsProven(latest) {
		return revision.Reached
	}
	for _, other := range g {
		if templateFailed(other) {
			return revision.Pending
		}
	}
	return revision.Reached
}

// templateFailed reports whether a group has failed with a template that is not known to work in the group. The failure may then
// affect other groups too. If the template is known to work, the cause is more likely the group's own ConfigMap or Secret
// values.
func templateFailed(h revision.ReleaseState) bool {
	return h.Published() != nil && !h.IsProven(h.Desired.Template)
}

// isVerified reports whether a pod of some group has been available with a revision and its configuration.
func (g Groups) isVerified(r pod.SidecarRevision) bool {
	for _, h := range g {
		if slices.ContainsFunc(h.Proven(), func(proven revision.Revision) bool { return isRevision(proven, r) }) {
			return true
		}
	}
	return false
}

func isRevision(stored revision.Revision, r pod.SidecarRevision) bool {
	for name, hash := range r.ConfigHashes {
		if known := stored.Containers[name].ConfigHash; known != hash && (known == "" || known != pod.WithoutMountedSecrets(hash)) {
			return false
		}
	}
	return stored.Template == r.Name
}

// declare returns the groups with latest as their desired revision. Each group keeps its ConfigMap and Secret values until the
// next decision looks up the values that the new revision reads.
func (g Groups) declare(latest Revision, now pod.Timestamp) Groups {
	out := maps.Clone(g)
	for key, h := range out {
		out[key] = h.Declare(latest.desired(h.Desired.Values), now)
	}
	return out
}

// Directives returns the directives for the containers that a set has injected into a pod. A pin makes a container start from the image and
// the ConfigMap values of a stored revision. Directives does not read the observed state in p.
func (h History) Directives(p *PodState, revisions injection.RevisionIndex) pod.Directives {
	latest, _ := h.Latest()
	group := latest.Groups.releaseStateFor(p.Pod)
	if group.FollowsManifests() && len(p.ConfigHashes) == 0 && p.Release == nil {
		return pod.Directives{}
	}
	d := newDecider(Input{Revisions: revisions}, latest)
	mayStart := h.progress(p.Release, &group, p.Pod.Name) == revision.Reached
	return mergeDirectives(revisions, *p.Injection, func(r pod.SidecarRevision) pod.Directives {
		if mayStart && d.isReached(p, r) {
			return group.ActionFor(p.Pod.Name, r.Name, revision.Reached).Directives
		}
		return group.ActionFor(p.Pod.Name, r.Name, revision.Pending).Directives
	})
}

// RetainedDirectives returns the directives for a pod that keeps the set's containers although the set no longer selects the pod. The
// containers stay pinned to the images and values that have worked, because nothing would roll them back if they failed with
// other values.
func (h History) RetainedDirectives(p *corev1.Pod, inj pod.Injection, revisions injection.RevisionIndex) pod.Directives {
	latest, _ := h.Latest()
	releaseState := latest.Groups.releaseStateFor(p)
	group := revision.ReleaseState{Good: releaseState.Proven()}
	return mergeDirectives(revisions, inj, func(r pod.SidecarRevision) pod.Directives {
		return group.ActionFor(p.Name, r.Name, revision.Pending).Directives
	})
}

// Retained returns the revision to inject into a new pod that the set no longer selects, but whose workload's good revision
// requires the set. That is the last good revision, unless the pod must not be rolled back or the group has no good revision.
// The history must not be empty.
func (h History) Retained(p *corev1.Pod) injection.Version {
	chosen := h.choose(p, revision.Pending)
	return injection.Version{Set: chosen.Set, Revision: chosen.Name}
}

// mergeDirectives returns the directives for all containers of an injection. Each container gets the pin of its own revision, because the
// two slots of a sidecar have different revisions during a hot upgrade.
func mergeDirectives(
	index injection.RevisionIndex, inj pod.Injection, directivesOf func(pod.SidecarRevision) pod.Directives,
) (out pod.Directives) {
	if index.Of(inj.Revision) == nil {
		return out
	}
	whole := directivesOf(inj.Revision)
	out.Mounted, out.Checks = whole.Mounted, whole.Checks
	if !hotupgrade.InProgress(inj) { // during a hot upgrade the old slot serves, and only the state machine replaces containers
		out.Outdated, out.Unproven = whole.Outdated, whole.Unproven
	}
	out.Containers = map[string]pod.Inputs{}
	add := func(nameInPod, name string, directives pod.Directives) {
		if pin, pinned := directives.Containers[name]; pinned {
			out.Containers[nameInPod] = pin
			out.Mounted = out.Mounted.Or(directives.Mounted)
		}
	}
	for _, name := range judgedNames(index, inj) {
		slots, hot := inj.HotUpgrades[name]
		if !hot {
			add(name, name, whole)
			continue
		}
		for i, slotName := range kruise.SlotNames(name) {
			if !slots.Slot[i].Empty {
				add(slotName, name, directivesOf(slots.Slot[i].Revision))
			}
		}
	}
	return out
}
