package cluster

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	corev1 "k8s.io/api/core/v1"
	nodev1 "k8s.io/api/node/v1"
	apiequality "k8s.io/apimachinery/pkg/api/equality"
	"k8s.io/apimachinery/pkg/fields"
	"k8s.io/apimachinery/pkg/types"

	"nodelet.dev/nodelet/internal/apis/kubeclient"
	"nodelet.dev/nodelet/internal/apis/objects"
	"nodelet.dev/nodelet/internal/host"
	"nodelet.dev/nodelet/internal/pod"
)

// Source delivers the pods that the API server has for a node.
type Source struct {
	client *kubeclient.Client // of Run
	node   string
	wake   chan struct{} // one token

	mu       sync.Mutex // guards the fields below for a few lines at a time
	problems []objects.Problem
	pods     map[types.UID]*corev1.Pod // as the API server has them, mirrors of local pods too
}

// NewSource returns the Source of a node.
func NewSource(node string) *Source { return &Source{node: node, wake: make(chan struct{}, 1)} }

// Problems returns what is wrong at the moment.
func (s *Source) Problems() []objects.Problem {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.Clone(s.problems)
}

// Pod returns a pod as the API server has it, nil when it has none of that UID.
func (s *Source) Pod(uid types.UID) *corev1.Pod {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.pods[uid]
}

// HasPod reports whether the cluster has bound a pod of this name to the node. Mirror pods do not count.
func (s *Source) HasPod(key types.NamespacedName) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, p := range s.pods {
		if pod.KeyOf(p) == key && p.Annotations[corev1.MirrorPodAnnotationKey] == "" {
			return true
		}
	}
	return false
}

// Waiting reports whether the API server has not said yet which pods there are.
func (s *Source) Waiting() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.pods == nil
}

func (s *Source) wakeUp() {
	host.Notify(s.wake)
}

// Run delivers the set whenever it has changed, until ctx ends. Nothing is delivered before the API server has
// answered: what runs goes on without it.
func (s *Source) Run(ctx context.Context, client *kubeclient.Client, out chan<- objects.Set) error {
	s.client = client
	ctx, cancel := context.WithCancel(ctx)
	var parts sync.WaitGroup
	defer parts.Wait()
	defer cancel()
	start := func(q query) *watch { return startWatch(ctx, &parts, q, s.wakeUp) }
	r := round{
		Source: s,
		watched: start(query{
			client: s.client.Core, resource: "pods", example: &corev1.Pod{}, selector: fields.OneTermEqualSelector("spec.nodeName", s.node),
		}),
		services: start(query{client: s.client.Core, resource: "services", example: &corev1.Service{}, selector: fields.Everything()}),
		classes:  start(query{client: s.client.Node, resource: "runtimeclasses", example: &nodev1.RuntimeClass{}, selector: fields.Everything()}),
		references: references{
			client: s.client, parts: &parts, wake: s.wakeUp, watches: map[objects.Ref]*watch{},
		},
		nodes:  nodeReader{client: client, name: s.node, reads: inquiries[*corev1.Node]{parts: &parts, wake: s.wakeUp}},
		issuer: &issuer{client: s.client, certificates: map[types.NamespacedName]*podCertificate{}},
		tokens: inquiries[*corev1.Secret]{parts: &parts, wake: s.wakeUp},
		claims: inquiries[*corev1.PersistentVolumeClaim]{parts: &parts, wake: s.wakeUp},
	}
	timer := time.NewTimer(0)
	defer timer.Stop()
	var newest objects.Set
	var waiting chan<- objects.Set // nil while there is nothing to deliver
	delivered := false
	for {
		select {
		case <-ctx.Done():
			return nil
		case waiting <- newest:
			waiting, delivered = nil, true
			continue
		case <-s.wake:
		case <-timer.C:
		}
		set, complete, next := r.do(ctx, time.Now())
		if !next.IsZero() {
			timer.Reset(time.Until(next))
		}
		if complete && (!delivered && waiting == nil || !set.Equal(&newest)) {
			newest, waiting = set, out
		}
	}
}

