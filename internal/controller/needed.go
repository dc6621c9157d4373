package controller

import (
	"cmp"
	"maps"
	"slices"

	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	podutil "k8s.io/kubernetes/pkg/api/v1/pod"

	"nodelet.dev/nodelet/internal/apis"
	"nodelet.dev/nodelet/internal/apis/apps"
	"nodelet.dev/nodelet/internal/apis/kruise"
	"nodelet.dev/nodelet/internal/apis/objects"
	"nodelet.dev/nodelet/internal/controller/revision"
	"nodelet.dev/nodelet/internal/controller/sidecarset"
	"nodelet.dev/nodelet/internal/injection"
	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/pod/values"
	"nodelet.dev/nodelet/internal/podmanager"
)

// InUse returns the images and objects that manifests, pods and restorable revisions reference. It visits all pods, so
// it must not be called on every event.
func (m *Manager) InUse() objects.InUse {
	return collectReferences(m.pods.Sources, m.pods.Pods, m.workloads, m.sidecars)
}

// InUseWith is like InUse, but includes a source snapshot that is not applied yet. The caller needs the result in advance,
// because objects that the snapshot removes but that are still in use must be retained before the pods are updated.
func (m *Manager) InUseWith(next objects.Set) objects.InUse {
	return collectReferences(m.pods.Sources.With(next), m.pods.Pods, m.workloads, m.sidecars)
}

// referenceCollector collects the result of InUse.
type referenceCollector struct {
	objects.InUse
	declared   map[apps.Key]objects.Object // the owners that have a manifest
	rejected   map[apps.Key]bool           // the owners whose latest manifest was rejected, so an earlier version is in force
	namespaces map[string]bool             // the namespaces in which a SidecarSet could find pods or objects
}

func collectReferences(from *podmanager.Sources, pods *podmanager.Table, w *workloads, injector *sidecars) objects.InUse {
	c := &referenceCollector{
		Images:          map[string][]objects.Referrer{},
		Objects:         map[objects.Ref][]objects.Referrer{},
		UnsyncedSources: from.Unsynced(),
		RuntimeListed:   pods.RuntimeListed,
		HasUnknownPods:  pods.HasOrphans(),
		declared:        map[apps.Key]objects.Object{},
		rejected:        map[apps.Key]bool{},
		namespaces:      map[string]bool{},
	}
	for _, snapshot := range from.Sorted() {
		c.addManifests(&snapshot.Set)
		c.addRejected(snapshot.Problems)
	}
	c.addPods(pods)
	c.addRevisions(w)
	c.addSidecarSets(from, injector)
	for image, users := range c.Images {
		c.Images[image] = c.normalizeUsers(users)
	}
	for ref, users := range c.Objects {
		c.Objects[ref] = c.normalizeUsers(users)
	}
	return c.InUse
}

// addManifests adds the pods and workloads of a source snapshot.
func (c *referenceCollector) addManifests(snapshot *objects.Set) {
	for _, p := range snapshot.Pods {
		c.addPod(p, objects.InManifest)
		if !pod.FromCluster(p) {
			c.declare(objects.OwnerOf(p), p)
		}
	}
	for _, b := range snapshot.Blocked {
		c.addPod(b.Pod, objects.InManifest)
	}
	for _, o := range snapshot.Workloads {
		user := objects.Referrer{Owner: apps.KeyOf(o), Use: objects.InManifest}
		spec := apis.TemplateOf(o).Spec
		c.declare(user.Owner, o)
		if stateful, is := o.(*appsv1.StatefulSet); is {
			for i := range stateful.Spec.VolumeClaimTemplates {
				spec.Volumes = c.addOrdinalClaims(user, stateful, stateful.Spec.VolumeClaimTemplates[i].Name, spec.Volumes)
			}
		}
		c.addSpec(user, o.GetNamespace(), &spec)
	}
	for _, o := range snapshot.Objects {
		c.namespaces[o.GetNamespace()] = true
	}
}

