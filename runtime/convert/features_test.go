package convert

import (
	"testing"

	linuxcap "github.com/containerd/containerd/v2/pkg/cap"
	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"
	corev1 "k8s.io/api/core/v1"
	"sigs.k8s.io/yaml"

	"nodelet.dev/nodelet/internal/pod"
)

func parsePod(t *testing.T, text string) *corev1.Pod {
	t.Helper()
	p := &corev1.Pod{}
	require.NoError(t, yaml.UnmarshalStrict([]byte(text), p))
	p.Namespace, p.Name = "shop", "p"
	return p
}

// Only pods that require an unsupported feature are rejected, and the error names the field and the cause.
func TestCheckFeatures(t *testing.T) {
	none := Abilities{Runtime: "containerd 1.6.20"}
	loaded := Abilities{AppArmor: true, Profiles: []string{"tight"}}
	const userNamespaceErr = `cannot run pod shop/p: spec.hostUsers is false, but containerd 1.6.20 does not support user namespaces (requires containerd 2.0 and an OCI runtime with idmap mounts, such as runc 1.2)`
	const noAppArmor = ` requires an AppArmor profile, but AppArmor is not enabled on this node`
	const annotation = `container.apparmor.security.beta.kubernetes.io/`
	for name, tc := range map[string]struct {
		spec     string
		features Abilities
		reason   string
		want     string
	}{
		"no required features":      {`{spec: {hostUsers: true, containers: [{name: a}]}}`, none, "", ""},
		"user namespace":            {`{spec: {hostUsers: false}}`, none, "UserNamespacesNotSupported", userNamespaceErr},
		"user namespace, supported": {`{spec: {hostUsers: false}}`, Abilities{UserNamespaces: true}, "", ""},
		"merged groups":             {`{spec: {securityContext: {supplementalGroupsPolicy: Merge}}}`, none, "", ""},
		"strict groups":             {`{spec: {securityContext: {supplementalGroupsPolicy: Strict}}}`, none, "SupplementalGroupsPolicyNotSupported", `cannot run pod shop/p: spec.securityContext.supplementalGroupsPolicy is Strict, but containerd 1.6.20 does not support it (requires containerd 2.0 or newer)`},
		"strict groups, supported":  {`{spec: {securityContext: {supplementalGroupsPolicy: Strict}}}`, Abilities{StrictGroups: true}, "", ""},
		"image volume":              {`{spec: {volumes: [{name: e, emptyDir: {}}, {name: i, image: {reference: x}}]}}`, none, "ImageVolumesNotSupported", `cannot run pod shop/p: spec.volumes[1].image is set, but containerd 1.6.20 does not support image volumes (requires containerd 2.1 or newer)`},
		"image volume, supported":   {`{spec: {volumes: [{name: i, image: {reference: x}}], containers: [{name: a, volumeMounts: [{name: i}]}]}}`, Abilities{ImageVolumes: true}, "", ""},
		"image subPath":             {`{spec: {volumes: [{name: e}, {name: i, image: {reference: x}}], containers: [{name: a, volumeMounts: [{name: e, subPath: x}, {name: i, subPath: bin}]}]}}`, Abilities{Runtime: "containerd 2.1.0", ImageVolumes: true}, "ImageVolumesNotSupported", `cannot run pod shop/p: spec.containers[0].volumeMounts[1].subPath is set, but containerd 2.1.0 does not support subpaths of image volumes (requires containerd 2.2 or newer)`},
		"image subPathExpr":         {`{spec: {volumes: [{name: i, image: {reference: x}}], initContainers: [{name: a, volumeMounts: [{name: i, subPathExpr: $(A)}]}]}}`, Abilities{Runtime: "containerd 2.1.0", ImageVolumes: true}, "ImageVolumesNotSupported", `cannot run pod shop/p: spec.initContainers[0].volumeMounts[0].subPathExpr is set, but containerd 2.1.0 does not support subpaths of image volumes (requires containerd 2.2 or newer)`},
		"subPath, supported":        {`{spec: {volumes: [{name: i, image: {reference: x}}], containers: [{name: a, volumeMounts: [{name: i, subPath: bin}]}]}}`, Abilities{ImageVolumes: true, ImageSubPaths: true}, "", ""},
		"pod's AppArmor":            {`{spec: {securityContext: {appArmorProfile: {type: RuntimeDefault}}}}`, none, "AppArmor", `cannot run pod shop/p: spec.securityContext.appArmorProfile` + noAppArmor},
		"container's AppArmor":      {`{spec: {containers: [{name: a}, {name: b, securityContext: {appArmorProfile: {type: Localhost, localhostProfile: tight}}}]}}`, none, "AppArmor", `cannot run pod shop/p: spec.containers[1].securityContext.appArmorProfile` + noAppArmor},
		"init container":            {`{spec: {initContainers: [{name: a, securityContext: {appArmorProfile: {type: RuntimeDefault}}}]}}`, none, "AppArmor", `cannot run pod shop/p: spec.initContainers[0].securityContext.appArmorProfile` + noAppArmor},
		"ephemeral container":       {`{spec: {ephemeralContainers: [{name: a, securityContext: {appArmorProfile: {type: RuntimeDefault}}}]}}`, none, "AppArmor", `cannot run pod shop/p: spec.ephemeralContainers[0].securityContext.appArmorProfile` + noAppArmor},
		"AppArmor annotation":       {`{metadata: {annotations: {` + annotation + `a: runtime/default}}, spec: {containers: [{name: a}]}}`, none, "AppArmor", `cannot run pod shop/p: metadata.annotations[` + annotation + `a]` + noAppArmor},
		"unconfined":                {`{metadata: {annotations: {` + annotation + `a: unconfined}}, spec: {containers: [{name: a}, {name: b, securityContext: {appArmorProfile: {type: Unconfined}}}]}}`, none, "", ""},
		"privileged":                {`{spec: {containers: [{name: a, securityContext: {privileged: true, appArmorProfile: {type: RuntimeDefault}}}]}}`, none, "", ""},
		"profile loaded":            {`{spec: {securityContext: {appArmorProfile: {type: Localhost, localhostProfile: tight}}}}`, loaded, "", ""},
		"profile not loaded":        {`{spec: {securityContext: {appArmorProfile: {type: Localhost, localhostProfile: other}}}}`, loaded, "AppArmor", `cannot run pod shop/p: spec.securityContext.appArmorProfile requires the AppArmor profile other, which is not loaded on this node`},
		"profiles unreadable":       {`{spec: {securityContext: {appArmorProfile: {type: Localhost, localhostProfile: other}}}}`, Abilities{AppArmor: true}, "", ""},
		"annotated, not loaded":     {`{metadata: {annotations: {` + annotation + `a: localhost/other}}, spec: {containers: [{name: a}]}}`, loaded, "AppArmor", `cannot run pod shop/p: metadata.annotations[` + annotation + `a] requires the AppArmor profile other, which is not loaded on this node`},
	} {
		t.Run(name, func(t *testing.T) {
			p := parsePod(t, tc.spec)
			err := CheckFeatures(p, tc.features)
			if tc.want == "" {
				require.NoError(t, err)
			} else {
				require.EqualError(t, err, tc.want)
				require.True(t, NeedsFeatureCheck(p), "a pod that can be rejected needs the feature check")
			}
			require.Equal(t, tc.reason, pod.ReasonOf(err, ""))
		})
	}
	require.False(t, NeedsFeatureCheck(parsePod(t, `{spec: {containers: [{name: a, securityContext: {procMount: Default}}]}}`)), "an ordinary pod skips the feature check")
}

