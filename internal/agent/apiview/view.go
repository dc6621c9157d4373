// Package apiview projects the agent's state into Kubernetes API objects. It is pure.
package apiview

import (
	"cmp"
	"maps"
	"slices"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/apimachinery/pkg/types"
	corev1api "k8s.io/kubernetes/pkg/apis/core/v1"

	"nodelet.dev/nodelet/internal/apis"
	"nodelet.dev/nodelet/internal/apis/apps"
	"nodelet.dev/nodelet/internal/apis/objects"
	"nodelet.dev/nodelet/internal/apis/pv"
	"nodelet.dev/nodelet/internal/controller/workload"
	"nodelet.dev/nodelet/internal/network/services"
	"nodelet.dev/nodelet/internal/pod"
)

// Input is the agent's state. Project modifies none of it.
type Input struct {
	Now  time.Time
	Node corev1.Node
	// Namespaces are the declared and configured labels by namespace.
	Namespaces map[string]map[string]string
	// Pods are ordered by name and then by age.
	Pods      []corev1.Pod
	Workloads []workload.Progress
	Failures  map[apps.Key]*apps.Verdict
	// Objects and StoredOnly are the other declared objects, with their defaults.
	Objects, StoredOnly []objects.Object
	Services            []services.State
	// Binding returns the storage of a claim.
	Binding func(types.NamespacedName) pv.Binding
	Events  []corev1.Event
	// ManifestChangeTime returns when a manifest last changed, or the zero time.
	ManifestChangeTime func(origin string) time.Time
}

// View remembers what the agent does not record: creation times, generations and the transition times of conditions.
type View struct{ history map[types.UID]*objectHistory }

type objectHistory struct {
	created    time.Time
	generation int64
	spec       any
	conditions map[string]condition
}

type condition struct {
	status corev1.ConditionStatus
	since  metav1.Time
}

// projection is one call of Project.
type projection struct {
	Input
	previousHistory, history map[types.UID]*objectHistory
	out                      []objects.Object
	byKey                    map[apps.Key]objects.Object
}

// Project returns all objects of the API. They are shallow copies.
func (v *View) Project(in Input) []objects.Object {
	p := &projection{Input: in, previousHistory: v.history, history: map[types.UID]*objectHistory{}, byKey: map[apps.Key]objects.Object{}}
	p.addNode()
	p.addPods()
	for _, w := range in.Workloads {
		p.addWorkload(w)
	}
	p.addServices()
	p.addClaims()
	p.addVolumes()
	p.addStoredOnly()
	for _, o := range in.Objects { // objects without a status; add skips those already added
		p.add(apis.VersionOf(o), apis.KindOf(o), objects.Copy(o))
	}
	p.addEvents()
	p.addNamespaces()
	v.history = p.history
	return p.out
}

func keyOf(kind string, o metav1.Object) apps.Key {
	return apps.Key{Kind: kind, NamespacedName: pod.KeyOf(o)}
}

// add completes the metadata of an object and appends it, unless its name is taken.
func (p *projection) add(apiVersion, kind string, o objects.Object) {
	key := keyOf(apis.KindOf(o), o)
	if p.byKey[key] != nil {
		return
	}
	p.byKey[key], p.out = o, append(p.out, o)
	o.GetObjectKind().SetGroupVersionKind(schema.FromAPIVersionAndKind(apiVersion, kind))
	if o.GetUID() == "" {
		o.SetUID(key.UID())
	}
	// An exported manifest may carry the full text of an earlier version, with values that were removed since.
	if annotations := o.GetAnnotations(); annotations[corev1.LastAppliedConfigAnnotation] != "" {
		annotations = maps.Clone(annotations)
		delete(annotations, corev1.LastAppliedConfigAnnotation)
		o.SetAnnotations(annotations)
	}
	if o.GetCreationTimestamp().Time.IsZero() {
		p.setCreated(o, p.Now)
	}
}

// setCreated sets a new object's creation time to its manifest's change time or latest, whichever is earlier. The time
// is then stable.
func (p *projection) setCreated(o objects.Object, latest time.Time) {
	m := p.historyOf(o.GetUID())
	if m.created.IsZero() {
		m.created = pod.EarliestTime(latest, p.ManifestChangeTime(pod.Origin(o)))
	}
	o.SetCreationTimestamp(metav1.NewTime(m.created))
}

func (p *projection) historyOf(uid types.UID) *objectHistory {
	p.history[uid] = cmp.Or(p.history[uid], p.previousHistory[uid])
	if p.history[uid] == nil {
		p.history[uid] = &objectHistory{}
	}
	return p.history[uid]
}

// transitionTime returns when a condition was first seen with its current status.
func (p *projection) transitionTime(uid types.UID, name string, status corev1.ConditionStatus) metav1.Time {
	m := p.historyOf(uid)
	if m.conditions == nil {
		m.conditions = map[string]condition{}
	}
	if m.conditions[name].status != status {
		m.conditions[name] = condition{status, metav1.NewTime(p.Now)}
	}
	return m.conditions[name].since
}

