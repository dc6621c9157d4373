package podmanager

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"
	schedulingv1 "k8s.io/api/scheduling/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/apimachinery/pkg/util/sets"

	"nodelet.dev/nodelet/internal/apis/apps"
	"nodelet.dev/nodelet/internal/apis/objects"
	"nodelet.dev/nodelet/internal/pod"
)

// Sources holds the latest snapshot of each source.
type Sources struct {
	agenda *agenda
	names  []string // of all configured sources
	latest map[string]*Snapshot
	// stored has the stored workloads of the sources that have timed out, until they sync.
	stored map[string]*Snapshot
	// storedOutdated names the sources whose pods in the runtime are newer than the state file.
	storedOutdated sets.Set[string]

	// changedPods collects changed declarations until the desired pods are updated.
	changedPods podKeys
}

// Snapshot is what one source declares.
type Snapshot struct {
	objects.Set
	// pods has the declared pods and those that the source's workloads generated. On a name conflict, the first pod wins.
	pods           map[pod.ObjectKey][]*corev1.Pod
	WorkloadsByKey map[apps.Key]apps.Object
}

func newSources(a *agenda, names []string) *Sources {
	return &Sources{
		agenda:         a,
		names:          names,
		latest:         map[string]*Snapshot{},
		stored:         map[string]*Snapshot{},
		storedOutdated: sets.New[string](),
		changedPods:    podKeys{},
	}
}

// SourcesTimedOut makes the stored workloads apply for the local sources that have not synced, so that a rollout or a
// rollback continues without them. It must follow RuntimePodsListed. The sources still count as unsynced, so nothing
// is deleted for being absent (INV-6).
type SourcesTimedOut struct {
	// Workloads are the stored manifests by source.
	Workloads       map[string][]apps.Object
	PriorityClasses []*schedulingv1.PriorityClass
}

func (e SourcesTimedOut) apply(m *Manager) {
	s := m.Sources
	for _, o := range m.Pods.orphans {
		if id, known := o.Identity(); known && slices.ContainsFunc(o.Containers, pod.Container.Live) {
			s.storedOutdated.Insert(id.Source)
		}
	}
	for _, name := range s.names {
		// An outdated manifest could downgrade a database.
		if name != pod.ClusterSource && s.AwaitsFirstSync(name) && !s.storedOutdated.Has(name) {
			s.putIn(s.stored, objects.Set{Source: name, Workloads: e.Workloads[name]})
		}
	}
	m.Node.edit(func(n *nodeState) { n.priorityClasses = e.PriorityClasses })
	m.agenda.record(DeclarationsChanged)
}

// put replaces the snapshot of a source, and returns the previous one.
func (s *Sources) put(next objects.Set) (before objects.Set) {
	defer delete(s.stored, next.Source)
	return s.putIn(s.latest, next)
}

// putIn updates s.latest or s.stored. The first sync continues from the stored snapshot, which has the generated pods.
func (s *Sources) putIn(snapshots map[string]*Snapshot, next objects.Set) (before objects.Set) {
	snapshot := snapshots[next.Source]
	firstSync := snapshot == nil
	if firstSync {
		empty := &Snapshot{pods: map[pod.ObjectKey][]*corev1.Pod{}, WorkloadsByKey: map[apps.Key]apps.Object{}}
		snapshot = cmp.Or(s.stored[next.Source], empty)
		snapshots[next.Source] = snapshot
	}
	before = snapshot.Set
	snapshot.Set = next

	s.ReplacePods(snapshot, before.Pods, next.Pods)
	removed, added := objects.Diff(before.Workloads, next.Workloads)
	for _, o := range removed {
		delete(snapshot.WorkloadsByKey, apps.KeyOf(o))
		s.agenda.watcher.WorkloadChanged(apps.KeyOf(o))
	}
	for _, o := range added {
		snapshot.WorkloadsByKey[apps.KeyOf(o)] = o
		s.agenda.watcher.WorkloadChanged(apps.KeyOf(o))
	}

	s.agenda.record(DeclarationsChanged)
	// These decide whether a pod that is absent from the snapshot counts as deleted.
	if firstSync || !slices.Equal(before.IncompleteOrigins, next.IncompleteOrigins) || !maps.Equal(before.HeldBack, next.HeldBack) {
		s.agenda.record(SourceCoverageChanged)
	}
	return before
}

// ReplacePods replaces some of the pods of a snapshot. A bare pod takes precedence over a workload's pod of the same name.
func (s *Sources) ReplacePods(snapshot *Snapshot, before, after []*corev1.Pod) {
	removed, added := objects.Diff(before, after)
	for _, p := range removed {
		key := pod.ScopedKey(p)
		snapshot.pods[key] = slices.DeleteFunc(snapshot.pods[key], func(other *corev1.Pod) bool { return other == p })
		if len(snapshot.pods[key]) == 0 {
			delete(snapshot.pods, key)
		}
		s.changedPods.Insert(key)
	}
	for _, p := range added {
		key := pod.ScopedKey(p)
		snapshot.pods[key] = append(snapshot.pods[key], p)
		slices.SortFunc(snapshot.pods[key], func(a, b *corev1.Pod) int {
			return cmp.Compare(a.Annotations[apps.Annotation], b.Annotations[apps.Annotation])
		})
		s.changedPods.Insert(key)
	}
}

// reportBlocked reports the pods of next that are blocked for a new reason. It must be called before put. Running pods
// keep their status and use the stored objects.
func (s *Sources) reportBlocked(next objects.Set, running func(types.UID) bool) (out []Effect) {
	var before []objects.BlockedPod
	if last := s.latest[next.Source]; last != nil {
		before = last.Blocked
	}
	for _, b := range next.Blocked {
		if !running(b.Pod.UID) && !slices.Contains(before, b) {
			out = append(out, ReportPendingToCluster(b), PodEvent(b.Pod, corev1.EventTypeWarning, b.Why.Reason, b.Why.Message))
		}
	}
	return out
}

