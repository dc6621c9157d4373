// Package claims binds each standalone PersistentVolumeClaim to a PersistentVolume or to a dynamically provisioned
// local directory. It is pure. A claim is never rebound in a way that separates it from its data (INV-31).
package claims

import (
	"fmt"
	"slices"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"

	"nodelet.dev/nodelet/internal/apis/pv"
	"nodelet.dev/nodelet/internal/pod"
)

// VolumesMax is the number of PersistentVolumes up to which new claims are bound: each is compared with each claim.
const VolumesMax = 1000

// Manifests is the storage that the sources declare, with defaults.
type Manifests struct {
	Claims   []*corev1.PersistentVolumeClaim
	Volumes  []*corev1.PersistentVolume
	Rejected []RejectedVolume
}

// RejectedVolume is a PersistentVolume whose manifest was rejected. Origin is the manifest's path or URL.
type RejectedVolume struct{ Name, Origin string }

// Input is what a binding depends on.
type Input struct {
	Manifests
	Node *corev1.Node
	// Bound holds the earlier bindings to volumes, including those of released claims.
	Bound map[types.NamespacedName]pv.Volume
	// DirectoryInUse holds the claims whose provisioned directory has data or is used by a pod.
	DirectoryInUse map[types.NamespacedName]bool
}

// Bind returns the binding of each declared claim.
func Bind(in Input) map[types.NamespacedName]pv.Binding {
	b := newBinder(in)
	out := make(map[types.NamespacedName]pv.Binding, len(in.Claims))
	var directoryInUse []*corev1.PersistentVolumeClaim
	for _, c := range in.Claims {
		key := pod.KeyOf(c)
		switch v, bound := in.Bound[key]; {
		case bound:
			out[key] = b.keepVolume(c, v)
		case c.Annotations[pod.VolumePathAnnotation] != "": // earlier nodelet versions stored the data of such a claim there
			out[key] = pv.Binding{Volume: pv.Volume{Path: c.Annotations[pod.VolumePathAnnotation]}}
		case in.DirectoryInUse[key]:
			directoryInUse = append(directoryInUse, c)
		default:
			out[key] = b.choose(c)
			if name := out[key].Volume.Name; name != "" {
				b.boundTo[name] = key
			}
		}
	}
	for _, c := range directoryInUse { // last, so that they warn only about volumes that stay unused
		out[pod.KeyOf(c)] = b.keepDirectory(c)
	}
	return out
}

type binder struct {
	Input
	byName map[string]*corev1.PersistentVolume
	// boundTo maps the name of a volume to its claim, and requestedBy to a claim that names it in volumeName.
	boundTo, requestedBy map[string]types.NamespacedName
}

func newBinder(in Input) *binder {
	b := &binder{
		Input: in, byName: map[string]*corev1.PersistentVolume{},
		boundTo: map[string]types.NamespacedName{}, requestedBy: map[string]types.NamespacedName{},
	}
	b.Volumes = slices.SortedFunc(slices.Values(in.Volumes), compareCapacity)
	for _, v := range b.Volumes {
		b.byName[v.Name] = v
	}
	undeclared := map[string]types.NamespacedName{} // by path
	for key, v := range in.Bound {
		b.boundTo[v.Name] = key
		if b.byName[v.Name] == nil {
			undeclared[v.Path] = key
		}
	}
	for _, v := range b.Volumes { // a renamed volume still holds the data of its claim
		if key, renamed := undeclared[VolumeOf(v).Path]; renamed {
			b.boundTo[v.Name] = key
		}
	}
	for _, c := range in.Claims {
		b.requestedBy[c.Spec.VolumeName] = pod.KeyOf(c)
	}
	return b
}

// keepVolume returns the binding of a claim that is already bound. The path follows the manifest of the volume.
func (b *binder) keepVolume(c *corev1.PersistentVolumeClaim, bound pv.Volume) pv.Binding {
	v := b.byName[bound.Name]
	if v == nil {
		return pv.Binding{Volume: bound, Warning: fmt.Sprintf("still uses %s, although no manifest declares its PersistentVolume %s",
			bound.Path, bound.Name)}
	}
	out := pv.Binding{Volume: VolumeOf(v)}
	switch {
	case c.Spec.VolumeName != "" && c.Spec.VolumeName != v.Name:
		out.Warning = fmt.Sprintf("stays bound to PersistentVolume %s: spec.volumeName cannot change", v.Name)
	case b.DirectoryInUse[pod.KeyOf(c)]:
		out.Warning = fmt.Sprintf("is bound to PersistentVolume %s and does not use the files in its own directory", v.Name)
	}
	return out
}

// keepDirectory returns the binding of a claim that has data in its provisioned directory.
func (b *binder) keepDirectory(c *corev1.PersistentVolumeClaim) pv.Binding {
	const keeps = "keeps its own directory, which has data or is in use, and is not bound to %s; see nodelet help storage"
	switch otherwise := b.choose(c); {
	case otherwise.Volume.Name != "":
		return pv.Binding{Warning: fmt.Sprintf(keeps, "PersistentVolume "+otherwise.Volume.Name)}
	case otherwise.Pending != "":
		return pv.Binding{Warning: fmt.Sprintf(keeps, "a PersistentVolume")}
	}
	return pv.Binding{}
}

// choose returns the binding of a claim without data. A claim that is meant for a volume waits for one: with an empty
// directory instead, a database would initialize itself in the wrong place.
func (b *binder) choose(c *corev1.PersistentVolumeClaim) pv.Binding {
	if len(b.Volumes) > VolumesMax {
		return pv.Binding{Pending: fmt.Sprintf("the manifests declare %d PersistentVolumes; the limit is %d", len(b.Volumes), VolumesMax)}
	}
	v, reason := b.match(c)
	if v != nil {
		return pv.Binding{Volume: VolumeOf(v)}
	}
	for _, r := range b.Rejected {
		if reason == "" && mayReferTo(c, r) {
			reason = fmt.Sprintf("PersistentVolume %s in %s is refused; correct or remove it", r.Name, r.Origin)
		}
	}
	switch {
	case reason != "":
	case c.Spec.VolumeName != "":
		reason = fmt.Sprintf("spec.volumeName: no manifest declares PersistentVolume %s", c.Spec.VolumeName)
	case c.Spec.Selector != nil:
		reason = "spec.selector: no available PersistentVolume matches"
	}
	return pv.Binding{Pending: reason}
}

// mayReferTo reports whether a claim may be meant for a volume of which only the name and the file are known.
func mayReferTo(c *corev1.PersistentVolumeClaim, r RejectedVolume) bool {
	if c.Spec.VolumeName != "" {
		return c.Spec.VolumeName == r.Name
	}
	return requestsNonDefaultClass(c) || c.Annotations[pod.OriginAnnotation] == r.Origin
}