func (p *projection) addNode() {
	node := p.Node
	p.add("v1", "Node", &node)
	node.Status.Conditions = slices.Clone(node.Status.Conditions)
	for i := range node.Status.Conditions {
		c := &node.Status.Conditions[i]
		c.LastTransitionTime = p.transitionTime(node.UID, string(c.Type), c.Status)
		c.LastHeartbeatTime = c.LastTransitionTime // a real heartbeat would be a change for every watcher
	}
}

// addPods adds one pod per name. Like logs and exec, it prefers one that has started, and then one that is not deleted.
func (p *projection) addPods() {
	for _, eligible := range []func(*corev1.Pod) bool{
		func(o *corev1.Pod) bool { return o.UID != "" && o.DeletionTimestamp == nil },
		func(o *corev1.Pod) bool { return o.UID != "" },
		func(*corev1.Pod) bool { return true },
	} {
		for i := range slices.Backward(p.Pods) {
			if o := &p.Pods[i]; eligible(o) && p.byKey[keyOf(apis.KindPod, o)] == nil {
				if o = objects.Copy(o); o.UID == "" { // pending admission, so not defaulted yet
					o = o.DeepCopy()
					corev1api.SetObjectDefaults_Pod(o)
				}
				p.add("v1", apis.KindPod, o)
			}
		}
	}
}

// addEvents completes the references of events, because clients select them by the UID and API version of their object.
func (p *projection) addEvents() {
	for i := range p.Events {
		e := objects.Copy(&p.Events[i])
		e.Namespace = cmp.Or(e.Namespace, corev1.NamespaceDefault)
		ref := &e.InvolvedObject
		if o := p.byKey[apps.Key{Kind: ref.Kind, Namespace: ref.Namespace, Name: ref.Name}]; o != nil {
			ref.APIVersion, ref.UID = o.GetObjectKind().GroupVersionKind().GroupVersion().String(), cmp.Or(ref.UID, o.GetUID())
		}
		p.add("v1", "Event", e)
	}
}

// addNamespaces adds the namespaces that are configured or contain an object, with the node's creation time.
func (p *projection) addNamespaces() {
	names := slices.AppendSeq([]string{corev1.NamespaceDefault}, maps.Keys(p.Namespaces))
	for _, o := range p.out {
		if name := o.GetNamespace(); name != "" && !slices.Contains(names, name) {
			names = append(names, name)
		}
	}
	for _, name := range names {
		p.add("v1", "Namespace", &corev1.Namespace{
			Name: name, Labels: apps.Merge(p.Namespaces[name], map[string]string{corev1.LabelMetadataName: name}),
			CreationTimestamp: p.Node.CreationTimestamp,
			Status:            corev1.NamespaceStatus{Phase: corev1.NamespaceActive},
		})
	}
}

// addClaims adds the claims with their bindings.
func (p *projection) addClaims() {
	for _, c := range objects.OfType[*corev1.PersistentVolumeClaim](p.Objects) {
		c = objects.Copy(c)
		p.add("v1", apis.KindPersistentVolumeClaim, c)
		binding := p.Binding(pod.KeyOf(c))
		c.Status.Phase = corev1.ClaimPending
		if binding.Pending != "" {
			continue
		}
		c.Spec.VolumeName = binding.Volume.Name
		c.Status.Phase, c.Status.AccessModes, c.Status.Capacity = corev1.ClaimBound, c.Spec.AccessModes, c.Spec.Resources.Requests
		for _, v := range objects.OfType[*corev1.PersistentVolume](p.Objects) {
			if v.Name == c.Spec.VolumeName {
				c.Status.AccessModes, c.Status.Capacity = v.Spec.AccessModes, v.Spec.Capacity
			}
		}
	}
}

// addVolumes adds the PersistentVolumes with the claims that are bound to them.
func (p *projection) addVolumes() {
	claimOf := map[string]*corev1.ObjectReference{}
	for _, c := range objects.OfType[*corev1.PersistentVolumeClaim](p.out) {
		if c.Status.Phase == corev1.ClaimBound {
			claimOf[c.Spec.VolumeName] = &corev1.ObjectReference{APIVersion: "v1", Kind: c.Kind, Namespace: c.Namespace, Name: c.Name, UID: c.UID}
		}
	}
	for _, v := range objects.OfType[*corev1.PersistentVolume](p.Objects) {
		v = objects.Copy(v)
		v.Status.Phase = corev1.VolumeAvailable
		if claimOf[v.Name] != nil {
			v.Status.Phase, v.Spec.ClaimRef = corev1.VolumeBound, claimOf[v.Name]
		}
		p.add("v1", apis.KindPersistentVolume, v)
	}
}

func ownedBy(o objects.Object) []metav1.OwnerReference {
	return []metav1.OwnerReference{*metav1.NewControllerRef(o, o.GetObjectKind().GroupVersionKind())}
}
