package target

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"

	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/apimachinery/pkg/types"
	podutil "k8s.io/kubernetes/pkg/api/v1/pod"

	"nodelet.dev/nodelet/internal/apis"
	"nodelet.dev/nodelet/internal/apis/agentapi"
	"nodelet.dev/nodelet/internal/apis/apps"
	"nodelet.dev/nodelet/internal/pod"
)

// Objects is the part of the agent's state that a query needs.
type Objects struct {
	Pods      []corev1.Pod
	Workloads []agentapi.WorkloadState
	// Service is the one that the query names, or nil.
	Service     *corev1.Service
	SidecarSets []agentapi.SidecarSetState
	// Rollouts have the progress of SidecarSets, and the reasons for refusing them.
	Rollouts []agentapi.Rollout
}

// Target is a resolved query. Its Objects are only the selected ones.
type Target struct {
	Query
	Objects

	allPods []corev1.Pod
}

// NotFoundError means that a query selects nothing.
type NotFoundError struct{ message string }

// Error implements error.
func (e *NotFoundError) Error() string { return e.message }

func notFound(format string, args ...any) error { return &NotFoundError{fmt.Sprintf(format, args...)} }

// Resolve returns the selected objects. A workload, a Service or a selector may have no pods. Every error is a
// *NotFoundError, and the Target that comes with it can still match events.
func (q Query) Resolve(in Objects) (Target, error) {
	t := Target{Query: q, allPods: in.Pods}
	selectFrom := t.selectFrom
	if q.IsSidecarSet() {
		selectFrom = t.selectSidecarSet
	}
	err := selectFrom(in)
	if workloadWins := err == nil && q.PreferWorkload && q.IsWorkload(); !workloadWins && hasName(in.Pods, q.ambiguousPodKey) {
		return Query{Kind: apis.KindPod, Namespace: q.ambiguousPodKey.Namespace, Name: q.ambiguousPodKey.Name}.Resolve(in)
	}
	if err != nil && q.IsPod() {
		if application, found := q.resolveApplication(in); found {
			return application, nil
		}
		switch named := q.namedWorkloads(in); {
		case len(named) == 1:
			return Query{Kind: named[0].Kind, Namespace: named[0].Namespace, Name: q.Name}.Resolve(in)
		case len(named) > 1:
			return t, ambiguousName(named)
		}
	}
	if err == nil {
		t.ambiguousPodKey = types.NamespacedName{} // resolving the Target's query again must give the same object
	}
	return t, err
}

// resolveApplication resolves a name that no pod has to an application, if the command accepts that.
func (q Query) resolveApplication(in Objects) (_ Target, found bool) {
	if !q.applications {
		return Target{}, false
	}
	q.Kind = kindApplication
	if t, err := q.Resolve(in); err == nil {
		return t, true
	}
	// An application without pods of its own stands for its SidecarSet.
	sets := filter(in.SidecarSets, func(s *agentapi.SidecarSetState) bool { return q.IsInApplication(s.Origin, "") })
	if len(sets) != 1 || !q.sidecarSets {
		return Target{}, false
	}
	t, err := Query{Kind: apis.KindSidecarSet, Namespace: q.Namespace, Name: sets[0].Name, sidecarSets: true}.Resolve(in)
	return t, err == nil
}

// namedWorkloads returns the workloads that a name without a kind may mean, in all namespaces unless one was given.
func (q Query) namedWorkloads(in Objects) []agentapi.WorkloadState {
	return filter(in.Workloads, func(w *agentapi.WorkloadState) bool {
		return q.workloads && w.Name == q.Name && (q.Namespace == "" || w.Namespace == q.Namespace)
	})
}

func ambiguousName(workloads []agentapi.WorkloadState) error {
	names := make([]string, len(workloads))
	for i := range workloads {
		names[i] = KeyOf(&workloads[i]).String()
	}
	slices.Sort(names)
	return notFound("several workloads are named %q: specify %s", workloads[0].Name, strings.Join(names, " or "))
}

