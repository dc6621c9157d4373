package kruise

import (
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/util/intstr"

	"nodelet.dev/nodelet/internal/pod"
)

// The group and the versions of the kind.
const (
	Group    = "apps.kruise.io"
	V1Beta1  = Group + "/v1beta1"
	V1Alpha1 = Group + "/v1alpha1"
	Kind     = "SidecarSet"
)

// SidecarSet is the kind in version v1beta1.
type SidecarSet struct {
	metav1.TypeMeta   `json:",inline"`
	metav1.ObjectMeta `json:"metadata,omitzero"`

	Spec   Spec   `json:"spec,omitzero"`
	Status Status `json:"status,omitzero"`
}

// Spec is what the author of a set wants.
type Spec struct {
	// Selector says which pods, by their labels; required.
	Selector *metav1.LabelSelector `json:"selector,omitempty"`
	// NamespaceSelector says in which namespaces, by their labels; nil is all.
	NamespaceSelector *metav1.LabelSelector `json:"namespaceSelector,omitempty"`
	// InitContainers are injected when a pod is admitted, and Containers likewise;
	// these can be upgraded in pods that run.
	InitContainers []Container `json:"initContainers,omitempty"`
	Containers     []Container `json:"containers,omitempty"`
	// Volumes are those that the containers may mount.
	Volumes           []corev1.Volume   `json:"volumes,omitempty"`
	UpdateStrategy    UpdateStrategy    `json:"updateStrategy,omitzero"`
	InjectionStrategy InjectionStrategy `json:"injectionStrategy,omitzero"`
	// ImagePullSecrets are added to those of the pod.
	ImagePullSecrets []corev1.LocalObjectReference `json:"imagePullSecrets,omitempty"`
	// RevisionHistoryLimit is how many versions of the set are kept; 10 unless given.
	RevisionHistoryLimit *int32          `json:"revisionHistoryLimit,omitempty"`
	PatchPodMetadata     []MetadataPatch `json:"patchPodMetadata,omitempty"`
	// CustomVersion is the author's name for this version.
	CustomVersion string `json:"customVersion,omitempty"`
}

// Container is a container of a set: one of a pod, and how it is injected.
type Container struct {
	corev1.Container `json:",inline"`

	// PodInjectPolicy is where it goes among the pod's own.
	PodInjectPolicy InjectPolicy    `json:"podInjectPolicy,omitempty"`
	UpgradeStrategy UpgradeStrategy `json:"upgradeStrategy,omitzero"`
	// ShareVolumePolicy gives it the mounts of the pod's own containers, and
	// ShareVolumeDevicePolicy their devices. The one is a pointer since a set that does
	// not have the field must keep its hash.
	ShareVolumePolicy       SharePolicy      `json:"shareVolumePolicy,omitzero"`
	ShareVolumeDevicePolicy *SharePolicy     `json:"shareVolumeDevicePolicy,omitempty"`
	TransferEnv             []TransferEnv    `json:"transferEnv,omitempty"`
	ResourcesPolicy         *ResourcesPolicy `json:"resourcesPolicy,omitempty"`
}

// InjectPolicy is where a sidecar goes among the containers of a pod.
type InjectPolicy string

// The places.
const (
	BeforeApp InjectPolicy = "BeforeAppContainer"
	AfterApp  InjectPolicy = "AfterAppContainer"
)

// UpgradeStrategy is how a sidecar comes to another image.
type UpgradeStrategy struct {
	UpgradeType UpgradeType `json:"upgradeType,omitempty"`
	// HotUpgradeEmptyImage is what the slot runs that does not serve.
	HotUpgradeEmptyImage string `json:"hotUpgradeEmptyImage,omitempty"`
}

// UpgradeType is cold, by stopping and starting the container, or hot, by a second
// container that takes over.
type UpgradeType string

// The types.
const (
	ColdUpgrade UpgradeType = "ColdUpgrade"
	HotUpgrade  UpgradeType = "HotUpgrade"
)

// SharePolicy says whether something is shared; Disabled unless given.
type SharePolicy struct {
	Type ShareType `json:"type,omitempty"`
}

// ShareType is on or off.
type ShareType string

// The types.
const (
	ShareEnabled  ShareType = "enabled"
	ShareDisabled ShareType = "disabled"
)

// TransferEnv copies variables of one of the pod's own containers.
type TransferEnv struct {
	SourceContainerName     string               `json:"sourceContainerName,omitempty"`
	SourceContainerNameFrom *ContainerNameSource `json:"sourceContainerNameFrom,omitempty"`
	EnvName                 string               `json:"envName,omitempty"`
	EnvNames                []string             `json:"envNames,omitempty"`
}

// ContainerNameSource reads the name of a container from a label or an annotation of
// the pod.
type ContainerNameSource struct {
	FieldRef *corev1.ObjectFieldSelector `json:"fieldRef,omitempty"`
}

// ResourcesPolicy computes the resources of a sidecar from those of the pod.
type ResourcesPolicy struct {
	TargetContainersMode      string               `json:"targetContainersMode,omitempty"`
	TargetContainersNameRegex string               `json:"targetContainersNameRegex,omitempty"`
	ResourcesExpr             ResourcesExpressions `json:"resourcesExpr,omitzero"`
}

