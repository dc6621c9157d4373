package claims

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/component-helpers/scheduling/corev1/nodeaffinity"
	"k8s.io/utils/ptr"

	"nodelet.dev/nodelet/internal/apis"
)

// reasonsMax is the number of unsuitable volumes that a message names.
const reasonsMax = 3

// match returns the volume that Kubernetes would bind to a claim. Without one, it returns why the volumes that are meant
// for the claim do not fit, or "" if there are none. Upstream's matcher gives no reasons and links every API group.
func (b *binder) match(c *corev1.PersistentVolumeClaim) (*corev1.PersistentVolume, string) {
	candidates, required := b.candidates(c)
	var reasons []string
	for _, v := range candidates {
		reason := cmp.Or(b.unavailableReason(c, v), mismatchReason(c, v))
		if reason == "" {
			return v, ""
		}
		if required && len(reasons) < reasonsMax {
			reasons = append(reasons, "PersistentVolume "+v.Name+" "+reason)
		}
	}
	return nil, strings.Join(reasons, "; ")
}

// candidates returns the volumes to consider, best first. required is false if the claim may fall back to dynamic
// provisioning.
func (b *binder) candidates(c *corev1.PersistentVolumeClaim) (list []*corev1.PersistentVolume, required bool) {
	var named, ofClass []*corev1.PersistentVolume
	for _, v := range b.Volumes {
		switch {
		case c.Spec.VolumeName != "" && c.Spec.VolumeName != v.Name:
		case c.Spec.VolumeName != "" || refersTo(v, c):
			named = append(named, v)
		case sameClass(c, v):
			ofClass = append(ofClass, v)
		}
	}
	// Kubernetes prefers the fewest access modes, then a claimRef, then the smallest capacity.
	list = slices.Concat(named, ofClass)
	slices.SortStableFunc(list, func(a, b *corev1.PersistentVolume) int { return len(a.Spec.AccessModes) - len(b.Spec.AccessModes) })
	return list, len(named) > 0 || requestsNonDefaultClass(c) || c.Spec.Selector != nil
}

// unavailableReason returns why a volume belongs to another claim or node, or "".
func (b *binder) unavailableReason(c *corev1.PersistentVolumeClaim, v *corev1.PersistentVolume) string {
	if holder, bound := b.boundTo[v.Name]; bound {
		return fmt.Sprintf("is bound to claim %s", holder)
	}
	if ref := v.Spec.ClaimRef; ref != nil && !refersTo(v, c) {
		return fmt.Sprintf("is reserved for claim %q by spec.claimRef", ref.Namespace+"/"+ref.Name)
	}
	if other, requested := b.requestedBy[v.Name]; requested && c.Spec.VolumeName == "" && !refersTo(v, c) {
		return fmt.Sprintf("is requested by claim %s", other)
	}
	if a := v.Spec.NodeAffinity; a != nil && a.Required != nil {
		if matches, err := nodeaffinity.NewLazyErrorNodeSelector(a.Required).Match(b.Node); err != nil || !matches {
			return "has a spec.nodeAffinity that does not match node " + b.Node.Name
		}
	}
	return ""
}

// mismatchReason returns why a volume does not satisfy a claim, or "".
func mismatchReason(c *corev1.PersistentVolumeClaim, v *corev1.PersistentVolume) string {
	named, reserved := c.Spec.VolumeName != "", refersTo(v, c)
	if named && reserved { // Kubernetes checks nothing when both name each other
		return ""
	}
	if capacity, requested := v.Spec.Capacity.Storage(), c.Spec.Resources.Requests.Storage(); capacity.Cmp(*requested) < 0 {
		return fmt.Sprintf("has a capacity of %s, less than the requested %s", capacity, requested)
	}
	for _, mode := range c.Spec.AccessModes {
		if !slices.Contains(v.Spec.AccessModes, mode) {
			return "lacks access mode " + string(mode)
		}
	}
	switch {
	case reserved:
	case !sameClass(c, v):
		return fmt.Sprintf("has storage class %q, not %q", volumeClass(v), claimClass(c))
	case !named && c.Spec.Selector != nil:
		if s, err := metav1.LabelSelectorAsSelector(c.Spec.Selector); err != nil || !s.Matches(labels.Set(v.Labels)) {
			return "does not match spec.selector"
		}
	}
	return ""
}

func compareCapacity(a, b *corev1.PersistentVolume) int {
	return cmp.Or(a.Spec.Capacity.Storage().Cmp(*b.Spec.Capacity.Storage()), cmp.Compare(a.Name, b.Name))
}

func refersTo(v *corev1.PersistentVolume, c *corev1.PersistentVolumeClaim) bool {
	ref := v.Spec.ClaimRef
	return ref != nil && ref.Name == c.Name && cmp.Or(ref.Namespace, corev1.NamespaceDefault) == c.Namespace
}

func claimClass(c *corev1.PersistentVolumeClaim) string {
	return cmp.Or(c.Annotations[corev1.BetaStorageClassAnnotation], ptr.Deref(c.Spec.StorageClassName, apis.DefaultStorageClass))
}

func volumeClass(v *corev1.PersistentVolume) string {
	return cmp.Or(v.Annotations[corev1.BetaStorageClassAnnotation], v.Spec.StorageClassName)
}

// requestsNonDefaultClass reports whether a claim requests a class other than the default; "" requests a volume without a class.
func requestsNonDefaultClass(c *corev1.PersistentVolumeClaim) bool {
	return claimClass(c) != apis.DefaultStorageClass
}

// sameClass treats the default class as no class, like a cluster without a default StorageClass.
func sameClass(c *corev1.PersistentVolumeClaim, v *corev1.PersistentVolume) bool {
	return cmp.Or(claimClass(c), apis.DefaultStorageClass) == cmp.Or(volumeClass(v), apis.DefaultStorageClass)
}
