package restarts

import (
	corev1 "k8s.io/api/core/v1"
	schedulingv1 "k8s.io/api/scheduling/v1"

	"nodelet.dev/nodelet/internal/apis"
	"nodelet.dev/nodelet/internal/apis/apps"
	"nodelet.dev/nodelet/internal/apis/kruise"
	"nodelet.dev/nodelet/internal/apis/objects"
	"nodelet.dev/nodelet/internal/controller/workload"
	"nodelet.dev/nodelet/internal/injection"
	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/pod/values"
	"nodelet.dev/nodelet/internal/podmanager"
	"nodelet.dev/nodelet/internal/source/manifests"
)

// snapshot has the objects of the manifest directory before or after an apply, with their defaults.
type snapshot struct {
	// owners are the workloads and Pods, except Helm hooks, which run for a release and not for an edit of their own.
	owners          []objects.Object
	byRef           map[objects.Ref]objects.Object
	sets            []*kruise.SidecarSet
	revisions       injection.RevisionIndex // of sets
	priorityClasses []*schedulingv1.PriorityClass
	values          values.Objects
	namespaces      injection.Namespaces
	// matched counts the pods that each SidecarSet selects.
	matched map[string]int
}

func newSnapshot(all []objects.Object, namespaceLabels map[string]map[string]string) *snapshot {
	declaredLabels, _ := objects.NamespaceLabels(all) // the plan reports conflicts
	s := &snapshot{
		byRef: map[objects.Ref]objects.Object{}, values: manifests.ValuesIn(all), matched: map[string]int{},
		revisions: injection.RevisionIndex{}, priorityClasses: objects.OfType[*schedulingv1.PriorityClass](all),
		namespaces: injection.MergeNamespaces(declaredLabels, namespaceLabels),
	}
	for _, o := range all {
		_, isPod := o.(*corev1.Pod)
		if set, isSet := o.(*kruise.SidecarSet); isSet {
			set = kruise.WithDefaults(set)
			s.sets, s.revisions[injection.RevisionName(set)] = append(s.sets, set), set
		} else if (isPod || apis.TemplateOf(o) != nil) && !apis.IsHook(o.GetAnnotations()) {
			full, _ := apis.DefaultObject(o).(objects.Object)
			s.owners, s.byRef[objects.RefOf(full)] = append(s.owners, full), full
		}
	}
	for _, o := range s.owners {
		if p := s.podOf(o); p != nil {
			for _, set := range s.setsFor(p) {
				s.matched[set.Name] += podCount(o)
			}
		}
	}
	return s
}

func podCount(o objects.Object) int {
	if _, isPod := o.(*corev1.Pod); isPod {
		return 1
	}
	return int(apps.WorkloadSizeOf(o).Pods)
}

// podOf returns a Pod or a pod of a long-running workload, with the annotations of its revision. It is nil if no such pod runs.
func (s *snapshot) podOf(o objects.Object) *corev1.Pod {
	p, isPod := o.(*corev1.Pod)
	if !isPod {
		if podCount(o) == 0 || apps.RunsToCompletion(apis.KindOf(o)) {
			return nil
		}
		p = workload.DeclaredPod(o, 0)
	}
	if pod.Stopped(p) {
		return nil
	}
	p = p.DeepCopy()
	p.Annotations = apps.Merge(p.Annotations, nil)
	if pod.RunsToCompletion(&p.Spec) {
		return p // new values restart it only while it runs, which no manifest shows
	}
	if hashes := pod.FormatConfigHashes(p, s.configHash); hashes != "" {
		p.Annotations[pod.ConfigHashAnnotation] = hashes
	}
	if hash := pod.InitFilesHash(p, s.configHash); hash != "" {
		p.Annotations[pod.InitFilesAnnotation] = hash
	}
	return p
}

// configHash is a [pod.ConfigHashFunc]. It needs no key, because its hashes are only compared with each other.
func (s *snapshot) configHash(p *corev1.Pod, container string) string {
	c, _ := pod.Find(&p.Spec, container)
	return values.Key(nil).StartupHash(p, c, s.values, "")
}

func (s *snapshot) versionOf(p *corev1.Pod) podmanager.DeclaredVersion {
	return podmanager.DeclaredVersion{Pod: p, PriorityClasses: s.priorityClasses, Values: s.values, ConfigHash: s.configHash}
}

// sidecarsFor returns the sidecars of a pod that starts from these objects.
func (s *snapshot) sidecarsFor(p *corev1.Pod) pod.Sidecars {
	var versions []injection.Version
	for _, set := range s.setsFor(p) {
		versions = append(versions, injection.Version{Set: set, Revision: injection.RevisionName(set)})
	}
	return injection.DeriveResourcesAndEnv(p, injection.NewInjections(versions, pod.Timestamp{}), s.revisions)
}

func (s *snapshot) setsFor(p *corev1.Pod) []*kruise.SidecarSet {
	return injection.ForNewPod(s.sets, p, s.namespaces)
}
