package kruise

import (
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/util/intstr"

	"nodelet.dev/nodelet/internal/pod"
)

// The API group, versions and kind.
const (
	Group    = "apps.kruise.io"
	V1Beta1  = Group + "/v1beta1"
	V1Alpha1 = Group + "/v1alpha1"
	Kind     = "SidecarSet"
)

// A set whose CanaryAnnotation is "true" is a canary of the set that BaseAnnotation names. A pod that matches both
// gets only the canary.
const (
	CanaryAnnotation = Group + "/sidecarset-canary"
	BaseAnnotation   = Group + "/sidecarset-base"
)

// SidecarSet is a v1beta1 SidecarSet.
type SidecarSet struct {
	metav1.TypeMeta   `json:",inline"`
	metav1.ObjectMeta `json:"metadata,omitzero"`

	Spec   Spec   `json:"spec,omitzero"`
	Status Status `json:"status,omitzero"`
}

// Spec is the desired state of a SidecarSet.
type Spec struct {
	// Selector selects pods by label. It is required.
	Selector *metav1.LabelSelector `json:"selector,omitempty"`
	// NamespaceSelector selects namespaces by label; nil selects all.
	NamespaceSelector *metav1.LabelSelector `json:"namespaceSelector,omitempty"`
	// InitContainers and Containers are injected at admission. Containers can be upgraded in running pods.
	InitContainers []Container `json:"initContainers,omitempty"`
	Containers     []Container `json:"containers,omitempty"`
	// Volumes are available for the sidecars to mount.
	Volumes           []corev1.Volume   `json:"volumes,omitempty"`
	UpdateStrategy    UpdateStrategy    `json:"updateStrategy,omitzero"`
	InjectionStrategy InjectionStrategy `json:"injectionStrategy,omitzero"`
	// ImagePullSecrets are added to those of the pod.
	ImagePullSecrets []corev1.LocalObjectReference `json:"imagePullSecrets,omitempty"`
	// RevisionHistoryLimit is the number of retained revisions, by default 10.
	RevisionHistoryLimit *int32          `json:"revisionHistoryLimit,omitempty"`
	PatchPodMetadata     []MetadataPatch `json:"patchPodMetadata,omitempty"`
	// CustomVersion is a user-defined name for this revision.
	CustomVersion string `json:"customVersion,omitempty"`
}

// Container is a sidecar container and its injection settings.
type Container struct {
	corev1.Container `json:",inline"`

	// PodInjectPolicy places the sidecar before or after the app containers.
	PodInjectPolicy InjectPolicy    `json:"podInjectPolicy,omitempty"`
	UpgradeStrategy UpgradeStrategy `json:"upgradeStrategy,omitzero"`
	// ShareVolumePolicy shares the mounts of the app containers, and ShareVolumeDevicePolicy their devices. The latter
	// is a pointer so that sets without it keep their hash.
	ShareVolumePolicy       SharePolicy      `json:"shareVolumePolicy,omitzero"`
	ShareVolumeDevicePolicy *SharePolicy     `json:"shareVolumeDevicePolicy,omitempty"`
	TransferEnv             []TransferEnv    `json:"transferEnv,omitempty"`
	ResourcesPolicy         *ResourcesPolicy `json:"resourcesPolicy,omitempty"`
}

// InjectPolicy is the position of a sidecar among the containers of a pod.
type InjectPolicy string

// Values of InjectPolicy.
const (
	BeforeApp InjectPolicy = "BeforeAppContainer"
	AfterApp  InjectPolicy = "AfterAppContainer"
)

// UpgradeStrategy defines how a sidecar's image is upgraded.
type UpgradeStrategy struct {
	UpgradeType UpgradeType `json:"upgradeType,omitempty"`
	// HotUpgradeEmptyImage is the image of the standby hot-upgrade slot.
	HotUpgradeEmptyImage string `json:"hotUpgradeEmptyImage,omitempty"`
}

// UpgradeType is cold, which restarts the container, or hot, which hands over to a second container.
type UpgradeType string

// Values of UpgradeType.
const (
	ColdUpgrade UpgradeType = "ColdUpgrade"
	HotUpgrade  UpgradeType = "HotUpgrade"
)

// SharePolicy enables the sharing of mounts or devices. It is disabled by default.
type SharePolicy struct {
	Type ShareType `json:"type,omitempty"`
}

