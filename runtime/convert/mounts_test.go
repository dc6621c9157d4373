package convert

import (
	"errors"
	"testing"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	"sigs.k8s.io/yaml"

	"nodelet.dev/nodelet/internal/pod"
)

// envFiles holds the values of variables by path and key.
type envFiles map[string]string

func (f envFiles) EnvValue(_ *corev1.Pod, ref *corev1.FileKeySelector) (string, bool, error) {
	if ref.Path == "broken" {
		return "", false, errors.New("it is broken")
	}
	value, ok := f[ref.Path+" "+ref.Key]
	return value, ok, nil
}

func mountInput(t *testing.T, container string) ContainerInput {
	t.Helper()
	p := &corev1.Pod{}
	p.Name, p.Namespace = "shop", "default"
	require.NoError(t, yaml.UnmarshalStrict([]byte("containers: ["+container+"]"), &p.Spec))
	return ContainerInput{Pod: p, Container: &p.Spec.Containers[0], Node: testNode(), Files: envFiles{"env A": "from a file"}}
}

func TestSubPaths(t *testing.T) {
	const env = `env: [{name: POD, valueFrom: {fieldRef: {fieldPath: metadata.name}}}, {name: UP, value: ../x}, {name: ROOT, value: /etc}, {name: NONE, value: ""}], `
	tests := []struct {
		mounts  string
		want    []string
		wantErr string
	}{
		{mounts: `{name: v, mountPath: /a}, {name: v, mountPath: /b, subPath: x}, {name: v, mountPath: /c, subPathExpr: "logs/$(POD)"}`, want: []string{"", "x", "logs/shop"}},
		{mounts: `{name: v, mountPath: /a, subPathExpr: "$$(POD)"}`, want: []string{"$(POD)"}},
		{mounts: `{name: v, mountPath: /a}, {name: v, mountPath: /a, subPathExpr: "$(GONE)"}`, wantErr: "spec.containers[0].volumeMounts[1].subPathExpr refers to the undefined variable GONE"},
		{mounts: `{name: v, mountPath: /a, subPathExpr: "a/$(UP)/../../.."}`, wantErr: "is not a path inside the volume"},
		{mounts: `{name: v, mountPath: /a, subPathExpr: "$(ROOT)"}`, wantErr: `volumeMounts[0].subPathExpr is not a path inside the volume with the value of ROOT`},
		{mounts: `{name: v, mountPath: /a, subPathExpr: "$(NONE)"}`, wantErr: `is not a path inside the volume with the value of NONE`},
	}
	for _, tt := range tests {
		t.Run(tt.mounts, func(t *testing.T) {
			got, err := SubPaths(mountInput(t, "{name: c, "+env+"volumeMounts: ["+tt.mounts+"]}"))
			if tt.wantErr != "" {
				require.ErrorContains(t, err, tt.wantErr)
				require.Equal(t, ReasonContainerConfig, pod.ReasonOf(err, ""))
				return
			}
			require.NoError(t, err)
			require.Equal(t, tt.want, got)
		})
	}
}

func TestEnvFromFile(t *testing.T) {
	get := func(path, key, optional string) ([]string, error) {
		env, err := Env(mountInput(t, `{name: c, env: [{name: X, valueFrom: {fileKeyRef: {volumeName: v, path: `+path+`, key: `+key+`, optional: `+optional+`}}}, {name: Z, value: "<$(X)>"}]}`))
		var out []string
		for _, e := range env {
			out = append(out, e.GetKey()+"="+string(e.GetValue()))
		}
		return out, err
	}
	got, err := get("env", "A", "false")
	require.NoError(t, err)
	require.Equal(t, []string{"X=from a file", "Z=<from a file>"}, got)
	got, err = get("env", "B", "true")
	require.NoError(t, err)
	require.Equal(t, []string{"Z=<$(X)>"}, got)
	_, err = get("env", "B", "false")
	require.ErrorContains(t, err, "spec.containers[0].env[0].valueFrom.fileKeyRef refers to variable B of file env in volume v, which does not exist")
	_, err = get("broken", "A", "true")
	require.ErrorContains(t, err, "cannot be read: it is broken", "an invalid file must not count as missing")
}

// Without runtime support, Enabled is rejected and IfPossible is ignored.
func TestRecursiveReadOnly(t *testing.T) {
	for _, tt := range []struct {
		mode      corev1.RecursiveReadOnlyMode
		supported bool
		want      bool
		ok        bool
	}{
		{"", true, false, true},
		{corev1.RecursiveReadOnlyDisabled, true, false, true},
		{corev1.RecursiveReadOnlyIfPossible, true, true, true},
		{corev1.RecursiveReadOnlyIfPossible, false, false, true},
		{corev1.RecursiveReadOnlyEnabled, true, true, true},
		{corev1.RecursiveReadOnlyEnabled, false, false, false},
	} {
		in := mountInput(t, "{name: c}")
		in.RecursiveReadOnly = tt.supported
		in.Mounts = []pod.Mount{{ContainerPath: "/a", HostPath: "/a", ReadOnly: true, RecursiveReadOnly: tt.mode}}
		got, err := ContainerConfig(in)
		if !tt.ok {
			require.ErrorContains(t, err, "has recursiveReadOnly Enabled at /a, which the container runtime does not support")
			require.Equal(t, ReasonContainerConfig, pod.ReasonOf(err, ""))
			continue
		}
		require.NoError(t, err)
		require.Equal(t, tt.want, got.GetMounts()[0].GetRecursiveReadOnly(), tt.mode)
	}
}

func TestDeviceIsNotBindMounted(t *testing.T) {
	in := mountInput(t, "{name: c}")
	in.Mounts = []pod.Mount{
		{HostPath: "/dev/loop0", ContainerPath: "/dev/xvda", DevicePermissions: "rw"},
		{HostPath: "/srv", ContainerPath: "/data"},
	}
	config, err := ContainerConfig(in)
	require.NoError(t, err)
	require.Len(t, config.GetMounts(), 1)
	require.Equal(t, "/data", config.GetMounts()[0].GetContainerPath())
	require.Len(t, config.GetDevices(), 1)
	d := config.GetDevices()[0]
	require.Equal(t, []string{"/dev/loop0", "/dev/xvda", "rw"}, []string{d.GetHostPath(), d.GetContainerPath(), d.GetPermissions()})
}
