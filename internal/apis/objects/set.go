package objects

import (
	corev1 "k8s.io/api/core/v1"
	discoveryv1 "k8s.io/api/discovery/v1"
	schedulingv1 "k8s.io/api/scheduling/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/types"

	"nodelet.dev/nodelet/internal/apis"
	"nodelet.dev/nodelet/internal/apis/apps"
	"nodelet.dev/nodelet/internal/apis/kruise"
)

// Object is what a manifest can hold.
type Object interface {
	metav1.Object
	runtime.Object
}

// FileName is what pods of a file source carry in pod.SourceAnnotation.
const FileName = "file"

// Set is everything that one source wants. It is not changed after it was sent.
type Set struct {
	// Source is the name that the pods carry in pod.SourceAnnotation.
	Source string
	// Pods are as their authors wrote them, with a namespace and with the
	// annotations that say where they come from, ordered by namespace and name.
	Pods       []*corev1.Pod
	ConfigMaps []*corev1.ConfigMap
	Secrets    []*corev1.Secret
	Claims     []*corev1.PersistentVolumeClaim
	// Volumes have no namespace.
	Volumes []*corev1.PersistentVolume
	// PriorityClasses have no namespace.
	PriorityClasses []*schedulingv1.PriorityClass
	Services        []*corev1.Service
	Endpoints       []*corev1.Endpoints
	EndpointSlices  []*discoveryv1.EndpointSlice
	// SidecarSets are of version v1beta1 and have their defaults, since what a version
	// of one is depends on these. Their annotations say where they come from. Each is
	// sound by itself: what it may not do beside others sidecarset.Settle says.
	SidecarSets []*kruise.SidecarSet
	// Workloads have their defaults, but for their templates.
	Workloads []apps.Object
	// Problems are repeated in each set while they last.
	Problems []Problem
	// Unknown are origins that exist and of which a part cannot even be told
	// the name of. More pods than the set holds may belong to them, so what
	// runs from there is not to be removed.
	Unknown []string
}

// Problem is something that a source could not accept, or a note.
type Problem struct {
	Origin  string               // file path or URL
	Line    int                  // 0 when it is not about a line
	Object  types.NamespacedName // zero when it is not about an object with a name
	Kind    string               // kind of the object
	Field   string               // path of the field, "" when it is not about one
	Reason  string               // one word in camel case
	Message string               // a sentence with all of the above
	// KeptLastGood says that the last good version stays in force.
	KeptLastGood bool
}

// Note reports whether nothing is wrong, though the author may like to know it.
func (p Problem) Note() bool {
	switch p.Reason {
	case apis.ReasonNeedsCluster, apis.ReasonSkipped, apis.ReasonWithoutEffect, ReasonIgnored:
		return true
	}
	return false
}

// Warning reports whether the problem is a note about something ignored that would have changed behaviour.
func (p Problem) Warning() bool { return p.Reason == apis.ReasonNeedsCluster }

// ReasonMissing is the reason of the problem that the path does not exist.
const ReasonMissing = "Missing"

// ReasonDuplicate is the reason of the problem that another object holds the name.
const ReasonDuplicate = "Duplicate"

// ReasonIgnored is the reason of the note that a file is not read for its name.
const ReasonIgnored = "Ignored"
