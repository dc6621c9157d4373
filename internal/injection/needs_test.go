package injection_test

import (
	"testing"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/apis/kruise"
	"nodelet.dev/nodelet/internal/injection"
	"nodelet.dev/nodelet/internal/pod/prereq"
)

func TestEmptyImageHasPullPolicyOfItsSidecar(t *testing.T) {
	c := kruise.Container{Name: "proxy", Image: "proxy:1", ImagePullPolicy: corev1.PullNever}
	c.UpgradeStrategy.UpgradeType, c.UpgradeStrategy.HotUpgradeEmptyImage = kruise.HotUpgrade, "empty:1"
	spec := injection.AsPodSpec(&kruise.SidecarSet{Spec: kruise.Spec{Containers: []kruise.Container{c}}})
	require.True(t, prereq.NeededImages(&corev1.Pod{Spec: *spec})["empty:1"].PullNever)
}
