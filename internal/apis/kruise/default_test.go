package kruise_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	"nodelet.dev/nodelet/internal/apis/kruise"
)

func TestDefaults(t *testing.T) {
	given := setOf(t, webSelector+"containers: [{name: c, image: x, resourcesPolicy: {}}]\ninitContainers: [{name: i, image: x}]\npatchPodMetadata: [{annotations: {a: b}}]\ninjectionStrategy: {revision: {revisionName: r}}")
	s := kruise.WithDefaults(given)
	require.Equal(t, kruise.BeforeApp, s.Spec.Containers[0].PodInjectPolicy)
	require.Equal(t, kruise.AfterApp, s.Spec.InitContainers[0].PodInjectPolicy)
	require.Equal(t, kruise.ColdUpgrade, s.Spec.Containers[0].UpgradeStrategy.UpgradeType)
	require.Equal(t, kruise.ShareDisabled, s.Spec.Containers[0].ShareVolumePolicy.Type)
	require.Nil(t, s.Spec.Containers[0].ShareVolumeDevicePolicy)
	require.Equal(t, ".*", s.Spec.Containers[0].ResourcesPolicy.TargetContainersNameRegex)
	require.Equal(t, kruise.RollingUpdate, s.Spec.UpdateStrategy.Type)
	require.Equal(t, []string{"0", "1"}, []string{s.Spec.UpdateStrategy.Partition.String(), s.Spec.UpdateStrategy.MaxUnavailable.String()})
	require.Equal(t, int32(10), *s.Spec.RevisionHistoryLimit)
	require.Equal(t, kruise.PatchRetain, s.Spec.PatchPodMetadata[0].PatchPolicy)
	require.Equal(t, kruise.RevisionAlways, s.Spec.InjectionStrategy.Revision.Policy)
	require.Equal(t, s, kruise.WithDefaults(s))
	require.Empty(t, given.Spec.Containers[0].PodInjectPolicy, "the input must not be modified")
	require.Empty(t, given.Spec.Containers[0].ResourcesPolicy.TargetContainersNameRegex)
	require.Empty(t, given.Spec.InjectionStrategy.Revision.Policy)
	require.Empty(t, given.Spec.PatchPodMetadata[0].PatchPolicy)
}
