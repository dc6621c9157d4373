package podmanager

import (
	"cmp"
	"maps"
	"slices"

	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	podutil "k8s.io/kubernetes/pkg/api/v1/pod"

	"nodelet.dev/nodelet/internal/apis"
	"nodelet.dev/nodelet/internal/apis/apps"
	"nodelet.dev/nodelet/internal/apis/kruise"
	"nodelet.dev/nodelet/internal/apis/objects"
	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/podmanager/sidecarset"
)

// InUse returns the images and objects that manifests, pods and restorable revisions reference. It visits all pods, so
// it must not be called on every event.
func (m *Manager) InUse() objects.InUse {
	return collectReferences(m.sources, m.pods, m.workloads, m.sidecars)
}

// InUseWith is like InUse, but includes a source snapshot that is not applied yet. Objects that the snapshot removes
// must be retained before its pods are updated.
func (m *Manager) InUseWith(next objects.Set) objects.InUse {
	from := &sources{names: m.sources.names, latest: maps.Clone(m.sources.latest)}
	from.latest[next.Source] = &sourceSnapshot{Set: next}
	return collectReferences(from, m.pods, m.workloads, m.sidecars)
}

// referenceCollector collects the result of InUse.
type referenceCollector struct {
	objects.InUse
	declared   map[apps.Key]objects.Object // the owners that have a manifest
	namespaces map[string]bool             // in which a SidecarSet could find pods or objects
}

func collectReferences(from *sources, pods *podTable, w *workloads, sets *sidecars) objects.InUse {
	n := &referenceCollector{declared: map[apps.Key]objects.Object{}, namespaces: map[string]bool{}, InUse: objects.InUse{
		Images: map[string][]objects.Referrer{}, Objects: map[objects.Ref][]objects.Referrer{},
		UnsyncedSources: slices.DeleteFunc(slices.Clone(from.names), func(name string) bool { return !from.awaitsFirstSync(name) }),
		RuntimeListed:   pods.runtimeListed, HasUnknownPods: len(pods.orphans) > 0,
	}}
	for _, set := range from.sorted() {
		n.addManifests(&set.Set)
	}
	n.addPods(pods)
	n.addRevisions(w)
	n.addSidecarSets(from, sets)
	for image, users := range n.Images {
		n.Images[image] = n.normalizeUsers(users)
	}
	for ref, users := range n.Objects {
		n.Objects[ref] = n.normalizeUsers(users)
	}
	return n.InUse
}

// addManifests adds the pods and workloads of a source snapshot.
func (n *referenceCollector) addManifests(set *objects.Set) {
	for _, p := range set.Pods {
		n.addPod(p, objects.InManifest)
		if !pod.FromCluster(p) {
			n.declare(objects.OwnerOf(p), p)
		}
	}
	for _, b := range set.Blocked {
		n.addPod(b.Pod, objects.InManifest)
	}
	for _, o := range set.Workloads {
		user, spec := objects.Referrer{Owner: apps.KeyOf(o), Use: objects.InManifest}, apis.TemplateOf(o).Spec
		n.declare(user.Owner, o)
		if stateful, is := o.(*appsv1.StatefulSet); is {
			for i := range stateful.Spec.VolumeClaimTemplates {
				spec.Volumes = n.addOrdinalClaims(user, stateful, stateful.Spec.VolumeClaimTemplates[i].Name, spec.Volumes)
			}
		}
		n.addSpec(user, o.GetNamespace(), &spec)
	}
	for _, o := range set.Objects {
		n.namespaces[o.GetNamespace()] = true
	}
}

// declare records the manifest of an owner. As for pods, the first source wins a name conflict.
func (n *referenceCollector) declare(owner apps.Key, o objects.Object) {
	if n.declared[owner] == nil {
		n.declared[owner] = o
	}
}

// deleted reports whether an owner is known to have no manifest.
func (n *referenceCollector) deleted(owner apps.Key) bool {
	return n.declared[owner] == nil && n.UnsyncedLocalSource() == ""
}

