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

// Source delivers the pods that are bound to a node.
type Source struct {
	client *kubeclient.Client // set by Run
	node   string
	wake   chan struct{}

	mu       sync.Mutex // guards the fields below
	problems []objects.Problem
	pods     map[types.UID]*corev1.Pod // the API objects, including mirror pods
}

// NewSource returns the Source of a node.
func NewSource(node string) *Source { return &Source{node: node, wake: make(chan struct{}, 1)} }

// Problems returns the current problems.
func (s *Source) Problems() []objects.Problem {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.Clone(s.problems)
}

// Pod returns the API object of a pod, or nil.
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

// AwaitingSync reports whether the pod watch has yet to sync.
func (s *Source) AwaitingSync() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.pods == nil
}

func (s *Source) wakeUp() {
	host.Notify(s.wake)
}

// Run sends the desired pods and their referenced objects after each change until ctx is done. It sends nothing before
// the watches have synced, so running pods are unaffected by an unreachable API server.
func (s *Source) Run(ctx context.Context, client *kubeclient.Client, out chan<- objects.Set) error {
	s.client = client
	ctx, cancel := context.WithCancel(ctx)
	var wg sync.WaitGroup
	defer wg.Wait()
	defer cancel()
	start := func(q query) *watch {
		q.urgentUntil = time.Now().Add(pod.FirstListTimeout)
		return startWatch(ctx, &wg, q, s.wakeUp)
	}
	b := setBuilder{
		Source: s,
		podWatch: start(query{
			client: s.client.Core, resource: "pods", example: &corev1.Pod{}, selector: fields.OneTermEqualSelector("spec.nodeName", s.node),
		}),
		services: start(query{client: s.client.Core, resource: "services", example: &corev1.Service{}, selector: fields.Everything()}),
		classes:  start(query{client: s.client.Node, resource: "runtimeclasses", example: &nodev1.RuntimeClass{}, selector: fields.Everything()}),
		references: references{
			client: s.client, wg: &wg, wake: s.wakeUp, watches: map[objects.Ref]*watch{},
		},
		nodes:  nodeReader{client: client, name: s.node, reads: fetchCache[*corev1.Node]{wg: &wg, wake: s.wakeUp}},
		issuer: &issuer{client: s.client, certificates: map[types.NamespacedName]*podCertificate{}},
		tokens: fetchCache[*corev1.Secret]{wg: &wg, wake: s.wakeUp},
		claims: fetchCache[*corev1.PersistentVolumeClaim]{wg: &wg, wake: s.wakeUp},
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
		set, complete, next := b.build(ctx, time.Now())
		if !next.IsZero() {
			timer.Reset(time.Until(next))
		}
		if complete && (!delivered && waiting == nil || !set.Equal(&newest)) {
			newest, waiting = set, out
		}
	}
}

// setBuilder builds the desired state (an objects.Set) from the API objects. It is owned by Run's goroutine.
type setBuilder struct {
	*Source
	podWatch, services, classes *watch
	references                  references
	issuer                      *issuer
	tokens                      fetchCache[*corev1.Secret]
	claims                      fetchCache[*corev1.PersistentVolumeClaim]
	nodes                       nodeReader
	known                       map[types.UID]convertedPod
}

// convertedPod pairs a pod's API object with the copy that is sent to the sync loop.
type convertedPod struct {
	from, pod *corev1.Pod
	started   bool // a container had started when the pod was first seen
}

// dependencies are the objects that pods refer to.
type dependencies struct {
	references map[objects.Ref]bool
	tokens     fetchFuncs[*corev1.Secret]
	claims     fetchFuncs[*corev1.PersistentVolumeClaim]
}

// build returns the current desired state. complete is false until the watches have synced. next is the time of the
// next fetch, or zero.
func (b *setBuilder) build(ctx context.Context, now time.Time) (set objects.Set, complete bool, next time.Time) {
	list, synced, failure := b.podWatch.get()
	services, servicesSynced, servicesFailure := b.services.get()
	_, classesSynced, classesFailure := b.classes.get()
	switch {
	case failure != nil:
		failure = fmt.Errorf("cannot reach the API server %s: %w", b.client.Host, failure)
	case servicesFailure != nil:
		failure = fmt.Errorf("cannot watch the Services of the API server %s: %w", b.client.Host, servicesFailure)
	case classesFailure != nil:
		failure = fmt.Errorf("cannot watch the RuntimeClasses of the API server %s: %w", b.client.Host, classesFailure)
	}
	b.publish(list, synced, failure)
	if !synced || !servicesSynced || !classesSynced {
		return set, false, next
	}
	set.Source = pod.ClusterSource
	pods := b.convertPods(list)
	all := dependencies{map[objects.Ref]bool{}, fetchFuncs[*corev1.Secret]{}, fetchFuncs[*corev1.PersistentVolumeClaim]{}}
	active, uids := map[*corev1.Pod]dependencies{}, map[types.UID]bool{}
	for _, p := range pods {
		if p.Status.Phase == corev1.PodSucceeded || p.Status.Phase == corev1.PodFailed {
			continue
		}
		n := dependencies{referencesOf(p), b.issuer.fetchFuncs(p), claimsOf(b.client, p)}
		maps.Copy(all.references, n.references)
		maps.Copy(all.tokens, n.tokens)
		maps.Copy(all.claims, n.claims)
		active[p], uids[p.UID] = n, true
	}
	b.references.sync(ctx, all.references)
	b.issuer.keepOnly(all.tokens)
	next = pod.EarliestTime(b.tokens.sync(ctx, all.tokens, now), b.claims.sync(ctx, all.claims, now))
	next = pod.EarliestTime(next, b.nodes.sync(ctx, uids, now))
	if b.nodes.awaitingFirstRead() {
		return set, false, next
	}
	set.Node = b.nodes.node
	for _, p := range pods {
		if n, is := active[p]; is && p.DeletionTimestamp == nil && !b.resolved(p, n, &set) {
			set.IncompleteOrigins = append(set.IncompleteOrigins, pod.Origin(p)) // marks it as unresolved, so it is not killed if it runs
			continue
		}
		set.Pods = append(set.Pods, p)
	}
	set.Objects, set.Unread = b.references.read()
	set.Objects = objects.Append(set.Objects, b.tokens.values()...)
	set.Objects = objects.Append(set.Objects, b.claims.values()...)
	set.Objects = objects.Append(set.Objects, slices.DeleteFunc(services, isHeadless)...)
	b.tokens.addUnread(set.Unread, objects.Secret)
	b.claims.addUnread(set.Unread, objects.Claim)
	return set, true, next
}

