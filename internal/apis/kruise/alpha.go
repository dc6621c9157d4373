package kruise

import (
	"maps"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

// CustomVersionLabel is the v1alpha1 equivalent of spec.customVersion.
const CustomVersionLabel = Group + "/sidecarset-custom-version"

// AlphaSidecarSet is a v1alpha1 SidecarSet. It differs from v1beta1 only in how the namespace and the custom
// version are specified.
type AlphaSidecarSet struct {
	metav1.TypeMeta   `json:",inline"`
	metav1.ObjectMeta `json:"metadata,omitzero"`

	Spec   AlphaSpec `json:"spec,omitzero"`
	Status Status    `json:"status,omitzero"`
}

// AlphaSpec is the spec of v1alpha1.
type AlphaSpec struct {
	Spec `json:",inline"`
	// Namespace restricts the set to one namespace. It overrides namespaceSelector.
	Namespace string `json:"namespace,omitempty"`
}

// Convert returns the set in version v1beta1.
func (a *AlphaSidecarSet) Convert() *SidecarSet {
	out := &SidecarSet{TypeMeta: a.TypeMeta, ObjectMeta: *a.DeepCopy(), Spec: a.Spec.Spec, Status: a.Status}
	out.APIVersion = V1Beta1
	if a.Spec.Namespace != "" {
		out.Spec.NamespaceSelector = &metav1.LabelSelector{MatchLabels: map[string]string{corev1.LabelMetadataName: a.Spec.Namespace}}
	}
	if version, given := a.Labels[CustomVersionLabel]; given {
		out.Spec.CustomVersion = version
		out.Labels = maps.Clone(a.Labels)
		delete(out.Labels, CustomVersionLabel)
	}
	return out
}
