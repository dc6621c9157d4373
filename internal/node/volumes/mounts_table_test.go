package volumes

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	"sigs.k8s.io/yaml"

	"nodelet.dev/nodelet/internal/pod"
)

// TestTmpfsSize covers the kubelet's cases for the size of a tmpfs emptyDir.
func TestTmpfsSize(t *testing.T) {
	const node = 64 << 20
	for _, tt := range []struct {
		name, spec, limit string
		want              int64
	}{
		{"nobody limits it", "{containers: [{name: a}]}", "", node},
		{"its own limit", "{containers: [{name: a}]}", "1Mi", 1 << 20},
		{"sizeLimit above the node's memory", "{containers: [{name: a}]}", "1Gi", node},
		{"a limit of nothing", "{containers: [{name: a}]}", "0", node},
		{"the container's", "{containers: [{name: a, resources: {limits: {memory: 8Mi}}}]}", "", 8 << 20},
		{"the container's over its own", "{containers: [{name: a, resources: {limits: {memory: 8Mi}}}]}", "9Mi", 8 << 20},
		{"sizeLimit below the container limit", "{containers: [{name: a, resources: {limits: {memory: 8Mi}}}]}", "7Mi", 7 << 20},
		{"the container's over the node's", "{containers: [{name: a, resources: {limits: {memory: 1Gi}}}]}", "", node},
		{"two containers", "{containers: [{name: a, resources: {limits: {memory: 8Mi}}}, {name: b, resources: {limits: {memory: 2Mi}}}]}", "", 10 << 20},
		{"only one container has a memory limit", "{containers: [{name: a, resources: {limits: {memory: 8Mi}}}, {name: b, resources: {limits: {cpu: 1}}}]}", "", node},
		{"a larger init container limit", "{initContainers: [{name: i, resources: {limits: {memory: 16Mi}}}], containers: [{name: a, resources: {limits: {memory: 8Mi}}}]}", "", 16 << 20},
		{"an init container without", "{initContainers: [{name: i}], containers: [{name: a, resources: {limits: {memory: 8Mi}}}]}", "", node},
		{"a sidecar", "{initContainers: [{name: s, restartPolicy: Always, resources: {limits: {memory: 2Mi}}}], containers: [{name: a, resources: {limits: {memory: 8Mi}}}]}", "", 10 << 20},
		{"the pod's", "{resources: {limits: {memory: 4Mi}}, containers: [{name: a}]}", "", 4 << 20},
		{"the pod's over the containers'", "{resources: {limits: {memory: 4Mi}}, containers: [{name: a, resources: {limits: {memory: 2Mi}}}]}", "", 4 << 20},
		{"the pod's of another resource", "{resources: {limits: {cpu: 1}}, containers: [{name: a}]}", "", node},
	} {
		t.Run(tt.name, func(t *testing.T) {
			m := New(Options{Root: t.TempDir()})
			m.memoryBytes = node
			p := &corev1.Pod{}
			require.NoError(t, yaml.UnmarshalStrict([]byte(tt.spec), &p.Spec))
			v := memoryVolume("v", tt.limit)
			require.Equal(t, tt.want, emptyDirPlugin{m.host}.tmpfsBytes(p, &v))
		})
	}
}