// round makes a set of what the API server has. It belongs to the goroutine of Run.
type round struct {
	*Source
	watched, services, classes *watch
	references                 references
	issuer                     *issuer
	tokens                     inquiries[*corev1.Secret]
	claims                     inquiries[*corev1.PersistentVolumeClaim]
	nodes                      nodeReader
	known                      map[types.UID]known
}

// known is a pod as the API server has it, and as it was delivered.
type known struct {
	from, pod *corev1.Pod
	started   bool // a container had started when the pod was first seen
}

// needs are what pods refer to.
type needs struct {
	references map[objects.Ref]bool
	tokens     asks[*corev1.Secret]
	claims     asks[*corev1.PersistentVolumeClaim]
}

// do looks once. complete is false until the API server has said which pods there are, and next is when to look
// again at the latest.
func (r *round) do(ctx context.Context, now time.Time) (set objects.Set, complete bool, next time.Time) {
	list, synced, failure := r.watched.get()
	services, servicesSynced, servicesFailure := r.services.get()
	_, classesSynced, classesFailure := r.classes.get()
	switch {
	case failure != nil:
		failure = fmt.Errorf("cannot reach the API server %s: %w", r.client.Host, failure)
	case servicesFailure != nil:
		failure = fmt.Errorf("cannot watch the Services of the API server %s: %w", r.client.Host, servicesFailure)
	case classesFailure != nil:
		failure = fmt.Errorf("cannot watch the RuntimeClasses of the API server %s: %w", r.client.Host, classesFailure)
	}
	r.show(list, synced, failure)
	if !synced || !servicesSynced || !classesSynced {
		return set, false, next
	}
	set.Source = pod.ClusterSource
	pods := r.take(list)
	all := needs{map[objects.Ref]bool{}, asks[*corev1.Secret]{}, asks[*corev1.PersistentVolumeClaim]{}}
	active, uids := map[*corev1.Pod]needs{}, map[types.UID]bool{}
	for _, p := range pods {
		if p.Status.Phase == corev1.PodSucceeded || p.Status.Phase == corev1.PodFailed {
			continue
		}
		n := needs{referencesOf(p), r.issuer.asks(p), claimsOf(r.client, p)}
		maps.Copy(all.references, n.references)
		maps.Copy(all.tokens, n.tokens)
		maps.Copy(all.claims, n.claims)
		active[p], uids[p.UID] = n, true
	}
	r.references.follow(ctx, all.references)
	r.issuer.keepOnly(all.tokens)
	next = earliest(r.tokens.follow(ctx, all.tokens, now), r.claims.follow(ctx, all.claims, now))
	next = earliest(next, r.nodes.follow(ctx, uids, now))
	if r.nodes.starting() {
		return set, false, next
	}
	set.Node = r.nodes.node
	for _, p := range pods {
		if n, is := active[p]; is && p.DeletionTimestamp == nil && !r.settled(p, n, &set) {
			set.Unknown = append(set.Unknown, pod.Origin(p)) // it is wanted, and may run already
			continue
		}
		set.Pods = append(set.Pods, p)
	}
	set.Objects = objects.Append(r.references.found(), r.tokens.values()...)
	set.Objects = objects.Append(set.Objects, r.claims.values()...)
	set.Objects = objects.Append(set.Objects, slices.DeleteFunc(services, headless)...)
	return set, true, next
}

// headless reports whether a Service has no address, and so no environment variables. Clusters can have thousands. They
// are dropped here because API servers before 1.31 refuse a field selector for them.
func headless(o object) bool {
	s, is := o.(*corev1.Service)
	return is && s.Spec.ClusterIP == corev1.ClusterIPNone
}

// reasonBlocked is the reason of a pod that waits for a token or another object of the API server.
const reasonBlocked = "ObjectUnavailable"

