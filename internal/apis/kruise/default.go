package kruise

import (
	"cmp"
	"slices"

	"k8s.io/apimachinery/pkg/util/intstr"
)

// HistoryDefault is the default revisionHistoryLimit.
const HistoryDefault = 10

// WithDefaults returns a copy with the SidecarSet-specific fields defaulted. Default the embedded core types
// first: the hash covers the result of both steps.
func WithDefaults(s *SidecarSet) *SidecarSet {
	out := *s
	spec := &out.Spec
	spec.Containers, spec.InitContainers = slices.Clone(spec.Containers), slices.Clone(spec.InitContainers)
	for i := range spec.Containers {
		spec.Containers[i].setDefaults(BeforeApp)
	}
	for i := range spec.InitContainers {
		spec.InitContainers[i].setDefaults(AfterApp)
	}
	u := &spec.UpdateStrategy
	u.Type = cmp.Or(u.Type, RollingUpdate)
	if u.Type == RollingUpdate {
		if u.Partition == nil {
			u.Partition = new(intstr.FromInt32(0))
		}
		if u.MaxUnavailable == nil {
			u.MaxUnavailable = new(intstr.FromInt32(1))
		}
	}
	if spec.RevisionHistoryLimit == nil {
		spec.RevisionHistoryLimit = new(int32(HistoryDefault))
	}
	if r := spec.InjectionStrategy.Revision; r != nil && r.Policy == "" {
		withDefault := *r
		withDefault.Policy = RevisionAlways
		spec.InjectionStrategy.Revision = &withDefault
	}
	spec.PatchPodMetadata = slices.Clone(spec.PatchPodMetadata)
	for i := range spec.PatchPodMetadata {
		p := &spec.PatchPodMetadata[i]
		p.PatchPolicy = cmp.Or(p.PatchPolicy, PatchRetain)
	}
	return &out
}

func (c *Container) setDefaults(policy InjectPolicy) {
	c.PodInjectPolicy = cmp.Or(c.PodInjectPolicy, policy)
	c.UpgradeStrategy.UpgradeType = cmp.Or(c.UpgradeStrategy.UpgradeType, ColdUpgrade)
	c.ShareVolumePolicy.Type = cmp.Or(c.ShareVolumePolicy.Type, ShareDisabled)
	if r := c.ResourcesPolicy; r != nil && r.TargetContainersNameRegex == "" {
		withDefault := *r
		withDefault.TargetContainersNameRegex = ".*"
		c.ResourcesPolicy = &withDefault
	}
}
