package workload

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	appsv1 "k8s.io/api/apps/v1"
	batchv1 "k8s.io/api/batch/v1"
	corev1 "k8s.io/api/core/v1"
	apiequality "k8s.io/apimachinery/pkg/api/equality"
	"k8s.io/apimachinery/pkg/util/intstr"
	"k8s.io/component-helpers/scheduling/corev1/nodeaffinity"

	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/rollout"
)

// replicas is what Deployments, ReplicaSets, StatefulSets and DaemonSets have in common.
type replicas struct {
	template template
	// first is the number of the first pod.
	first, replicas int
	// keep is the least number of a pod that gets a changed template.
	keep int
	// maxUnavailable is how many pods may be unavailable for an update.
	maxUnavailable int
	minReady       time.Duration
	// paused says that no changed template reaches a pod.
	paused bool
	// ordered says that pods start and end one after another.
	ordered bool
	// progress is how long an update may take until the next of its pods is available, zero for
	// any time.
	progress time.Duration
	// mismatch is why a DaemonSet has no pod on this node.
	mismatch string
}

func replicasOf(in *Input) replicas {
	switch o := in.Workload.(type) {
	case *appsv1.Deployment:
		return deployment(o)
	case *appsv1.ReplicaSet:
		return replicas{
			template: newTemplate(o, &o.Spec.Template), replicas: count(o.Spec.Replicas), maxUnavailable: 1,
			minReady: seconds(o.Spec.MinReadySeconds),
		}
	case *corev1.ReplicationController:
		return replicas{
			template: newTemplate(o, o.Spec.Template), replicas: count(o.Spec.Replicas), maxUnavailable: 1,
			minReady: seconds(o.Spec.MinReadySeconds),
		}
	case *appsv1.StatefulSet:
		return statefulSet(o)
	case *appsv1.DaemonSet:
		return daemonSet(o, in.Node)
	}
	panic("no pods of a kind are replicas: " + kindOf(in.Workload))
}

func deployment(o *appsv1.Deployment) replicas {
	r := replicas{
		template: newTemplate(o, &o.Spec.Template), replicas: count(o.Spec.Replicas), minReady: seconds(o.Spec.MinReadySeconds),
		paused: o.Spec.Paused,
	}
	if limit := o.Spec.ProgressDeadlineSeconds; limit != nil {
		r.progress = seconds(*limit)
	}
	r.maxUnavailable = r.replicas // with Recreate
	if rolling := o.Spec.Strategy.RollingUpdate; rolling != nil {
		// Names are steady, so there is no pod beside those that are wanted: maxSurge stands for
		// one that is unavailable.
		r.maxUnavailable = max(1, scaled(rolling.MaxUnavailable, r.replicas, false))
	}
	return r
}

func statefulSet(o *appsv1.StatefulSet) replicas {
	r := replicas{
		template: newTemplate(o, &o.Spec.Template), replicas: count(o.Spec.Replicas), maxUnavailable: 1,
		minReady: seconds(o.Spec.MinReadySeconds),
		paused:   o.Spec.UpdateStrategy.Type == appsv1.OnDeleteStatefulSetStrategyType,
		ordered:  o.Spec.PodManagementPolicy != appsv1.ParallelPodManagement,
	}
	if o.Spec.Ordinals != nil {
		r.first = int(o.Spec.Ordinals.Start)
	}
	if rolling := o.Spec.UpdateStrategy.RollingUpdate; rolling != nil {
		if rolling.Partition != nil {
			r.keep = int(*rolling.Partition)
		}
		if rolling.MaxUnavailable != nil {
			r.maxUnavailable = max(1, scaled(rolling.MaxUnavailable, r.replicas, true))
		}
	}
	return r
}

func daemonSet(o *appsv1.DaemonSet, node *corev1.Node) replicas {
	r := replicas{
		template: newTemplate(o, &o.Spec.Template), maxUnavailable: 1, minReady: seconds(o.Spec.MinReadySeconds),
		paused: o.Spec.UpdateStrategy.Type == appsv1.OnDeleteDaemonSetStrategyType,
	}
	if r.mismatch = nodeMismatch(&o.Spec.Template.Spec, node); r.mismatch == "" {
		r.replicas = 1
	}
	return r
}

// nodeMismatch returns why a pod does not select the node, or "".
func nodeMismatch(spec *corev1.PodSpec, node *corev1.Node) string {
	fits, err := nodeaffinity.GetRequiredNodeAffinity(&corev1.Pod{Spec: *spec}).Match(node)
	if err != nil {
		return "cannot evaluate nodeAffinity: " + err.Error()
	}
	if fits {
		return ""
	}
	var missing []string
	for key, want := range spec.NodeSelector {
		if have, ok := node.Labels[key]; !ok || have != want {
			missing = append(missing, key+"="+want)
		}
	}
	if len(missing) == 0 {
		return "the required nodeAffinity does not match the labels of node " + node.Name
	}
	slices.Sort(missing)
	return fmt.Sprintf("nodeSelector requires %s, which node %s does not have", strings.Join(missing, ", "), node.Name)
}

func count(n *int32) int {
	if n == nil {
		return 1
	}
	return int(*n)
}

func seconds(n int32) time.Duration { return time.Duration(n) * time.Second }

