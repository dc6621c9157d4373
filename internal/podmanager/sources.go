package podmanager

import (
	"cmp"
	"fmt"
	"maps"
	"slices"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"

	"nodelet.dev/nodelet/internal/apis/apps"
	"nodelet.dev/nodelet/internal/apis/objects"
	"nodelet.dev/nodelet/internal/pod"
)

// sources holds the latest delivery of each source.
type sources struct {
	names  []string // of all configured sources
	latest map[string]*delivery
}

type delivery struct {
	objects.Set
	generated []*corev1.Pod                 // by the set's workloads
	has       map[types.NamespacedName]bool // names of the declared and generated pods
}

func newSources(names []string) *sources {
	return &sources{names: names, latest: map[string]*delivery{}}
}

// put replaces the set of a source. The caller must run index before the next call of wants.
func (s *sources) put(set objects.Set) { s.latest[set.Source] = &delivery{Set: set} }

// reportBlocked reports the pods that next blocks for a new reason. It must precede put. Running pods keep their status
// and use the stored objects.
func (s *sources) reportBlocked(next objects.Set, running func(types.UID) bool) (out []Effect) {
	var before []objects.Blocked
	if last := s.latest[next.Source]; last != nil {
		before = last.Blocked
	}
	for _, b := range next.Blocked {
		if !running(b.Pod.UID) && !slices.Contains(before, b) {
			out = append(out, Waiting(b), podEvent(b.Pod, corev1.EventTypeWarning, b.Why.Reason, b.Why.Message))
		}
	}
	return out
}

func (s *sources) sorted() []*delivery {
	return slices.SortedFunc(maps.Values(s.latest), func(a, b *delivery) int { return cmp.Compare(a.Source, b.Source) })
}

// index adds the pods that each source's workloads generated, and returns a problem for each name that is taken.
func (s *sources) index(generated map[string][]*corev1.Pod) (duplicates []objects.Problem) {
	for _, set := range s.sorted() {
		set.generated, set.has = nil, map[types.NamespacedName]bool{}
		for _, p := range set.Pods {
			set.has[pod.KeyOf(p)] = true
		}
		for _, p := range generated[set.Source] {
			if set.has[pod.KeyOf(p)] {
				duplicates = append(duplicates, duplicate(p, "another object"))
				continue
			}
			set.has[pod.KeyOf(p)] = true
			set.generated = append(set.generated, p)
		}
	}
	return duplicates
}

// duplicate describes a pod whose name is taken.
func duplicate(p *corev1.Pod, holder string) objects.Problem {
	key := pod.KeyOf(p)
	return objects.Problem{
		Origin: pod.Origin(p), Object: key, Kind: "Pod", Field: "metadata.name", Reason: objects.ReasonDuplicate,
		Message: fmt.Sprintf("cannot use Pod %s of %s: %s already holds one of this name", key, pod.Origin(p), holder),
	}
}

// pending reports whether a source is configured and has not delivered yet.
func (s *sources) pending(name string) bool {
	return s.latest[name] == nil && slices.Contains(s.names, name)
}

// complete reports whether every source has delivered.
func (s *sources) complete() bool { return len(s.latest) >= len(s.names) }

// wants reports whether the pod's source declares it, or may do so in an unreadable origin (INV-25).
func (s *sources) wants(p *corev1.Pod) bool {
	set := s.latest[pod.Source(p)]
	return set != nil && (set.has[pod.KeyOf(p)] || slices.Contains(set.Unknown, pod.Origin(p)))
}

// decided reports whether the result of wants is reliable (INV-6). A pod from an unknown source waits for all sources.
func (s *sources) decided(p *corev1.Pod) bool {
	if name := pod.Source(p); slices.Contains(s.names, name) {
		return s.latest[name] != nil
	}
	return s.complete()
}

// sidecarSetsKnown reports whether the local manifests were read, so that no pod starts without its sidecars. Remote
// sources can be unreachable for days, so their stored sets apply instead.
func (s *sources) sidecarSetsKnown() bool { return !s.pending(objects.FileName) }

// deletionGrace returns the grace period that the source sets for deleting current, or nil. desired may be nil.
func (s *sources) deletionGrace(current, desired *corev1.Pod) *int64 {
	switch {
	case desired != nil && desired.UID == current.UID:
		return desired.DeletionGracePeriodSeconds
	case s.latest[pod.ClusterSource] != nil && pod.FromCluster(current):
		return new(int64) // a cluster drops a running pod only when it is force-deleted
	}
	return nil
}

// workload returns a declared workload, or nil.
func (s *sources) workload(key apps.Key) apps.Object {
	for _, set := range s.sorted() {
		for _, o := range set.Workloads {
			if apps.KeyOf(o) == key {
				return o
			}
		}
	}
	return nil
}

// ownerOf returns the declared workload of a pod, or nil.
func (s *sources) ownerOf(p *corev1.Pod) apps.Object {
	if key, owned := apps.OwnerOf(p); owned {
		return s.workload(key)
	}
	return nil
}

func (s *sources) workloadKeys() (keys []apps.Key) {
	for _, set := range s.latest {
		for _, o := range set.Workloads {
			keys = append(keys, apps.KeyOf(o))
		}
	}
	return keys
}

// problems holds the current problems by topic.
type problems map[string]map[objects.Problem]bool

// report replaces the problems of a topic and returns an effect for each new one.
func (ps problems) report(topic string, current []objects.Problem) (out []Effect) {
	known := map[objects.Problem]bool{}
	for _, p := range current {
		if !known[p] && !ps[topic][p] {
			out = append(out, Problem{p})
		}
		known[p] = true
	}
	ps[topic] = known
	return out
}

// sorted returns the problems of all topics, except notes.
func (ps problems) sorted() (out []objects.Problem) {
	for _, current := range ps {
		out = slices.AppendSeq(out, maps.Keys(current))
	}
	slices.SortFunc(out, func(a, b objects.Problem) int { return cmp.Compare(a.Message, b.Message) })
	return slices.DeleteFunc(out, objects.Problem.Note)
}