// How the resources of several containers become one value.
const (
	ModeSum = "sum"
	ModeMax = "max"
)

// ResourcesExpressions are the formulas.
type ResourcesExpressions struct {
	Limits   *Expressions `json:"limits,omitempty"`
	Requests *Expressions `json:"requests,omitempty"`
}

// Expressions are formulas in which cpu or memory stands for what the pod has of it.
type Expressions struct {
	CPU    string `json:"cpu,omitempty"`
	Memory string `json:"memory,omitempty"`
}

// UpdateStrategy is how pods that run come to another version.
type UpdateStrategy struct {
	Type   UpdateType `json:"type,omitempty"`
	Paused bool       `json:"paused,omitempty"`
	// Selector leaves out those of the matched pods that it does not match.
	Selector *metav1.LabelSelector `json:"selector,omitempty"`
	// Partition is how many pods stay as they are, and MaxUnavailable how many may be
	// on their way at once: numbers, or percents of the matched pods.
	Partition        *intstr.IntOrString `json:"partition,omitempty"`
	MaxUnavailable   *intstr.IntOrString `json:"maxUnavailable,omitempty"`
	PriorityStrategy *PriorityStrategy   `json:"priorityStrategy,omitempty"`
	ScatterStrategy  []ScatterTerm       `json:"scatterStrategy,omitempty"`
}

// UpdateType says whether pods that run are updated at all.
type UpdateType string

// The types.
const (
	RollingUpdate UpdateType = "RollingUpdate"
	NotUpdate     UpdateType = "NotUpdate"
)

// PriorityStrategy says which pods come first: by weights or by keys.
type PriorityStrategy struct {
	WeightPriority []WeightTerm `json:"weightPriority,omitempty"`
	OrderPriority  []OrderTerm  `json:"orderPriority,omitempty"`
}

// WeightTerm gives the pods that it matches a weight from 0 to 100.
type WeightTerm struct {
	Weight        int32                `json:"weight"`
	MatchSelector metav1.LabelSelector `json:"matchSelector"`
}

// OrderTerm orders pods by the number that the value of a label ends with.
type OrderTerm struct {
	OrderedKey string `json:"orderedKey"`
}

// ScatterTerm spreads the pods with a label among the others; the value * stands for
// every value.
type ScatterTerm struct {
	Key   string `json:"key"`
	Value string `json:"value"`
}

// InjectionStrategy says what new pods get.
type InjectionStrategy struct {
	Paused   bool               `json:"paused,omitempty"`
	Revision *InjectionRevision `json:"revision,omitempty"`
}

// InjectionRevision names an older version of the set.
type InjectionRevision struct {
	CustomVersion *string `json:"customVersion,omitempty"`
	RevisionName  *string `json:"revisionName,omitempty"`
	Policy        string  `json:"policy,omitempty"`
}

// The policies of a revision.
const (
	RevisionAlways  = "Always"
	RevisionPartial = "Partial"
)

// MetadataPatch changes annotations of a pod.
type MetadataPatch struct {
	Annotations map[string]string `json:"annotations,omitempty"`
	PatchPolicy PatchPolicy       `json:"patchPolicy,omitempty"`
}

// PatchPolicy is what happens to an annotation that the pod has already.
type PatchPolicy string

// The policies.
const (
	PatchRetain    PatchPolicy = "Retain"
	PatchOverwrite PatchPolicy = "Overwrite"
	PatchMergeJSON PatchPolicy = "MergePatchJson"
)

// Status is what became of a set.
type Status struct {
	ObservedGeneration int64  `json:"observedGeneration,omitempty"`
	MatchedPods        int32  `json:"matchedPods"`
	UpdatedPods        int32  `json:"updatedPods"`
	ReadyPods          int32  `json:"readyPods"`
	UpdatedReadyPods   int32  `json:"updatedReadyPods,omitempty"`
	LatestRevision     string `json:"latestRevision,omitempty"`
	CollisionCount     *int32 `json:"collisionCount,omitempty"`
}

// SlotNames returns the names of the two containers of a hot upgrade.
func SlotNames(base string) [2]string { return [2]string{base + "-1", base + "-2"} }

// FindContainer returns the container of a set by its name, nil when there is none.
func FindContainer(s *SidecarSet, name string) *Container {
	for _, list := range [][]Container{s.Spec.Containers, s.Spec.InitContainers} {
		for i := range list {
			if list[i].Name == name {
				return &list[i]
			}
		}
	}
	return nil
}

// IsNative reports whether an init container stays for as long as the pod.
func IsNative(c Container) bool {
	return pod.IsSidecar(&c.Container)
}

// A set with CanaryAnnotation, which is true, is a canary of the set that
// BaseAnnotation names: a pod that both match gets the canary alone (1.7).
const (
	CanaryAnnotation = Group + "/sidecarset-canary"
	BaseAnnotation   = Group + "/sidecarset-base"
)