// addRejected records the owners whose latest manifest was rejected, so that its last good version is still in force. The same
// release may have removed the objects of these owners from another file, which was accepted. normalizeUsers therefore marks
// their references as superseded, like the references of any other earlier version.
func (c *referenceCollector) addRejected(problems []objects.Problem) {
	origins := map[string]bool{}
	for _, p := range problems {
		if p.KeptLastGood {
			origins[p.Origin], c.rejected[apps.Key{Kind: p.Kind, NamespacedName: p.Object}] = true, true
		}
	}
	for owner, o := range c.declared {
		if origins[pod.Origin(o)] {
			c.rejected[owner] = true
		}
	}
}

// declare records the manifest of an owner. As for pods, the first source wins a name conflict.
func (c *referenceCollector) declare(owner apps.Key, o objects.Object) {
	if c.declared[owner] == nil {
		c.declared[owner] = o
	}
}

// deleted reports whether an owner is known to have no manifest.
func (c *referenceCollector) deleted(owner apps.Key) bool {
	return c.declared[owner] == nil && c.UnsyncedLocalSource() == ""
}

// addOrdinalClaims adds the claim that each replica gets for a volume, and returns the other volumes.
func (c *referenceCollector) addOrdinalClaims(
	user objects.Referrer, o *appsv1.StatefulSet, volume string, all []corev1.Volume,
) []corev1.Volume {
	first := apps.FirstOrdinal(o)
	for i := range apps.CountOrDefault(o.Spec.Replicas) {
		c.addObject(user, objects.Claim, o.Namespace, apps.ReplicaClaimName(volume, apps.PodName(o.Name, first+i)))
	}
	return slices.DeleteFunc(slices.Clone(all), func(v corev1.Volume) bool { return v.Name == volume })
}

// addPods adds the desired pods, and every version that a pod runs or can roll back to.
func (c *referenceCollector) addPods(pods *podmanager.Table) {
	for _, e := range pods.Entries {
		if p := e.Desired; p != nil {
			if _, owned := apps.OwnerOf(p); owned || c.declared[objects.OwnerOf(p)] == nil { // else the manifest is newer
				c.addPod(p, objects.InPod)
			}
		}
	}
	for _, instance := range pods.Instances {
		if reconstructed(instance.Pod) && !instance.IsStopped() {
			c.HasUnknownPods = true
		}
		c.addPod(instance.Desired, objects.InPod)
		c.addPod(instance.Pod, objects.Injected) // normalizeUsers drops the references that the pod's own manifest has
		if applied := instance.Report.Pod; applied != nil && applied != instance.Pod {
			c.addPod(applied, objects.Injected)
		}
		user := objects.Referrer{Owner: objects.OwnerOf(instance.Desired), Use: objects.InPod, Pod: instance.Pod.Name}
		for _, observed := range instance.Report.Observed.Containers {
			if observed.Live() || observed.Kind == pod.KindInit { // the values of these containers may yet be part of a good revision
				c.addVersions(user, instance.Key.Namespace, observed.Inputs.ConfigMaps)
			}
		}
		for _, r := range instance.Report.Record.Containers {
			c.addImages(user, r.Pulled.Image, r.Pulled.Ref) // the tag may have moved since
			if update := r.Swap; update != nil {            // the image to roll back an in-place update to
				c.addImages(objects.Referrer{Owner: user.Owner, Use: objects.InRevision, Pod: user.Pod}, update.Good, update.GoodID)
			}
		}
	}
}

// reconstructed reports whether a pod was rebuilt from runtime labels. The labels omit volumes, so the references of such a pod
// are unknown. Every other pod has had its defaults applied, and therefore has a DNS policy.
func reconstructed(p *corev1.Pod) bool { return p.Spec.DNSPolicy == "" }