// A pod with hostUsers: false must never get a container in a sandbox without a user namespace.
func TestContainerRequiresUserNamespace(t *testing.T) {
	p := parsePod(t, `{spec: {hostUsers: false, containers: [{name: a, image: b}]}}`)
	in := ContainerInput{Pod: p, Container: &p.Spec.Containers[0], Node: testNode(), Objects: testObjects{}}
	_, err := ContainerConfig(in)
	require.EqualError(t, err, "cannot configure container a of pod shop/p: spec.hostUsers is false, and the sandbox has no user namespace")
	in.Sandbox.Users = pod.IDRange{First: 1 << 16, Length: 1 << 16} // the user namespace's host IDs
	_, err = ContainerConfig(in)
	require.NoError(t, err)
}

// seLinuxOptions cause a warning on a node without SELinux.
func TestSELinuxOff(t *testing.T) {
	node := testNode()
	labelled := parsePod(t, `{spec: {containers: [{name: a, securityContext: {seLinuxOptions: {level: s0}}}]}}`)
	want := []Warning{{Reason: "SELinuxNotEnabled", Message: "seLinuxOptions have no effect: SELinux is not enabled on this node"}}
	require.Equal(t, want, SandboxWarnings(labelled, node))
	require.Empty(t, SandboxWarnings(parsePod(t, `{spec: {containers: [{name: a}]}}`), node))
	node.SELinux = true
	require.Empty(t, SandboxWarnings(labelled, node))
}

func TestAllKernelCapabilitiesAreKnown(t *testing.T) {
	require.Len(t, linuxcap.Known(), unix.CAP_LAST_CAP+1)
}

// Only known runtime versions support image volumes.
func TestImageVolumeSupport(t *testing.T) {
	for runtime, want := range map[[2]string][2]bool{
		{"containerd", "1.6.20~ds1"}:     {false, false},
		{"containerd", "2.0.9"}:          {false, false},
		{"containerd", "2.1.0-rc.1"}:     {true, false},
		{"containerd", "v2.2.0"}:         {true, true},
		{"containerd", "2.10.1+unknown"}: {true, true},
		{"containerd", "unknown"}:        {false, false},
		{"cri-o", "1.30.4"}:              {false, false},
		{"cri-o", "1.32.0"}:              {true, false},
		{"cri-o", "1.33.1"}:              {true, true},
		{"other", "9.9"}:                 {false, false},
	} {
		images, subPaths := SupportsImageVolumes(runtime[0], runtime[1])
		require.Equal(t, want, [2]bool{images, subPaths}, "%v", runtime)
	}
}