// isHeadless reports whether a Service has no address, and so no environment variables. Clusters can have thousands. They
// are dropped here because API servers before 1.31 refuse a field selector for them.
func isHeadless(o object) bool {
	s, is := o.(*corev1.Service)
	return is && s.Spec.ClusterIP == corev1.ClusterIPNone
}

// reasonBlocked is the reason of a pod that waits for a token or another object of the API server.
const reasonBlocked = "ObjectUnavailable"

// resolved reports whether all dependencies of a pod are resolved, and records a persistent failure in set.
func (b *setBuilder) resolved(p *corev1.Pod, n dependencies, set *objects.Set) bool {
	all := true
	for _, check := range []func() (bool, error){
		func() (bool, error) { return b.references.resolved(n.references) },
		func() (bool, error) { return b.tokens.resolved(n.tokens) },
		func() (bool, error) { return b.claims.resolved(n.claims) },
		func() (bool, error) { return b.nodes.resolved(p.UID) },
	} {
		resolved, why := check()
		all = all && resolved
		if why != nil {
			set.Blocked = append(set.Blocked, objects.BlockedPod{Pod: p, Why: pod.Wait{Reason: reasonBlocked, Message: why.Error()}})
			b.mu.Lock()
			b.problems = append(b.problems, objects.Problem{
				Origin: pod.Origin(p), Object: pod.KeyOf(p), Kind: "Pod", Reason: objects.ReasonUnreachable,
				Message: "Pod " + pod.KeyOf(p).String() + " is waiting: " + why.Error(),
			})
			b.mu.Unlock()
			return false
		}
	}
	return all
}

// publish publishes the API pods and the watch error for the methods of Source.
func (b *setBuilder) publish(list []object, synced bool, failure error) {
	pods := make(map[types.UID]*corev1.Pod, len(list))
	for _, o := range list {
		if p, ok := o.(*corev1.Pod); ok {
			pods[p.UID] = p
		}
	}
	var problems []objects.Problem
	if failure != nil {
		problems = append(problems, objects.Problem{Origin: b.client.Host, Reason: objects.ReasonUnreachable, Message: failure.Error()})
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	b.problems = problems
	if synced {
		b.pods = pods
	}
}

// convertPods applies convertPod to all API pods except mirror pods. Unchanged pods keep their pointer.
func (b *setBuilder) convertPods(list []object) []*corev1.Pod {
	next := map[types.UID]convertedPod{}
	var out []*corev1.Pod
	for _, o := range list {
		p, ok := o.(*corev1.Pod)
		if !ok || p.Annotations[corev1.MirrorPodAnnotationKey] != "" {
			continue
		}
		k, seen := b.known[p.UID]
		if !seen { // afterwards, the status was written by this agent
			k.started = hasStartedContainer(p)
		}
		if k.from != p || p.Spec.RuntimeClassName != nil { // its RuntimeClass may have been created since
			if created := b.convertPod(p, k.started); k.pod == nil || !apiequality.Semantic.DeepEqual(k.pod, created) {
				k.pod = created
			}
			k.from = p
		}
		next[p.UID] = k
		out = append(out, k.pod)
	}
	b.known = next
	return out
}

// hasStartedContainer reports whether the status of a pod shows that one of its containers has run.
func hasStartedContainer(p *corev1.Pod) bool {
	return slices.ContainsFunc(slices.Concat(p.Status.InitContainerStatuses, p.Status.ContainerStatuses), func(s corev1.ContainerStatus) bool {
		return s.State.Running != nil || s.State.Terminated != nil || s.LastTerminationState.Terminated != nil
	})
}

// convertPod returns a copy with source annotations. Its status has only the readiness gate conditions, and the phase
// if it is terminal or an earlier agent started the pod.
func (b *setBuilder) convertPod(p *corev1.Pod, started bool) *corev1.Pod {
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
	out.Annotations[pod.OriginAnnotation] = b.client.Host + "/api/v1/namespaces/" + p.Namespace + "/pods/" + p.Name
	if name := p.Spec.RuntimeClassName; name != nil {
		classes, _, _ := b.classes.get()
		for _, o := range classes {
			if class, ok := o.(*nodev1.RuntimeClass); ok && class.Name == *name {
				out.Annotations[pod.RuntimeHandlerAnnotation] = class.Handler
			}
		}
	}
	return &out
}