// Sorted returns the synced and the stored snapshots.
func (s *Sources) Sorted() []*Snapshot {
	all := slices.AppendSeq(slices.Collect(maps.Values(s.latest)), maps.Values(s.stored))
	slices.SortFunc(all, func(a, b *Snapshot) int { return cmp.Compare(a.Source, b.Source) })
	return all
}

// Latest returns the last snapshot that a source has delivered.
func (s *Sources) Latest(name string) (latest objects.Set, synced bool) {
	if snapshot := s.latest[name]; snapshot != nil {
		return snapshot.Set, true
	}
	return objects.Set{}, false
}

// With returns the synced sources as they will be after a snapshot, without generated pods.
func (s *Sources) With(next objects.Set) *Sources {
	out := &Sources{names: s.names, latest: maps.Clone(s.latest)}
	out.latest[next.Source] = &Snapshot{Set: next}
	return out
}

// Unsynced returns the names of the sources that have not synced yet.
func (s *Sources) Unsynced() []string {
	return slices.DeleteFunc(slices.Clone(s.names), func(name string) bool { return s.latest[name] != nil })
}

// duplicateProblem describes a pod whose name is taken.
func duplicateProblem(p *corev1.Pod, holder string) objects.Problem {
	key := pod.KeyOf(p)
	return objects.Problem{
		Origin: pod.Origin(p), Object: key, Kind: "Pod", Field: "metadata.name", Reason: objects.ReasonDuplicate,
		Message: fmt.Sprintf("cannot use Pod %s of %s: %s already defines a pod with this name", key, pod.Origin(p), holder),
	}
}

// AwaitsFirstSync reports whether a source is configured and has not synced yet.
func (s *Sources) AwaitsFirstSync(name string) bool {
	return s.latest[name] == nil && slices.Contains(s.names, name)
}

// AllSynced reports whether every source has synced.
func (s *Sources) AllSynced() bool { return len(s.latest) >= len(s.names) }

// declares reports whether the pod's source declares it, or may do so in an unreadable manifest (INV-25).
func (s *Sources) declares(p *corev1.Pod) bool {
	snapshot := s.latest[pod.Source(p)]
	if snapshot == nil {
		return false
	}
	return len(snapshot.pods[pod.ScopedKey(p)]) > 0 || slices.Contains(snapshot.IncompleteOrigins, pod.Origin(p))
}

// mayHoldBack reports whether an orphan may belong to a workload or Pod of a rejected manifest (INV-25). Only the name shows that:
// the runtime has no record of the pod's owner, and the file may have been renamed since the pod started.
func (s *Sources) mayHoldBack(orphan *corev1.Pod) bool {
	latest, _ := s.Latest(pod.Source(orphan))
	for owner := range latest.HeldBack {
		if owner.Namespace == orphan.Namespace && strings.HasPrefix(orphan.Name+"-", owner.Name+"-") {
			return true
		}
	}
	return false
}

// isSourceSynced reports whether the result of declares is reliable (INV-6). A pod from an unknown source waits for all sources.
func (s *Sources) isSourceSynced(p *corev1.Pod) bool {
	if name := pod.Source(p); slices.Contains(s.names, name) {
		return s.latest[name] != nil
	}
	return s.AllSynced()
}

// noLongerDeclares reports whether the pod's source is known not to declare it.
func (s *Sources) noLongerDeclares(p *corev1.Pod) bool {
	// A workload decides which pods it has, even if only its stored or last valid manifest is known.
	owner, _ := apps.OwnerOf(p)
	if snapshot := s.SourceOf(owner); snapshot != nil && snapshot.Source == pod.Source(p) {
		return len(snapshot.pods[pod.ScopedKey(p)]) == 0
	}
	return s.isSourceSynced(p) && !s.declares(p)
}

// sidecarSetsKnown reports whether the local manifests were read, so that no pod starts without its sidecars. Remote
// sources can be unreachable for days, so their stored SidecarSets apply instead, as do those of a directory that has
// timed out.
func (s *Sources) sidecarSetsKnown() bool {
	return !s.AwaitsFirstSync(objects.FileSource) || s.stored[objects.FileSource] != nil
}

// deletionGrace returns the grace period that the source specifies for deleting current, or nil. desired may be nil.
func (s *Sources) deletionGrace(current, desired *corev1.Pod) *int64 {
	switch {
	case desired != nil && desired.UID == current.UID:
		return desired.DeletionGracePeriodSeconds
	case s.latest[pod.ClusterSource] != nil && pod.FromCluster(current):
		return new(int64) // a cluster drops a running pod only when it is force-deleted
	}
	return nil
}

// Workload returns a declared workload, or nil.
func (s *Sources) Workload(key apps.Key) apps.Object {
	if snapshot := s.SourceOf(key); snapshot != nil {
		return snapshot.WorkloadsByKey[key]
	}
	return nil
}

// SourceOf returns the first source by name that has a workload, or nil.
func (s *Sources) SourceOf(key apps.Key) (first *Snapshot) {
	for _, snapshots := range []map[string]*Snapshot{s.latest, s.stored} {
		for _, snapshot := range snapshots {
			if snapshot.WorkloadsByKey[key] != nil && (first == nil || snapshot.Source < first.Source) {
				first = snapshot
			}
		}
	}
	return first
}

// ownerOf returns the declared workload of a pod, or nil.
func (s *Sources) ownerOf(p *corev1.Pod) apps.Object {
	if key, owned := apps.OwnerOf(p); owned {
		return s.Workload(key)
	}
	return nil
}