// addRevisions adds the good revisions of each workload, and the runs of Jobs and CronJobs. It includes the good revisions of a
// removed workload for as long as that workload's state is kept.
func (c *referenceCollector) addRevisions(w *workloads) {
	for owner := range w.states {
		state := w.states[owner]
		if c.deleted(owner) && len(state.Rollout.ReleaseState.Good) == 0 {
			continue
		}
		user := objects.Referrer{Owner: owner, Use: objects.InRevision}
		for _, run := range state.Runs {
			c.addSpec(user, owner.Namespace, &run.Spec.Template.Spec)
		}
		if state.JobTemplate != nil {
			c.addSpec(user, owner.Namespace, &state.JobTemplate.Spec.Template.Spec)
		}
		c.addReleaseState(user, owner.Namespace, state.Rollout.ReleaseState)
		for _, build := range state.Kept.Builds {
			c.addImages(user, build.ImageID)
		}
		for _, template := range append(slices.Collect(maps.Values(state.Rollout.Templates)), state.Rollout.Current) {
			if template != nil {
				c.addStoredSpec(user, template.Spec)
			}
		}
	}
}

func (c *referenceCollector) addStoredSpec(user objects.Referrer, spec corev1.PodSpec) {
	owner := user.Owner
	if c.deleted(owner) { // a deleted workload does not keep its claims in use, so that the user can delete them
		spec.Volumes = slices.DeleteFunc(slices.Clone(spec.Volumes), func(v corev1.Volume) bool { return v.PersistentVolumeClaim != nil })
	}
	if stateful, is := c.declared[owner].(*appsv1.StatefulSet); is {
		for _, v := range spec.Volumes { // the revision is stored with the claims of one ordinal
			if claim := v.PersistentVolumeClaim; claim != nil && claim.ClaimName == apps.ReplicaClaimName(v.Name, spec.Hostname) {
				spec.Volumes = c.addOrdinalClaims(user, stateful, v.Name, spec.Volumes)
			}
		}
	}
	c.addSpec(user, owner.Namespace, &spec)
}

// addReleaseState adds the image IDs and the ConfigMap versions of the good revisions.
func (c *referenceCollector) addReleaseState(user objects.Referrer, namespace string, releaseState revision.ReleaseState) {
	for _, good := range releaseState.Proven() {
		c.addVersions(user, namespace, good.Mounted)
		for _, start := range good.Containers {
			c.addImages(user, start.ImageID)
			c.addVersions(user, namespace, start.ConfigMaps)
		}
	}
}

func (c *referenceCollector) addVersions(user objects.Referrer, namespace string, versions pod.ConfigVersions) {
	for name, version := range versions.ByName() {
		c.addObject(user, objects.ConfigMap, namespace, pod.VersionedName(name, version))
	}
}

// addSidecarSets adds the declared SidecarSets, the revisions that new pods can get, and the revisions that existing pods run or
// can roll back to. It must run after all namespaces were collected.
func (c *referenceCollector) addSidecarSets(from *podmanager.Sources, s *sidecars) {
	for _, snapshot := range from.Sorted() {
		for _, set := range snapshot.SidecarSets {
			c.declare(sidecarSetKey(set.Name), set)
			c.addInSelectedNamespaces(set, set, objects.InManifest, s.node.Namespaces)
			for _, revision := range s.histories[set.Name].Injectable(set) {
				c.addInSelectedNamespaces(set, revision, objects.InRevision, s.node.Namespaces)
			}
		}
	}
	required := s.requiredSets()
	for _, instance := range s.pods.Instances {
		required.Insert(setNames(instance.Sidecars)...)
	}
	for name := range s.histories {
		if s.find(name) != nil || required.Has(name) {
			c.addGoodSidecars(s, name)
		}
	}
	byNamespace := map[string][]pod.Sidecars{}
	for _, instance := range s.pods.Instances {
		byNamespace[instance.Key.Namespace] = append(byNamespace[instance.Key.Namespace], instance.Sidecars)
	}
	for namespace, all := range byNamespace {
		for name := range sidecarset.RevisionsInUse(all) {
			if set := s.revisions[name]; set != nil {
				c.addSpec(objects.Referrer{Owner: sidecarSetKey(set.Name), Use: objects.InRevision}, namespace, injection.AsPodSpec(set))
			}
		}
	}
}