// scaled returns a number, or the part of n that a percent is. What cannot be read is nothing:
// validation has refused it.
func scaled(v *intstr.IntOrString, n int, up bool) int {
	out, err := intstr.GetScaledValueFromIntOrPercent(v, n, up)
	if err != nil {
		return 0
	}
	return out
}

// restartedAt is the annotation by which kubectl has a workload restarted.
const restartedAt = "kubectl.kubernetes.io/restartedAt"

// CannotRestart returns why the pods of a workload cannot be restarted one after another, empty
// where they can.
func CannotRestart(o Object) string {
	switch o := o.(type) {
	case *batchv1.Job, *batchv1.CronJob:
		return "its pods run to their end once; a Job runs again when its template changes"
	case *appsv1.Deployment:
		if o.Spec.Paused {
			return "it is paused"
		}
	case *appsv1.StatefulSet:
		if o.Spec.UpdateStrategy.Type == appsv1.OnDeleteStatefulSetStrategyType {
			return "its update strategy is OnDelete"
		}
	case *appsv1.DaemonSet:
		if o.Spec.UpdateStrategy.Type == appsv1.OnDeleteDaemonSetStrategyType {
			return "its update strategy is OnDelete"
		}
	}
	return ""
}

// place is one of the pods that are to be.
type place struct {
	number    int
	next      *corev1.Pod // from the newest template
	member    Member
	there     bool
	updated   bool
	available bool
	// waits says that it runs an older version until the image of the next one is there.
	waits bool
}

func (r replicas) decide(in Input) Decision {
	d := Decision{State: in.State}
	places := r.places(&in, &d)
	unavailable := 0
	for i := range places {
		if p := &places[i]; !p.available && !p.waits {
			unavailable++
		}
	}
	chosen := map[int]bool{}
	if !r.paused {
		for _, p := range rollout.Pick(r.outdated(places), r.maxUnavailable-unavailable, func(p place) bool { return p.member.ready() }) {
			chosen[p.number] = true
		}
	}
	held := false // by one before it that is not available
	for i := range places {
		p := &places[i]
		switch {
		case p.there && !chosen[p.number]:
			d.Pods = append(d.Pods, p.member.Pod)
		case p.there || !held:
			d.Pods = append(d.Pods, p.next)
		}
		held = held || r.ordered && !p.available
	}
	d.Pods = append(d.Pods, r.leaving(&in, held)...)
	d.Status = r.status(&in, places, &d)
	return d
}

// places returns the pods that are to be, in order of their numbers.
func (r replicas) places(in *Input, d *Decision) []place {
	places := make([]place, r.replicas)
	requested := "" // by kubectl rollout restart, in what was exported since
	if at := r.template.spec.Annotations[restartedAt]; at != "" {
		requested = hashOf(at)
	}
	for i := range places {
		p := place{number: r.first + i}
		p.next = r.template.pod(p.number)
		if token := cmp.Or(in.State.Restart, requested); token != "" {
			p.next.Annotations[pod.RestartAnnotation] = token + " *"
		}
		m, there := in.Members[p.next.Name]
		if there && !m.Leaving {
			p.member, p.there = m, true
			p.updated = apiequality.Semantic.DeepEqual(m.Pod, p.next)
			p.available = r.isAvailable(&m, in, d)
			p.waits = !p.updated && m.ready() && !m.Settled
		}
		places[i] = p
	}
	return places
}

// isAvailable reports whether a pod is ready for long enough.
func (r replicas) isAvailable(m *Member, in *Input, d *Decision) bool {
	if !m.ready() || !m.Settled {
		return false
	}
	at := m.ReadySince.Add(r.minReady)
	if !at.Reached(in.Now) {
		d.wakeAt(at)
		return false
	}
	return true
}

// outdated returns the pods that are to get the newest template, in the order in which they do:
// what is not ready first, then what waits for an image and may go down at any moment, then from the
// last number to the first.
func (r replicas) outdated(places []place) []place {
	next := slices.DeleteFunc(slices.Clone(places), func(p place) bool {
		return !p.there || p.updated || p.number < r.keep
	})
	rank := func(p place) int {
		switch {
		case !p.member.ready():
			return 0
		case p.waits:
			return 1
		}
		return 2
	}
	slices.SortFunc(next, func(a, b place) int { return cmp.Or(cmp.Compare(rank(a), rank(b)), cmp.Compare(b.number, a.number)) })
	return next
}

// leaving returns the pods that are too many and stay for now: those of an ordered workload end
// from the last one on, each after the one behind it is gone.
func (r replicas) leaving(in *Input, held bool) []*corev1.Pod {
	if !r.ordered {
		return nil
	}
	var extra []Member
	for _, m := range in.Members {
		if n := numberOf(m.Pod); n < r.first || n >= r.first+r.replicas {
			extra = append(extra, m)
		}
	}
	slices.SortFunc(extra, func(a, b Member) int { return cmp.Compare(numberOf(a.Pod), numberOf(b.Pod)) })
	var stay []*corev1.Pod
	for i, m := range extra {
		if last := i == len(extra)-1; !m.Leaving && (!last || held) {
			stay = append(stay, m.Pod)
		}
	}
	return stay
}