// ShareType is enabled or disabled.
type ShareType string

// Values of ShareType.
const (
	ShareEnabled  ShareType = "enabled"
	ShareDisabled ShareType = "disabled"
)

// TransferEnv copies environment variables from an app container.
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

// Values of TargetContainersMode, which aggregates the resources of several containers.
const (
	ModeSum = "sum"
	ModeMax = "max"
)

// ResourcesExpressions holds the expressions for limits and requests.
type ResourcesExpressions struct {
	Limits   *Expressions `json:"limits,omitempty"`
	Requests *Expressions `json:"requests,omitempty"`
}

// Expressions compute resources. The variables cpu and memory are the aggregate of the target containers.
type Expressions struct {
	CPU    string `json:"cpu,omitempty"`
	Memory string `json:"memory,omitempty"`
}

// UpdateStrategy defines how running pods are updated to a new revision.
type UpdateStrategy struct {
	Type   UpdateType `json:"type,omitempty"`
	Paused bool       `json:"paused,omitempty"`
	// Selector restricts the update to a subset of the matched pods.
	Selector *metav1.LabelSelector `json:"selector,omitempty"`
	// Partition is how many pods keep their revision, and MaxUnavailable how many may be updating at once. Both are
	// numbers or percentages of the matched pods.
	Partition        *intstr.IntOrString `json:"partition,omitempty"`
	MaxUnavailable   *intstr.IntOrString `json:"maxUnavailable,omitempty"`
	PriorityStrategy *PriorityStrategy   `json:"priorityStrategy,omitempty"`
	ScatterStrategy  []ScatterTerm       `json:"scatterStrategy,omitempty"`
}

// UpdateType determines whether running pods are updated.
type UpdateType string

// Values of UpdateType.
const (
	RollingUpdate UpdateType = "RollingUpdate"
	NotUpdate     UpdateType = "NotUpdate"
)

// PriorityStrategy orders the update by weights or by label keys.
type PriorityStrategy struct {
	WeightPriority []WeightTerm `json:"weightPriority,omitempty"`
	OrderPriority  []OrderTerm  `json:"orderPriority,omitempty"`
}

// WeightTerm gives the pods that it matches a weight from 0 to 100.
type WeightTerm struct {
	Weight        int32                `json:"weight"`
	MatchSelector metav1.LabelSelector `json:"matchSelector"`
}

// OrderTerm orders pods by the numeric suffix of a label value.
type OrderTerm struct {
	OrderedKey string `json:"orderedKey"`
}

// ScatterTerm spreads the pods with a label across the update order. The value * matches every value.
type ScatterTerm struct {
	Key   string `json:"key"`
	Value string `json:"value"`
}

// InjectionStrategy controls the injection into new pods.
type InjectionStrategy struct {
	Paused   bool               `json:"paused,omitempty"`
	Revision *InjectionRevision `json:"revision,omitempty"`
}

// InjectionRevision selects an earlier revision to inject.
type InjectionRevision struct {
	CustomVersion *string `json:"customVersion,omitempty"`
	RevisionName  *string `json:"revisionName,omitempty"`
	Policy        string  `json:"policy,omitempty"`
}

// Values of InjectionRevision.Policy.
const (
	RevisionAlways  = "Always"
	RevisionPartial = "Partial"
)

// MetadataPatch changes annotations of a pod.
type MetadataPatch struct {
	Annotations map[string]string `json:"annotations,omitempty"`
	PatchPolicy PatchPolicy       `json:"patchPolicy,omitempty"`
}

// PatchPolicy determines how an existing annotation is patched.
type PatchPolicy string

// Values of PatchPolicy.
const (
	PatchRetain    PatchPolicy = "Retain"
	PatchOverwrite PatchPolicy = "Overwrite"
	PatchMergeJSON PatchPolicy = "MergePatchJson"
)

// Status is the observed state of a SidecarSet.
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

// NamesInPod returns the names of the containers that a sidecar becomes: its own, or two for a hot upgrade.
func NamesInPod(c *Container) []string {
	if c.UpgradeStrategy.UpgradeType != HotUpgrade {
		return []string{c.Name}
	}
	slots := SlotNames(c.Name)
	return slots[:]
}

// FindContainer returns the named container or init container of a set, or nil.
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

// IsNative reports whether an init container is a native sidecar.
func IsNative(c Container) bool {
	return pod.IsSidecar(&c.Container)
}