// TestGeneratedMounts checks the mounts generated for a container.
func TestGeneratedMounts(t *testing.T) {
	const none, slave, both = corev1.MountPropagationNone, corev1.MountPropagationHostToContainer, corev1.MountPropagationBidirectional
	dir := t.TempDir()
	require.NoError(t, os.Mkdir(filepath.Join(dir, "sub"), 0o700))
	host := "volumes: [{name: v, hostPath: {path: " + dir + "}}]\n"
	one := func(mount string) string { return host + "containers: [{name: c, volumeMounts: [" + mount + "]}]" }
	for _, tt := range []struct {
		name, spec string
		want       []pod.Mount // without HostPath
		why        string
	}{
		{name: "none", spec: host + "containers: [{name: c}]"},
		{name: "as it is", spec: one("{name: v, mountPath: /a}"), want: []pod.Mount{{ContainerPath: "/a", Propagation: none}}},
		{name: "to be read", spec: one("{name: v, mountPath: /a, readOnly: true}"), want: []pod.Mount{{ContainerPath: "/a", ReadOnly: true, Propagation: none}}},
		{name: "to be read to the bottom", spec: one("{name: v, mountPath: /a, readOnly: true, recursiveReadOnly: IfPossible}"), want: []pod.Mount{{ContainerPath: "/a", ReadOnly: true, RecursiveReadOnly: corev1.RecursiveReadOnlyIfPossible, Propagation: none}}},
		{name: "mounts for nobody", spec: one("{name: v, mountPath: /a, mountPropagation: None}"), want: []pod.Mount{{ContainerPath: "/a", Propagation: none}}},
		{name: "mounts for the container", spec: one("{name: v, mountPath: /a, mountPropagation: HostToContainer}"), want: []pod.Mount{{ContainerPath: "/a", Propagation: slave}}},
		{name: "mounts for both", spec: one("{name: v, mountPath: /a, mountPropagation: Bidirectional}"), want: []pod.Mount{{ContainerPath: "/a", Propagation: both}}},
		{name: "no slash in front", spec: one("{name: v, mountPath: a/b/}"), want: []pod.Mount{{ContainerPath: "/a/b", Propagation: none}}},
		{name: "twice, in their order", spec: one("{name: v, mountPath: /z}, {name: v, mountPath: /a, readOnly: true}"), want: []pod.Mount{{ContainerPath: "/z", Propagation: none}, {ContainerPath: "/a", ReadOnly: true, Propagation: none}}},
		{name: "a path inside", spec: one("{name: v, mountPath: /a, subPath: sub, readOnly: true}"), want: []pod.Mount{{ContainerPath: "/a", ReadOnly: true, Propagation: none}}},
		{name: "a path inside that is to be made", spec: one("{name: v, mountPath: /a, subPath: new/deep}"), want: []pod.Mount{{ContainerPath: "/a", Propagation: none}}},
		{name: "a path out of it", spec: one("{name: v, mountPath: /a, subPath: ../x}"), why: `cannot mount subPath "../x" of volume "v" in container "c"`},
		{name: "a path out of it on a detour", spec: one("{name: v, mountPath: /a, subPath: sub/../../x}"), why: `cannot mount subPath "sub/../../x" of volume "v" in container "c"`},
		{name: "unknown volume", spec: one("{name: v, mountPath: /a}, {name: w, mountPath: /b}"), why: `cannot mount volume "w" in container "c": pod n/p has no such volume`},
		{name: "of an init container", spec: host + "initContainers: [{name: c, volumeMounts: [{name: v, mountPath: /a}]}]\ncontainers: [{name: d}]", want: []pod.Mount{{ContainerPath: "/a", Propagation: none}}},
		{name: "of a sidecar", spec: host + "initContainers: [{name: c, restartPolicy: Always, volumeMounts: [{name: v, mountPath: /a}]}]\ncontainers: [{name: d}]", want: []pod.Mount{{ContainerPath: "/a", Propagation: none}}},
		{name: "of an ephemeral container", spec: host + "containers: [{name: d}]\nephemeralContainers: [{name: c, volumeMounts: [{name: v, mountPath: /a}]}]", want: []pod.Mount{{ContainerPath: "/a", Propagation: none}}},
		{name: "of another container", spec: host + "containers: [{name: c}, {name: d, volumeMounts: [{name: v, mountPath: /a}]}]"},
		{name: "settings, which nobody changes", spec: "volumes: [{name: v, configMap: {name: settings}}]\ncontainers: [{name: c, volumeMounts: [{name: v, mountPath: /a}]}]", want: []pod.Mount{{ContainerPath: "/a", ReadOnly: true, Propagation: none}}},
		{name: "an image, which nobody changes", spec: "volumes: [{name: v, image: {reference: i}}]\ncontainers: [{name: c, volumeMounts: [{name: v, mountPath: /a, subPath: s}]}]", want: []pod.Mount{{Image: "i", ImageSubPath: "s", ContainerPath: "/a", ReadOnly: true, Propagation: none}}},
	} {
		t.Run(tt.name, func(t *testing.T) {
			m := contentManager(t, newFakeObjects())
			p := testPod(nil)
			p.Spec = corev1.PodSpec{}
			require.NoError(t, yaml.UnmarshalStrict([]byte(tt.spec), &p.Spec))
			require.NoError(t, m.SetUp(t.Context(), p))
			got, err := m.Mounts(t.Context(), Request{Pod: p, Container: "c"})
			if tt.why != "" {
				require.ErrorContains(t, err, tt.why)
				require.Equal(t, ReasonFailedMount, pod.ReasonOf(err, ""))
				return
			}
			require.NoError(t, err)
			for i := range got {
				if got[i].Image == "" {
					require.DirExists(t, got[i].HostPath)
				}
				got[i].HostPath = ""
			}
			require.Equal(t, tt.want, got)
		})
	}
	require.NoDirExists(t, filepath.Join(filepath.Dir(dir), "x"))
	require.DirExists(t, filepath.Join(dir, "new/deep"))
}