// settled reports whether all is known that a pod refers to, and records in set why not.
func (r *round) settled(p *corev1.Pod, n needs, set *objects.Set) bool {
	all := true
	for _, check := range []func() (bool, error){
		func() (bool, error) { return r.references.settled(n.references) },
		func() (bool, error) { return r.tokens.settled(n.tokens) },
		func() (bool, error) { return r.claims.settled(n.claims) },
		func() (bool, error) { return r.nodes.settled(p.UID) },
	} {
		settled, why := check()
		all = all && settled
		if why != nil {
			set.Blocked = append(set.Blocked, objects.Blocked{Pod: p, Why: pod.Wait{Reason: reasonBlocked, Message: why.Error()}})
			r.mu.Lock()
			r.problems = append(r.problems, objects.Problem{
				Origin: pod.Origin(p), Object: pod.KeyOf(p), Kind: "Pod", Reason: "Unreachable",
				Message: "Pod " + pod.KeyOf(p).String() + " waits: " + why.Error(),
			})
			r.mu.Unlock()
			return false
		}
	}
	return all
}

// show shows the pods of the API server to others, and whether it answers.
func (r *round) show(list []object, synced bool, failure error) {
	pods := make(map[types.UID]*corev1.Pod, len(list))
	for _, o := range list {
		if p, ok := o.(*corev1.Pod); ok {
			pods[p.UID] = p
		}
	}
	var problems []objects.Problem
	if failure != nil {
		problems = append(problems, objects.Problem{Origin: r.client.Host, Reason: "Unreachable", Message: failure.Error()})
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.problems = problems; synced {
		r.pods = pods
	}
}

// take returns the pods that are to run, as they are delivered. One that did not change stays the same object.
func (r *round) take(list []object) []*corev1.Pod {
	next := map[types.UID]known{}
	var out []*corev1.Pod
	for _, o := range list {
		p, ok := o.(*corev1.Pod)
		if !ok || p.Annotations[corev1.MirrorPodAnnotationKey] != "" {
			continue
		}
		k, seen := r.known[p.UID]
		if !seen { // later, the status is this agent's own
			k.started = started(p)
		}
		if k.from != p || p.Spec.RuntimeClassName != nil { // whose class may have come
			if made := r.deliverable(p, k.started); k.pod == nil || !apiequality.Semantic.DeepEqual(k.pod, made) {
				k.pod = made
			}
			k.from = p
		}
		next[p.UID] = k
		out = append(out, k.pod)
	}
	r.known = next
	return out
}

// started reports whether the status of a pod shows that one of its containers has run.
func started(p *corev1.Pod) bool {
	return slices.ContainsFunc(slices.Concat(p.Status.InitContainerStatuses, p.Status.ContainerStatuses), func(s corev1.ContainerStatus) bool {
		return s.State.Running != nil || s.State.Terminated != nil || s.LastTerminationState.Terminated != nil
	})
}

// deliverable returns a pod with the marks of its source, and of its status what this node did not write. The
// phase of a pod that an earlier agent started is Running.
func (r *round) deliverable(p *corev1.Pod, started bool) *corev1.Pod {
	out := *p
	out.ResourceVersion = ""
	out.Status = corev1.PodStatus{}
	if phase := p.Status.Phase; phase == corev1.PodSucceeded || phase == corev1.PodFailed {
		out.Status.Phase = phase
	} else if started {
		out.Status.Phase = corev1.PodRunning
	}
	for _, gate := range p.Spec.ReadinessGates {
		for _, c := range p.Status.Conditions {
			if c.Type == gate.ConditionType {
				out.Status.Conditions = append(out.Status.Conditions, c)
			}
		}
	}
	out.Annotations = maps.Clone(p.Annotations)
	out.Annotations[pod.OriginAnnotation] = r.client.Host + "/api/v1/namespaces/" + p.Namespace + "/pods/" + p.Name
	if name := p.Spec.RuntimeClassName; name != nil {
		classes, _, _ := r.classes.get()
		for _, o := range classes {
			if class, ok := o.(*nodev1.RuntimeClass); ok && class.Name == *name {
				out.Annotations[pod.RuntimeHandlerAnnotation] = class.Handler
			}
		}
	}
	return &out
}

// earliest returns the earlier of two times, of which one that is zero never comes.
func earliest(a, b time.Time) time.Time {
	if a.IsZero() || !b.IsZero() && b.Before(a) {
		return b
	}
	return a
}