func (t *Target) selectFrom(in Objects) error {
	key := t.Key()
	switch {
	case t.Kind == "":
		inScope := func(namespace string) bool { return t.Namespace == "" || t.Namespace == namespace }
		t.Pods = filter(in.Pods, func(p *corev1.Pod) bool {
			return inScope(p.Namespace) && (t.Selector == nil || t.Selector.Matches(labels.Set(p.Labels)))
		})
		t.Workloads = filter(in.Workloads, func(w *agentapi.WorkloadState) bool { return t.Selector == nil && inScope(w.Namespace) })
		return nil
	case t.IsPod():
		return t.selectPod(in.Pods)
	case t.IsApplication():
		return t.selectApplication(in)
	case t.IsWorkload():
		owner := apps.Key{Kind: t.Kind, NamespacedName: key}
		t.Pods = filter(in.Pods, func(p *corev1.Pod) bool { return slices.Contains(Owners(p), owner) })
		t.Workloads = filter(in.Workloads, func(w *agentapi.WorkloadState) bool { return KeyOf(w) == owner })
		if len(t.Pods)+len(t.Workloads) > 0 {
			return nil
		}
	case t.Kind == apis.KindSidecarSet:
		return notFound("%s does not own its pods: specify a pod, a workload or a Service; see nodelet status %[1]s", t.Query)
	case !t.CanHavePods():
		return notFound("%s has no pods: specify a pod, a workload or a Service", t.Query)
	case in.Service != nil:
		t.Service = in.Service
		selector := labels.SelectorFromSet(t.Service.Spec.Selector)
		t.Pods = filter(in.Pods, func(p *corev1.Pod) bool {
			return p.Namespace == key.Namespace && !pod.FromCluster(p) && !selector.Empty() && selector.Matches(labels.Set(p.Labels))
		})
		return nil
	}
	return notFound("%s %q not found in namespace %q%s", t.Kind, key.Name, key.Namespace, sameNameHint(in.Pods, key.Name))
}

// selectApplication selects the workloads and pods of an application, in all namespaces unless one was given.
func (t *Target) selectApplication(in Objects) error {
	t.Pods = filter(in.Pods, func(p *corev1.Pod) bool { return !pod.FromCluster(p) && t.IsInApplication(pod.Origin(p), p.Namespace) })
	t.Workloads = filter(in.Workloads, func(w *agentapi.WorkloadState) bool { return t.IsInApplication(w.Origin, w.Namespace) })
	if len(t.Pods)+len(t.Workloads) == 0 {
		return notFound("application %q not found", t.Name)
	}
	return nil
}

// IsInApplication reports whether an object of an origin and a namespace belongs to the application that the query may name.
func (q Query) IsInApplication(origin, namespace string) bool {
	return apps.ApplicationOf(origin) == q.Name && (q.Namespace == "" || namespace == "" || q.Namespace == namespace)
}

func (t *Target) selectPod(pods []corev1.Pod) error {
	p, err := FindPod(pods, t.Key())
	if err == nil {
		t.Pods = []corev1.Pod{*p}
		return nil
	}
	asKind := Query{Kind: Options{}.KindFor(t.Name), sidecarSets: t.sidecarSets}
	if !t.KindOmitted || asKind.Kind == "" || !asKind.CanHavePods() || sameNameHint(pods, t.Name) != "" {
		return err
	}
	list := cmp.Or(map[string]string{apis.KindService: "services", apis.KindSidecarSet: "sidecarsets"}[asKind.Kind], "status")
	return notFound("%q is a kind, and no pod has that name: use %[1]s/NAME; nodelet %s lists the names", t.Name, list)
}

func filter[T any](all []T, keep func(*T) bool) []T {
	out := []T{}
	for i := range all {
		if keep(&all[i]) {
			out = append(out, all[i])
		}
	}
	return out
}

