package release

import (
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"slices"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/util/sets"

	"nodelet.dev/nodelet/internal/apis"
	"nodelet.dev/nodelet/internal/apis/apps"
	"nodelet.dev/nodelet/internal/apis/kruise"
	"nodelet.dev/nodelet/internal/apis/objects"
	"nodelet.dev/nodelet/internal/pod"
)

// This file reduces a manifest to the digests, images and versions that an Application stores.

// describe returns a release that lists the objects that were added, changed and removed, given their digests before and after.
func describe(before, after map[string]string) (r apps.Release) {
	for _, name := range sets.List(sets.KeySet(before).Union(sets.KeySet(after))) {
		switch {
		case before[name] == "":
			r.Added = append(r.Added, name)
		case after[name] == "":
			r.Removed = append(r.Removed, name)
		case before[name] != after[name]:
			r.Changed = append(r.Changed, name)
		}
	}
	r.Added, r.Changed, r.Removed = limited(r.Added), limited(r.Changed), limited(r.Removed)
	return r
}

// limited cuts a list off after namesMax names.
func limited(names []string) []string {
	if len(names) <= namesMax {
		return names
	}
	return append(names[:namesMax:namesMax], fmt.Sprintf("and %d more", len(names)-namesMax))
}

func nameOf(o objects.Object) string { return declaredRef(o).String() }

// digestsOf returns the digest of each object by name. An upgrade hook may have the name of another object, and the two digests
// are then joined.
func digestsOf(manifest []objects.Object) map[string]string {
	digests := map[string]string{}
	for _, o := range manifest {
		digests[nameOf(o)] += digestOf(o)
	}
	return digests
}

// digestOf hashes an object without anything that names its source and file, so that a renamed file is not a new release.
func digestOf(o objects.Object) string { return digestIn(declaredRef(o).Namespace, o) }

func digestIn(namespace string, o objects.Object) string {
	o = objects.Copy(o)
	o.SetNamespace(namespace)
	o.SetAnnotations(apps.WithoutKeys(o.GetAnnotations(), pod.SourceAnnotation, pod.OriginAnnotation))
	text, _ := json.Marshal(o) //nolint:errchkjson // it was decoded from JSON
	return fmt.Sprintf("%.8x", sha256.Sum256(text))
}

// templateOf returns the template of a workload, the spec of a Pod, or nil.
func templateOf(o objects.Object) *corev1.PodTemplateSpec {
	if p, isPod := o.(*corev1.Pod); isPod {
		return &corev1.PodTemplateSpec{Spec: p.Spec}
	}
	return apis.TemplateOf(o)
}

func imagesOf(manifest []objects.Object) []string {
	images := sets.New[string]()
	for _, o := range manifest {
		if set, isSet := o.(*kruise.SidecarSet); isSet {
			for _, c := range slices.Concat(set.Spec.InitContainers, set.Spec.Containers) {
				images.Insert(c.Image)
			}
		} else if t := templateOf(o); t != nil {
			for c := range pod.Containers(&t.Spec) {
				images.Insert(c.Image)
			}
		}
	}
	return sets.List(images)
}

// versionsOf returns the sorted versions of a manifest's workloads, Pods and upgrade hooks. A version is a hash of the object's
// name, its template, and the ConfigMaps of the same manifest that it reads. A release with a new version needs the upgrade hooks.
func versionsOf(manifest []objects.Object) []string {
	values := map[objects.Ref]string{}
	for _, c := range objects.OfType[*corev1.ConfigMap](manifest) {
		values[objects.RefOf(c)] = digestOf(&corev1.ConfigMap{Data: c.Data, BinaryData: c.BinaryData})
	}
	versions := sets.New[string]()
	for _, o := range manifest {
		t := templateOf(o)
		if t == nil || apis.IsInstallHook(o.GetAnnotations()) {
			continue
		}
		read := sets.New[string]()
		for _, ref := range objects.ReferencesOf(&corev1.Pod{Namespace: o.GetNamespace(), Spec: t.Spec}) {
			read.Insert(values[ref])
		}
		read.Delete("")
		versions.Insert(apps.ShortHash(t) + apps.ShortHash(append(sets.List(read), nameOf(o))))
	}
	return sets.List(versions)
}
