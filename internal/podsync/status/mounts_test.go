package status_test

import (
	"testing"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/podsync/status"
)

// IfPossible is reported as the mode that the container actually has.
func TestVolumeMounts(t *testing.T) {
	in := newInput(t)
	in.Pod.Spec.Containers = parsePod(t, `
containers:
- name: web
  image: "web:1"
  volumeMounts:
  - {name: a, mountPath: /a}
  - {name: b, mountPath: b, readOnly: true}
  - {name: c, mountPath: /c/, readOnly: true, recursiveReadOnly: IfPossible}
  - {name: d, mountPath: /d, readOnly: true, recursiveReadOnly: Enabled}
  - {name: e, mountPath: /e, readOnly: true, recursiveReadOnly: Disabled}
`).Spec.Containers
	disabled, enabled := corev1.RecursiveReadOnlyDisabled, corev1.RecursiveReadOnlyEnabled
	want := []corev1.VolumeMountStatus{
		{Name: "a", MountPath: "/a"},
		{Name: "b", MountPath: "b", ReadOnly: true, RecursiveReadOnly: &disabled},
		{Name: "c", MountPath: "/c/", ReadOnly: true, RecursiveReadOnly: &disabled},
		{Name: "d", MountPath: "/d", ReadOnly: true, RecursiveReadOnly: &enabled},
		{Name: "e", MountPath: "/e", ReadOnly: true, RecursiveReadOnly: &disabled},
	}
	mounts := func() []corev1.VolumeMountStatus { return status.Compute(in).ContainerStatuses[0].VolumeMounts }
	require.Equal(t, want, mounts(), "before the container is created")
	c := running("web-0", "web", 0)
	in.Observed.Containers = []pod.Container{c}
	require.Equal(t, want, mounts(), "the runtime does not support recursive read-only mounts")
	in.Observed.Containers[0].ReadOnlyTrees = []string{"/c", "/d"}
	wantSupported := append([]corev1.VolumeMountStatus(nil), want...)
	wantSupported[2].RecursiveReadOnly = &enabled
	require.Equal(t, wantSupported, mounts())

	e := exit("web-1", 3)
	e.Attempt = 1
	in.Record.Containers["web"] = pod.ContainerRecord{Attempts: 2, Exit: e}
	require.Equal(t, want, mounts(), "a container from an earlier attempt is ignored")
}