// addGoodSidecars adds the good revisions of a set in each group of pods.
func (c *referenceCollector) addGoodSidecars(s *sidecars, name string) {
	user := objects.Referrer{Owner: sidecarSetKey(name), Use: objects.InRevision}
	latest, _ := s.histories[name].Latest()
	for key, group := range latest.Groups {
		namespace := sidecarset.NamespaceOfGroup(key)
		c.addReleaseState(user, namespace, group)
		for _, good := range group.Proven() {
			if set := s.revisions[good.Template]; set != nil {
				c.addSpec(user, namespace, injection.AsPodSpec(set))
			}
		}
	}
}

// addInSelectedNamespaces adds a revision of a set in each namespace that the set selects.
func (c *referenceCollector) addInSelectedNamespaces(
	set, revision *kruise.SidecarSet, use objects.ReferenceKind, labels injection.Namespaces,
) {
	user := objects.Referrer{Owner: sidecarSetKey(set.Name), Use: use}
	spec := injection.AsPodSpec(revision)
	c.addImages(user, imagesOf(spec)...)
	for namespace := range c.namespaces {
		if namespace != "" && injection.SelectsNamespace(set, namespace, labels) {
			c.addObjects(user, namespace, spec)
		}
	}
}

func sidecarSetKey(name string) apps.Key {
	return apps.Key{Kind: kruise.Kind, Name: name}
}

func (c *referenceCollector) addPod(p *corev1.Pod, use objects.ReferenceKind) {
	user := objects.Referrer{Owner: objects.OwnerOf(p), Use: use, Pod: p.Name}
	if pod.FromCluster(p) {
		c.addImages(user, imagesOf(&p.Spec)...)
		return
	}
	c.addSpec(user, p.Namespace, &p.Spec)
}

func (c *referenceCollector) addSpec(user objects.Referrer, namespace string, spec *corev1.PodSpec) {
	c.namespaces[namespace] = true
	c.addImages(user, imagesOf(spec)...)
	c.addObjects(user, namespace, spec)
	if spec.PriorityClassName != "" {
		c.addObject(user, objects.PriorityClass, "", spec.PriorityClassName)
	}
}

func (c *referenceCollector) addObjects(user objects.Referrer, namespace string, spec *corev1.PodSpec) {
	for _, ref := range objects.ReferencesOf(&corev1.Pod{Name: user.Pod, Spec: *spec}) {
		c.addObject(user, ref.Kind, namespace, ref.Name)
	}
	for _, name := range values.RequiredKeys(spec) {
		c.addObject(user, objects.Secret, namespace, name)
	}
}

func (c *referenceCollector) addObject(user objects.Referrer, kind string, namespace, name string) {
	ref := objects.Ref{Kind: kind, Namespace: namespace, Name: name}
	c.Objects[ref] = append(c.Objects[ref], user)
}

func (c *referenceCollector) addImages(user objects.Referrer, images ...string) {
	for _, image := range images {
		if image != "" {
			c.Images[image] = append(c.Images[image], user)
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

// normalizeUsers sorts the users of one image or object, and keeps only the first use by each pod. It marks a user as superseded
// if only an earlier version of the user's owner needs the image or object.
func (c *referenceCollector) normalizeUsers(users []objects.Referrer) []objects.Referrer {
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
		deletedSidecarSet := u.Owner.Kind == kruise.Kind && c.deleted(u.Owner)
		ownerActive := c.declared[u.Owner] != nil || deletedSidecarSet
		users[i].Superseded = ownerActive && (!inManifest[u.Owner] || c.rejected[u.Owner]) && u.Use != objects.Injected
	}
	return users
}