// KeyOf returns the key of a workload.
func KeyOf(w *agentapi.WorkloadState) apps.Key {
	return apps.Key{Kind: w.Kind, Namespace: w.Namespace, Name: w.Name}
}

// Owners returns the workloads of a pod, top-level owner first. For a pod from the API server, they are inferred from
// its metadata.
func Owners(p *corev1.Pod) (owners []apps.Key) {
	add := func(kind, name string) {
		key := apps.Key{Kind: kind, Namespace: p.Namespace, Name: name}
		if apis.WorkloadKind(kind) != "" && !slices.Contains(owners, key) {
			owners = append(owners, key)
		}
	}
	if key, owned := apps.OwnerOf(p); owned {
		add(key.Kind, key.Name)
	}
	for _, ref := range p.OwnerReferences {
		name, hashed := strings.CutSuffix(ref.Name, "-"+p.Labels[appsv1.DefaultDeploymentUniqueLabelKey])
		if hashed && ref.Kind == "ReplicaSet" {
			add("Deployment", name)
		}
		add(ref.Kind, ref.Name)
	}
	return owners
}

// FindPod returns the named pod. A replacement takes precedence over a terminating pod.
func FindPod(pods []corev1.Pod, key types.NamespacedName) (*corev1.Pod, error) {
	var found *corev1.Pod
	for i := range pods {
		if p := &pods[i]; p.Namespace == key.Namespace && p.Name == key.Name && (found == nil || found.DeletionTimestamp != nil) {
			found = p
		}
	}
	if found == nil {
		return nil, notFound("pod %q not found in namespace %q%s", key.Name, key.Namespace, sameNameHint(pods, key.Name))
	}
	return found, nil
}

// sameNameHint returns a hint that lists the pods and workloads with the same name, or "".
func sameNameHint(pods []corev1.Pod, name string) string {
	var names []string
	for i := range pods {
		p := &pods[i]
		if p.Name == name {
			names = append(names, p.Namespace+"/"+p.Name)
		}
		for _, owner := range Owners(p) {
			if owner.Name == name {
				names = append(names, owner.String())
			}
		}
	}
	if len(names) == 0 {
		return ""
	}
	slices.Sort(names)
	return "; there is " + strings.Join(slices.Compact(names), " and ")
}

// CurrentPods returns one pod for each selected name, because the agent addresses pods by name. It fails if there is none.
func (t *Target) CurrentPods() (pods []*corev1.Pod, err error) {
	for i := range t.Pods {
		if p, _ := FindPod(t.Pods, pod.KeyOf(&t.Pods[i])); p == &t.Pods[i] {
			pods = append(pods, p)
		}
	}
	switch {
	case len(pods) > 0:
		return pods, nil
	case t.Selector != nil:
		return nil, notFound("no pod in namespace %q matches %s", cmp.Or(t.Namespace, metav1.NamespaceDefault), t.Query)
	case t.Service != nil && len(t.Service.Spec.Selector) == 0:
		return nil, notFound("%s has no selector, and so no pods", t.Query)
	}
	return nil, notFound("%s has no pods", t.Query)
}

// Finished reports whether the target is a terminal pod, or a Job that will start no more pods.
func (t *Target) Finished() bool {
	if t.Kind != "Job" && !t.IsPod() {
		return false
	}
	if len(t.Workloads) == 0 { // a pod, a run of a CronJob, or a Job of the cluster
		return !slices.ContainsFunc(t.Pods, func(p corev1.Pod) bool { return !podutil.IsPodTerminal(&p) })
	}
	unfinished := []string{apps.ReasonRunning, apps.ReasonSuspended, apps.ReasonWaitingForHook, apps.ReasonWaitingForRollout}
	return !slices.Contains(unfinished, t.Workloads[0].Status.Reason)
}

// IsNotFound reports whether err is a [NotFoundError].
func IsNotFound(err error) bool {
	_, is := errors.AsType[*NotFoundError](err)
	return is
}
