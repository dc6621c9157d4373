package volumes

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	"sigs.k8s.io/yaml"

	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/test/unshare"
)

// TestTmpfsSize covers the kubelet's cases for the size of a tmpfs emptyDir.
func TestTmpfsSize(t *testing.T) {
	const nodeMemory = 64 << 20
	for _, tt := range []struct {
		name, spec, limit string
		want              int64
	}{
		{"no limits", "{containers: [{name: a}]}", "", nodeMemory},
		{"sizeLimit only", "{containers: [{name: a}]}", "1Mi", 1 << 20},
		{"sizeLimit above the node's memory", "{containers: [{name: a}]}", "1Gi", nodeMemory},
		{"zero sizeLimit", "{containers: [{name: a}]}", "0", nodeMemory},
		{"container limit only", "{containers: [{name: a, resources: {limits: {memory: 8Mi}}}]}", "", 8 << 20},
		{"container limit caps sizeLimit", "{containers: [{name: a, resources: {limits: {memory: 8Mi}}}]}", "9Mi", 8 << 20},
		{"sizeLimit below the container limit", "{containers: [{name: a, resources: {limits: {memory: 8Mi}}}]}", "7Mi", 7 << 20},
		{"container limit above the node's memory", "{containers: [{name: a, resources: {limits: {memory: 1Gi}}}]}", "", nodeMemory},
		{"two containers", "{containers: [{name: a, resources: {limits: {memory: 8Mi}}}, {name: b, resources: {limits: {memory: 2Mi}}}]}", "", 10 << 20},
		{"only one container has a memory limit", "{containers: [{name: a, resources: {limits: {memory: 8Mi}}}, {name: b, resources: {limits: {cpu: 1}}}]}", "", nodeMemory},
		{"a larger init container limit", "{initContainers: [{name: i, resources: {limits: {memory: 16Mi}}}], containers: [{name: a, resources: {limits: {memory: 8Mi}}}]}", "", 16 << 20},
		{"init container without a limit", "{initContainers: [{name: i}], containers: [{name: a, resources: {limits: {memory: 8Mi}}}]}", "", nodeMemory},
		{"a sidecar", "{initContainers: [{name: s, restartPolicy: Always, resources: {limits: {memory: 2Mi}}}], containers: [{name: a, resources: {limits: {memory: 8Mi}}}]}", "", 10 << 20},
		{"pod-level limit only", "{resources: {limits: {memory: 4Mi}}, containers: [{name: a}]}", "", 4 << 20},
		{"pod-level limit overrides container limits", "{resources: {limits: {memory: 4Mi}}, containers: [{name: a, resources: {limits: {memory: 2Mi}}}]}", "", 4 << 20},
		{"pod-level CPU limit only", "{resources: {limits: {cpu: 1}}, containers: [{name: a}]}", "", nodeMemory},
	} {
		t.Run(tt.name, func(t *testing.T) {
			m := New(Options{Root: t.TempDir()})
			m.memoryBytes = nodeMemory
			p := &corev1.Pod{}
			require.NoError(t, yaml.UnmarshalStrict([]byte(tt.spec), &p.Spec))
			v := memoryVolume("v", tt.limit)
			require.Equal(t, tt.want, emptyDirPlugin{m.host}.tmpfsBytes(p, &v))
		})
	}
}