// addOrdinalClaims adds the claim that each replica gets for a volume, and returns the other volumes.
func (n *referenceCollector) addOrdinalClaims(
	user objects.Referrer, o *appsv1.StatefulSet, volume string, all []corev1.Volume,
) []corev1.Volume {
	first := 0
	if o.Spec.Ordinals != nil {
		first = int(o.Spec.Ordinals.Start)
	}
	for i := range apps.CountOrDefault(o.Spec.Replicas) {
		n.addObject(user, objects.Claim, o.Namespace, volume+"-"+apps.PodName(o.Name, first+i))
	}
	return slices.DeleteFunc(slices.Clone(all), func(v corev1.Volume) bool { return v.Name == volume })
}

// addPods adds the desired pods, and every version that a pod runs or can roll back to.
func (n *referenceCollector) addPods(pods *podTable) {
	for _, e := range pods.entries {
		if p := e.desired; p != nil {
			if _, owned := apps.OwnerOf(p); owned || n.declared[objects.OwnerOf(p)] == nil { // else the manifest is newer
				n.addPod(p, objects.InPod)
			}
		}
	}
	for _, c := range pods.instances {
		n.HasUnknownPods = n.HasUnknownPods || reconstructed(c.pod) && !c.isStopped()
		n.addPod(c.desired, objects.InPod)
		n.addPod(c.pod, objects.Injected) // normalizeUsers drops the references that the pod's own manifest has
		if applied := c.report.Pod; applied != nil && applied != c.pod {
			n.addPod(applied, objects.Injected)
		}
		user := objects.Referrer{Owner: objects.OwnerOf(c.desired), Use: objects.InPod, Pod: c.pod.Name}
		for _, r := range c.report.Record.Containers {
			n.addImages(user, r.Pulled.Image, r.Pulled.Ref) // the tag may have moved since
			if update := r.Swap; update != nil {            // the image to roll back an in-place update to
				n.addImages(user, update.Good, update.GoodID)
			}
		}
	}
}

// reconstructed reports whether a pod was rebuilt from runtime labels, which omit volumes. All others have defaults.
func reconstructed(p *corev1.Pod) bool { return p.Spec.DNSPolicy == "" }

// addRevisions adds the revision that a rollback of each workload would restore, and the runs of Jobs and CronJobs.
func (n *referenceCollector) addRevisions(w *workloads) {
	for owner := range w.states {
		if n.deleted(owner) {
			continue
		}
		user, state := objects.Referrer{Owner: owner, Use: objects.InRevision}, w.states[owner]
		for _, run := range state.Runs {
			n.addSpec(user, owner.Namespace, &run.Spec.Template.Spec)
		}
		if state.Rollout.Current == nil {
			continue
		}
		spec := state.Rollout.Current.Spec
		if stateful, is := n.declared[owner].(*appsv1.StatefulSet); is {
			for _, v := range spec.Volumes { // the revision is stored with the claims of one ordinal
				if c := v.PersistentVolumeClaim; c != nil && c.ClaimName == v.Name+"-"+spec.Hostname {
					spec.Volumes = n.addOrdinalClaims(user, stateful, v.Name, spec.Volumes)
				}
			}
		}
		n.addSpec(user, owner.Namespace, &spec)
	}
}

// addSidecarSets adds the declared SidecarSets, the revisions that new pods can get, and those that pods run or can
// roll back to. It must run after all namespaces were collected.
func (n *referenceCollector) addSidecarSets(from *sources, s *sidecars) {
	for _, delivered := range from.sorted() {
		for _, set := range delivered.SidecarSets {
			n.declare(sidecarSetOwner(set), set)
			n.addInSelectedNamespaces(set, set, objects.InManifest, s.node.Namespaces)
			for _, revision := range s.histories[set.Name].Injectable(set) {
				n.addInSelectedNamespaces(set, revision, objects.InRevision, s.node.Namespaces)
			}
		}
	}
	byNamespace := map[string][]pod.Sidecars{}
	for _, c := range s.pods.instances {
		byNamespace[c.key.Namespace] = append(byNamespace[c.key.Namespace], c.sidecars)
	}
	for namespace, all := range byNamespace {
		for name := range sidecarset.RevisionsInUse(all) {
			if set := s.revisions[name]; set != nil {
				n.addSpec(objects.Referrer{Owner: sidecarSetOwner(set), Use: objects.InRevision}, namespace, sidecarset.AsPodSpec(set))
			}
		}
	}
}

