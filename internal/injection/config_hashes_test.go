package injection_test

import (
	"testing"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/injection"
	"nodelet.dev/nodelet/internal/pod"
)

func TestSidecarKeepsItsHashWithoutMountedFilesUntilItIsUpdated(t *testing.T) {
	const current = "v2-variables+v1-files"
	version := namedRevision(t, "proxy", `selector: {matchLabels: {app: web}}
patchPodMetadata: [{annotations: {nodelet.dev/restart-on-change: proxy}}]
containers: [{name: proxy, image: proxy}]`)
	p := &corev1.Pod{Spec: corev1.PodSpec{Containers: []corev1.Container{{Name: "app", Image: "app"}}}}
	for name, tt := range map[string]struct{ revision, recorded, want string }{
		"upgrade of nodelet": {version.Revision, "v2-variables", "v2-variables"},
		"edited variable":    {version.Revision, "v2-other", current},
		"edited file":        {version.Revision, "v2-variables+v1-other", current},
		"edited set":         {"earlier", "v2-variables", current},
	} {
		running := pod.SidecarRevision{Name: tt.revision, ConfigHashes: pod.ConfigHashes{"proxy": tt.recorded}}
		sidecars := pod.Sidecars{"proxy": injection.NewInjection(version.Set, running, pod.Timestamp{})}
		index := injection.RevisionIndex{version.Revision: version.Set, "earlier": version.Set}
		got := injection.ConfigHashesFor(p, sidecars, version, index, func(*corev1.Pod, string) string { return current })
		require.Equal(t, pod.ConfigHashes{"proxy": tt.want}, got, name)
	}
}