// TestGeneratedMounts checks the mounts generated for a container.
func TestGeneratedMounts(t *testing.T) {
	unshare.Require(t)
	const none, hostToContainer, bidirectional = corev1.MountPropagationNone, corev1.MountPropagationHostToContainer, corev1.MountPropagationBidirectional
	dir := t.TempDir()
	require.NoError(t, os.Mkdir(filepath.Join(dir, "sub"), 0o700))
	host := "volumes: [{name: v, hostPath: {path: " + dir + "}}]\n"
	specWithMounts := func(mount string) string { return host + "containers: [{name: c, volumeMounts: [" + mount + "]}]" }
	for _, tt := range []struct {
		name, spec string
		want       []pod.Mount // without HostPath
		wantErr    string
	}{
		{name: "none", spec: host + "containers: [{name: c}]"},
		{name: "default options", spec: specWithMounts("{name: v, mountPath: /a}"), want: []pod.Mount{{ContainerPath: "/a", Propagation: none}}},
		{name: "readOnly", spec: specWithMounts("{name: v, mountPath: /a, readOnly: true}"), want: []pod.Mount{{ContainerPath: "/a", ReadOnly: true, Propagation: none}}},
		{name: "recursiveReadOnly", spec: specWithMounts("{name: v, mountPath: /a, readOnly: true, recursiveReadOnly: IfPossible}"), want: []pod.Mount{{ContainerPath: "/a", ReadOnly: true, RecursiveReadOnly: corev1.RecursiveReadOnlyIfPossible, Propagation: none}}},
		{name: "propagation None", spec: specWithMounts("{name: v, mountPath: /a, mountPropagation: None}"), want: []pod.Mount{{ContainerPath: "/a", Propagation: none}}},
		{name: "propagation HostToContainer", spec: specWithMounts("{name: v, mountPath: /a, mountPropagation: HostToContainer}"), want: []pod.Mount{{ContainerPath: "/a", Propagation: hostToContainer}}},
		{name: "propagation Bidirectional", spec: specWithMounts("{name: v, mountPath: /a, mountPropagation: Bidirectional}"), want: []pod.Mount{{ContainerPath: "/a", Propagation: bidirectional}}},
		{name: "relative mountPath", spec: specWithMounts("{name: v, mountPath: a/b/}"), want: []pod.Mount{{ContainerPath: "/a/b", Propagation: none}}},
		{name: "two mounts keep their order", spec: specWithMounts("{name: v, mountPath: /z}, {name: v, mountPath: /a, readOnly: true}"), want: []pod.Mount{{ContainerPath: "/z", Propagation: none}, {ContainerPath: "/a", ReadOnly: true, Propagation: none}}},
		{name: "subPath", spec: specWithMounts("{name: v, mountPath: /a, subPath: sub, readOnly: true}"), want: []pod.Mount{{ContainerPath: "/a", ReadOnly: true, Propagation: none}}},
		{name: "missing subPath is created", spec: specWithMounts("{name: v, mountPath: /a, subPath: new/deep}"), want: []pod.Mount{{ContainerPath: "/a", Propagation: none}}},
		{name: "subPath traversal", spec: specWithMounts("{name: v, mountPath: /a, subPath: ../x}"), wantErr: `cannot mount subPath "../x" of volume "v" in container "c"`},
		{name: "nested subPath traversal", spec: specWithMounts("{name: v, mountPath: /a, subPath: sub/../../x}"), wantErr: `cannot mount subPath "sub/../../x" of volume "v" in container "c"`},
		{name: "unknown volume", spec: specWithMounts("{name: v, mountPath: /a}, {name: w, mountPath: /b}"), wantErr: `cannot mount volume "w" in container "c": pod n/p has no such volume`},
		{name: "init container", spec: host + "initContainers: [{name: c, volumeMounts: [{name: v, mountPath: /a}]}]\ncontainers: [{name: d}]", want: []pod.Mount{{ContainerPath: "/a", Propagation: none}}},
		{name: "sidecar", spec: host + "initContainers: [{name: c, restartPolicy: Always, volumeMounts: [{name: v, mountPath: /a}]}]\ncontainers: [{name: d}]", want: []pod.Mount{{ContainerPath: "/a", Propagation: none}}},
		{name: "ephemeral container", spec: host + "containers: [{name: d}]\nephemeralContainers: [{name: c, volumeMounts: [{name: v, mountPath: /a}]}]", want: []pod.Mount{{ContainerPath: "/a", Propagation: none}}},
		{name: "mounted by another container", spec: host + "containers: [{name: c}, {name: d, volumeMounts: [{name: v, mountPath: /a}]}]"},
		{name: "ConfigMap is read-only", spec: "volumes: [{name: v, configMap: {name: settings}}]\ncontainers: [{name: c, volumeMounts: [{name: v, mountPath: /a}]}]", want: []pod.Mount{{ContainerPath: "/a", ReadOnly: true, Propagation: none}}},
		{name: "image volume is read-only", spec: "volumes: [{name: v, image: {reference: i}}]\ncontainers: [{name: c, volumeMounts: [{name: v, mountPath: /a, subPath: s}]}]", want: []pod.Mount{{Image: "i", ImageSubPath: "s", ContainerPath: "/a", ReadOnly: true, Propagation: none}}},
	} {
		t.Run(tt.name, func(t *testing.T) {
			m := contentManager(t, newFakeObjects())
			p := testPod(nil)
			p.Spec = corev1.PodSpec{}
			require.NoError(t, yaml.UnmarshalStrict([]byte(tt.spec), &p.Spec))
			require.NoError(t, m.SetUp(t.Context(), p))
			got, err := m.Mounts(t.Context(), Request{Pod: p, Container: "c"})
			if tt.wantErr != "" {
				require.ErrorContains(t, err, tt.wantErr)
				require.Equal(t, pod.ReasonFailedMount, pod.ReasonOf(err, ""))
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