// addInSelectedNamespaces adds a revision of a set in each namespace that the set selects.
func (n *referenceCollector) addInSelectedNamespaces(
	set, revision *kruise.SidecarSet, use objects.ReferenceKind, labels sidecarset.Namespaces,
) {
	user, spec := objects.Referrer{Owner: sidecarSetOwner(set), Use: use}, sidecarset.AsPodSpec(revision)
	n.addImages(user, imagesOf(spec)...)
	for namespace := range n.namespaces {
		if namespace != "" && sidecarset.SelectsNamespace(set, namespace, labels) {
			n.addObjects(user, namespace, spec)
		}
	}
}

func sidecarSetOwner(set *kruise.SidecarSet) apps.Key {
	return apps.Key{Kind: kruise.Kind, NamespacedName: types.NamespacedName{Name: set.Name}}
}

func (n *referenceCollector) addPod(p *corev1.Pod, use objects.ReferenceKind) {
	user := objects.Referrer{Owner: objects.OwnerOf(p), Use: use, Pod: p.Name}
	if pod.FromCluster(p) {
		n.addImages(user, imagesOf(&p.Spec)...)
		return
	}
	n.addSpec(user, p.Namespace, &p.Spec)
}

func (n *referenceCollector) addSpec(user objects.Referrer, namespace string, spec *corev1.PodSpec) {
	n.namespaces[namespace] = true
	n.addImages(user, imagesOf(spec)...)
	n.addObjects(user, namespace, spec)
}

func (n *referenceCollector) addObjects(user objects.Referrer, namespace string, spec *corev1.PodSpec) {
	for _, ref := range objects.ReferencesOf(&corev1.Pod{ObjectMeta: metav1.ObjectMeta{Name: user.Pod}, Spec: *spec}) {
		n.addObject(user, ref.Kind, namespace, ref.Name)
	}
}

func (n *referenceCollector) addObject(user objects.Referrer, kind objects.Kind, namespace, name string) {
	ref := objects.Ref{Kind: kind, NamespacedName: types.NamespacedName{Namespace: namespace, Name: name}}
	n.Objects[ref] = append(n.Objects[ref], user)
}

func (n *referenceCollector) addImages(user objects.Referrer, images ...string) {
	for _, image := range images {
		if image != "" {
			n.Images[image] = append(n.Images[image], user)
		}
	}
}

// imagesOf returns the images of all kinds of containers, and of image volumes.
func imagesOf(spec *corev1.PodSpec) (images []string) {
	for c := range podutil.ContainerIter(spec, podutil.AllContainers) {
		images = append(images, c.Image)
	}
	for i := range spec.Volumes {
		if v := spec.Volumes[i].Image; v != nil {
			images = append(images, v.Reference)
		}
	}
	return images
}

// normalizeUsers sorts the users of one image or object, keeps the first use of each pod, and marks the superseded ones.
func (n *referenceCollector) normalizeUsers(users []objects.Referrer) []objects.Referrer {
	inManifest := map[apps.Key]bool{}
	for _, u := range users {
		inManifest[u.Owner] = inManifest[u.Owner] || u.Use == objects.InManifest
	}
	slices.SortFunc(users, func(a, b objects.Referrer) int {
		return cmp.Or(cmp.Compare(a.Owner.Kind, b.Owner.Kind), pod.CompareKeys(a.Owner.NamespacedName, b.Owner.NamespacedName),
			cmp.Compare(a.Pod, b.Pod), cmp.Compare(a.Use, b.Use))
	})
	users = slices.CompactFunc(users, func(a, b objects.Referrer) bool { return a.Owner == b.Owner && a.Pod == b.Pod })
	for i, u := range users {
		// The pods of a deleted workload terminate, but the sidecars of a deleted SidecarSet keep running.
		ownerActive := n.declared[u.Owner] != nil || u.Owner.Kind == kruise.Kind && n.deleted(u.Owner)
		users[i].Superseded = ownerActive && !inManifest[u.Owner] && u.Use != objects.Injected
	}
	return users
}
