package convert

import (
	"testing"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	runtimeapi "k8s.io/cri-api/pkg/apis/runtime/v1"
	"sigs.k8s.io/yaml"

	"nodelet.dev/nodelet/internal/pod"
)

// securityInput returns the input for the container "main", given the pod and container security contexts as YAML.
func securityInput(t *testing.T, podContext, container string) ContainerInput {
	t.Helper()
	p := podNamed("web", nil)
	if podContext != "" {
		require.NoError(t, yaml.UnmarshalStrict([]byte(podContext), &p.Spec.SecurityContext))
	}
	if container != "" {
		require.NoError(t, yaml.UnmarshalStrict([]byte(container), &p.Spec.Containers[0].SecurityContext))
	}
	return ContainerInput{Pod: p, Container: &p.Spec.Containers[0], Node: testNode(), ImageUser: ImageUser{UID: new(int64(1001))}}
}

// These cases follow the kubelet's tests of runAsUser, runAsGroup and runAsNonRoot.
func TestRunAsUser(t *testing.T) {
	imageUID := func(n int64) ImageUser { return ImageUser{UID: &n} }
	for _, tt := range []struct {
		name, pod, container string
		image                ImageUser
		uid                  int64
		user                 string
		gid                  *int64
		wantErr              string // the error after the field prefix
	}{
		{name: "unset", uid: 0},
		{name: "image UID", image: imageUID(7), uid: 7},
		{name: "image user name", image: ImageUser{Name: "web"}, user: "web"},
		{name: "pod overrides image UID", pod: "{runAsUser: 1}", image: imageUID(7), uid: 1},
		{name: "pod overrides image user name", pod: "{runAsUser: 1}", image: ImageUser{Name: "web"}, uid: 1},
		{name: "container overrides pod", pod: "{runAsUser: 1}", container: "{runAsUser: 2}", image: imageUID(7), uid: 2},
		{name: "container UID 0 overrides pod", pod: "{runAsUser: 1}", container: "{runAsUser: 0}", image: imageUID(7), uid: 0},
		{name: "context without runAsUser", pod: "{runAsUser: 1}", container: "{readOnlyRootFilesystem: true}", uid: 1},
		{name: "pod runAsGroup", pod: "{runAsGroup: 5}", image: imageUID(7), uid: 7, gid: new(int64(5))},
		{name: "container runAsGroup", pod: "{runAsUser: 1, runAsGroup: 5}", container: "{runAsGroup: 6}", uid: 1, gid: new(int64(6))},
		{name: "group without user", container: "{runAsGroup: 6}", uid: 0, gid: new(int64(6))},
		{name: "group with image user name", container: "{runAsGroup: 6}", image: ImageUser{Name: "web"}, user: "web", gid: new(int64(6))},

		{name: "runAsNonRoot with runAsUser", pod: "{runAsNonRoot: true, runAsUser: 1}", uid: 1},
		{name: "runAsNonRoot with image UID", pod: "{runAsNonRoot: true}", image: imageUID(7), uid: 7},
		{name: "runAsNonRoot, UID overrides name", container: "{runAsNonRoot: true, runAsUser: 3}", image: ImageUser{Name: "web"}, uid: 3},
		{name: "runAsNonRoot with UID 0", container: "{runAsNonRoot: true, runAsUser: 0}", image: imageUID(7), wantErr: "runAsUser is 0, and runAsNonRoot is set"},
		{name: "runAsNonRoot with root image", container: "{runAsNonRoot: true}", image: imageUID(0), wantErr: `runAsNonRoot is set, and image "example/main:1" runs as root`},
		{name: "runAsNonRoot without image user", container: "{runAsNonRoot: true}", wantErr: `runAsNonRoot is set, and image "example/main:1" specifies no user, so it runs as root`},
		{name: "runAsNonRoot with image user name", container: "{runAsNonRoot: true}", image: ImageUser{Name: "root"}, wantErr: `runAsNonRoot is set, and image "example/main:1" has the non-numeric user "root", which could be root; set runAsUser`},
		{name: "pod-level runAsNonRoot", pod: "{runAsNonRoot: true}", container: "{runAsUser: 0}", wantErr: "runAsUser is 0, and runAsNonRoot is set"},
		{name: "runAsNonRoot with pod UID 0", pod: "{runAsUser: 0}", container: "{runAsNonRoot: true}", wantErr: "runAsUser is 0, and runAsNonRoot is set"},
		{name: "container disables runAsNonRoot", pod: "{runAsNonRoot: true, runAsUser: 0}", container: "{runAsNonRoot: false}", uid: 0},
		{name: "runAsNonRoot with container UID", pod: "{runAsNonRoot: false, runAsUser: 0}", container: "{runAsNonRoot: true, runAsUser: 4}", uid: 4},
		{name: "runAsNonRoot false", pod: "{runAsNonRoot: false}", image: imageUID(0), uid: 0},
	} {
		t.Run(tt.name, func(t *testing.T) {
			in := securityInput(t, tt.pod, tt.container)
			in.ImageUser = tt.image
			got, err := containerSecurity(in)
			if tt.wantErr != "" {
				require.EqualError(t, err, "cannot configure container main of pod shop/web: spec.containers[0].securityContext."+tt.wantErr)
				require.Equal(t, ReasonContainerConfig, pod.ReasonOf(err, ""))
				return
			}
			require.NoError(t, err)
			require.Equal(t, tt.user, got.GetRunAsUsername())
			require.Equal(t, tt.user == "", got.GetRunAsUser() != nil, "a group requires a UID or a user name")
			require.Equal(t, tt.uid, got.GetRunAsUser().GetValue())
			require.Equal(t, tt.gid == nil, got.GetRunAsGroup() == nil)
			if tt.gid != nil {
				require.Equal(t, *tt.gid, got.GetRunAsGroup().GetValue())
			}
		})
	}
}

// Supplemental groups apply to both the sandbox and its containers.
func TestSupplementalGroups(t *testing.T) {
	const merge, strict = runtimeapi.SupplementalGroupsPolicy_Merge, runtimeapi.SupplementalGroupsPolicy_Strict
	for _, tt := range []struct {
		name, pod string
		want      []int64
		policy    runtimeapi.SupplementalGroupsPolicy
	}{
		{"no context", "", nil, merge},
		{"none", "{runAsUser: 1}", nil, merge},
		{"fsGroup", "{fsGroup: 5}", []int64{5}, merge},
		{"fsGroup 0", "{fsGroup: 0}", []int64{0}, merge},
		{"supplementalGroups", "{supplementalGroups: [7, 6]}", []int64{7, 6}, merge},
		{"supplementalGroups and fsGroup", "{supplementalGroups: [7, 6], fsGroup: 5}", []int64{7, 6, 5}, merge},
		{"fsGroup in supplementalGroups", "{supplementalGroups: [7, 5], fsGroup: 5}", []int64{7, 5}, merge},
		{"Merge policy", "{supplementalGroups: [7], supplementalGroupsPolicy: Merge}", []int64{7}, merge},
		{"Strict policy", "{supplementalGroups: [7], fsGroup: 5, supplementalGroupsPolicy: Strict}", []int64{7, 5}, strict},
		{"no groups", "{supplementalGroupsPolicy: Strict}", nil, strict},
	} {
		t.Run(tt.name, func(t *testing.T) {
			in := securityInput(t, tt.pod, "")
			got, err := containerSecurity(in)
			require.NoError(t, err)
			sandbox := sandboxSecurity(in.Pod, pod.IDRange{})
			require.Equal(t, tt.want, got.GetSupplementalGroups())
			require.Equal(t, tt.want, sandbox.GetSupplementalGroups())
			require.Equal(t, tt.policy, got.GetSupplementalGroupsPolicy())
			require.Equal(t, tt.policy, sandbox.GetSupplementalGroupsPolicy())
		})
	}
}

func TestPrivileges(t *testing.T) {
	for _, tt := range []struct {
		name, container string
		noNewPrivs      bool
		unmasked        bool // /proc is not masked
		add, drop       []string
		wantErr         string
	}{
		{name: "no context"},
		{name: "unset", container: "{runAsUser: 1}"},
		{name: "escalation allowed", container: "{allowPrivilegeEscalation: true}"},
		{name: "escalation denied", container: "{allowPrivilegeEscalation: false}", noNewPrivs: true},
		{name: "escalation denied, privileged", container: "{allowPrivilegeEscalation: false, privileged: true}", noNewPrivs: true},
		{name: "escalation denied, unprivileged", container: "{allowPrivilegeEscalation: false, privileged: false}", noNewPrivs: true},
		{name: "escalation denied, SYS_ADMIN", container: "{allowPrivilegeEscalation: false, capabilities: {add: [CAP_SYS_ADMIN]}}", noNewPrivs: true, add: []string{"SYS_ADMIN"}},
		{name: "escalation denied, other capability", container: "{allowPrivilegeEscalation: false, capabilities: {add: [NET_ADMIN]}}", noNewPrivs: true, add: []string{"NET_ADMIN"}},
		{name: "empty capabilities", container: "{capabilities: {}}"},
		{name: "add and drop", container: "{capabilities: {add: [NET_ADMIN], drop: [KILL, MKNOD]}}", add: []string{"NET_ADMIN"}, drop: []string{"KILL", "MKNOD"}},
		{name: "drop all but one", container: "{capabilities: {add: [NET_BIND_SERVICE], drop: [ALL]}}", add: []string{"NET_BIND_SERVICE"}, drop: []string{"ALL"}},
		{name: "all capabilities", container: "{capabilities: {add: [all]}}", add: []string{"ALL"}},
		{name: "names are normalized", container: "{capabilities: {add: [cap_net_raw], drop: [Kill]}}", add: []string{"NET_RAW"}, drop: []string{"KILL"}},
		{name: "add unknown capability", container: "{capabilities: {add: [KILL, FLY]}}", wantErr: `securityContext.capabilities.add[1] is not a Linux capability: "FLY"`},
		{name: "drop unknown capability", container: "{capabilities: {drop: [FLY]}}", wantErr: `securityContext.capabilities.drop[0] is not a Linux capability: "FLY"`},
		{name: "default procMount", container: "{procMount: Default}"},
		{name: "unmasked procMount", container: "{procMount: Unmasked}", unmasked: true},
		{name: "privileged, default procMount", container: "{privileged: true}"},
	} {
		t.Run(tt.name, func(t *testing.T) {
			in := securityInput(t, "", tt.container)
			got, err := containerSecurity(in)
			if tt.wantErr != "" {
				require.EqualError(t, err, "cannot configure container main of pod shop/web: spec.containers[0]."+tt.wantErr)
				return
			}
			require.NoError(t, err)
			require.Equal(t, tt.noNewPrivs, got.GetNoNewPrivs())
			require.Equal(t, tt.unmasked, len(got.GetMaskedPaths()) == 0)
			require.Equal(t, tt.unmasked, len(got.GetReadonlyPaths()) == 0)
			require.Equal(t, tt.add, got.GetCapabilities().GetAddCapabilities())
			require.Equal(t, tt.drop, got.GetCapabilities().GetDropCapabilities())
			require.False(t, got.GetReadonlyRootfs())
		})
	}
	for container, want := range map[string]bool{"": false, "{readOnlyRootFilesystem: false}": false, "{readOnlyRootFilesystem: true}": true} {
		got, err := containerSecurity(securityInput(t, "", container))
		require.NoError(t, err)
		require.Equal(t, want, got.GetReadonlyRootfs())
	}
}

// A container's seccomp, AppArmor or SELinux setting replaces the pod's as a whole.
func TestSecurityProfiles(t *testing.T) {
	const unconfined, runtimeDefault = "Unconfined", "RuntimeDefault"
	for _, tt := range []struct {
		name, pod, container string
		seccompDefault       bool   // seccompDefault of the node
		annotation           string // the deprecated AppArmor annotation
		seccomp              string
		appArmor             string // empty leaves it to the runtime
		label                string // user:role:type:level
	}{
		{name: "unset", seccomp: unconfined},
		{name: "unset with seccompDefault", seccompDefault: true, seccomp: runtimeDefault},
		{name: "pod seccomp", pod: "{seccompProfile: {type: RuntimeDefault}}", seccomp: runtimeDefault},
		{name: "container seccomp", container: "{seccompProfile: {type: RuntimeDefault}}", seccomp: runtimeDefault},
		{name: "container unconfined", pod: "{seccompProfile: {type: RuntimeDefault}}", container: "{seccompProfile: {type: Unconfined}}", seccomp: unconfined},
		{name: "pod unconfined with seccompDefault", pod: "{seccompProfile: {type: Unconfined}}", seccompDefault: true, seccomp: unconfined},
		{name: "localhost profile", pod: "{seccompProfile: {type: Localhost, localhostProfile: a/b.json}}", seccomp: "Localhost /var/lib/nodelet/seccomp/a/b.json"},
		{name: "container localhost profile", pod: "{seccompProfile: {type: Localhost, localhostProfile: a.json}}", container: "{seccompProfile: {type: Localhost, localhostProfile: b.json}}", seccomp: "Localhost /var/lib/nodelet/seccomp/b.json"},
		{name: "privileged", pod: "{seccompProfile: {type: RuntimeDefault}}", container: "{privileged: true}", seccompDefault: true, seccomp: unconfined},
		{name: "privileged, with a profile", container: "{privileged: true, seccompProfile: {type: Localhost, localhostProfile: b.json}}", seccomp: unconfined},

		{name: "AppArmor of the pod", pod: "{appArmorProfile: {type: RuntimeDefault}}", seccomp: unconfined, appArmor: runtimeDefault},
		{name: "AppArmor of the container", pod: "{appArmorProfile: {type: RuntimeDefault}}", container: "{appArmorProfile: {type: Localhost, localhostProfile: tight}}", seccomp: unconfined, appArmor: "Localhost tight"},
		{name: "no AppArmor", pod: "{appArmorProfile: {type: RuntimeDefault}}", container: "{appArmorProfile: {type: Unconfined}}", seccomp: unconfined, appArmor: unconfined},
		{name: "AppArmor by annotation", annotation: "localhost/old", pod: "{appArmorProfile: {type: RuntimeDefault}}", seccomp: unconfined, appArmor: "Localhost old"},
		{name: "field overrides annotation", annotation: "localhost/old", container: "{appArmorProfile: {type: RuntimeDefault}}", seccomp: unconfined, appArmor: runtimeDefault},
		{name: "no AppArmor by annotation", annotation: "unconfined", seccomp: unconfined, appArmor: unconfined},
		{name: "runtime default by annotation", annotation: "runtime/default", seccomp: unconfined, appArmor: runtimeDefault},
		{name: "AppArmor, privileged", pod: "{appArmorProfile: {type: RuntimeDefault}}", container: "{privileged: true}", seccomp: unconfined},

		{name: "pod SELinux label", pod: "{seLinuxOptions: {user: u, role: r, type: t, level: l}}", seccomp: unconfined, label: "u:r:t:l"},
		{name: "container SELinux label", container: "{seLinuxOptions: {level: l}}", seccomp: unconfined, label: ":::l"},
		{name: "SELinux labels are not merged", pod: "{seLinuxOptions: {user: u, role: r, type: t, level: l}}", container: "{seLinuxOptions: {type: x}}", seccomp: unconfined, label: "::x:"},
	} {
		t.Run(tt.name, func(t *testing.T) {
			in := securityInput(t, tt.pod, tt.container)
			in.Node.SeccompDefault = tt.seccompDefault
			if tt.annotation != "" {
				in.Pod.Annotations = map[string]string{corev1.DeprecatedAppArmorBetaContainerAnnotationKeyPrefix + "main": tt.annotation}
			}
			got, err := containerSecurity(in)
			require.NoError(t, err)
			text := func(p *runtimeapi.SecurityProfile) string {
				if p == nil {
					return ""
				}
				if p.GetLocalhostRef() != "" {
					return p.GetProfileType().String() + " " + p.GetLocalhostRef()
				}
				return p.GetProfileType().String()
			}
			require.Equal(t, tt.seccomp, text(got.GetSeccomp()))
			require.Equal(t, tt.appArmor, text(got.GetApparmor()))
			label := ""
			if o := got.GetSelinuxOptions(); o != nil {
				label = o.GetUser() + ":" + o.GetRole() + ":" + o.GetType() + ":" + o.GetLevel()
			}
			require.Equal(t, tt.label, label)
			require.Equal(t, runtimeDefault, text(sandboxSecurity(in.Pod, pod.IDRange{}).GetSeccomp()), "container settings do not affect the sandbox")
		})
	}
}

// TestNamespaceModes covers the network, PID and IPC namespace modes. Only an ephemeral container has a target.
func TestNamespaceModes(t *testing.T) {
	const container, shared, node, target = runtimeapi.NamespaceMode_CONTAINER, runtimeapi.NamespaceMode_POD, runtimeapi.NamespaceMode_NODE, runtimeapi.NamespaceMode_TARGET
	for _, tt := range []struct {
		name, spec        string
		target            string
		network, pid, ipc runtimeapi.NamespaceMode
	}{
		{"defaults", "{}", "", shared, container, shared},
		{"hostNetwork", "{hostNetwork: true}", "", node, container, shared},
		{"hostPID", "{hostPID: true}", "", shared, node, shared},
		{"hostIPC", "{hostIPC: true}", "", shared, container, node},
		{"all host namespaces", "{hostNetwork: true, hostPID: true, hostIPC: true}", "", node, node, node},
		{"shareProcessNamespace", "{shareProcessNamespace: true}", "", shared, shared, shared},
		{"shareProcessNamespace false", "{shareProcessNamespace: false}", "", shared, container, shared},
		{"target container", "{}", "t", shared, target, shared},
		{"target with shareProcessNamespace", "{shareProcessNamespace: true}", "t", shared, shared, shared},
		{"target with hostPID", "{hostPID: true}", "t", shared, node, shared},
	} {
		t.Run(tt.name, func(t *testing.T) {
			p := podNamed("web", nil)
			require.NoError(t, yaml.UnmarshalStrict([]byte(tt.spec), &p.Spec))
			got := namespaces(p, tt.target)
			require.Equal(t, []runtimeapi.NamespaceMode{tt.network, tt.pid, tt.ipc}, []runtimeapi.NamespaceMode{got.GetNetwork(), got.GetPid(), got.GetIpc()})
			require.Equal(t, tt.pid == target, got.GetTargetId() != "")
		})
	}
}

// The sandbox is privileged if any container is, and takes its user and SELinux label only from the pod.
func TestSandboxSecurity(t *testing.T) {
	const privilegedContext = "securityContext: {privileged: true}"
	for _, tt := range []struct {
		name, spec string
		privileged bool
		user       int64 // -1 for none
		group      int64
		label      string
	}{
		{"defaults", "{}", false, -1, -1, ""},
		{"unprivileged container", "{containers: [{name: a, securityContext: {privileged: false, runAsUser: 5}}]}", false, -1, -1, ""},
		{"privileged container", "{containers: [{name: a}, {name: b, " + privilegedContext + "}]}", true, -1, -1, ""},
		{"privileged init container", "{initContainers: [{name: a, " + privilegedContext + "}], containers: [{name: b}]}", true, -1, -1, ""},
		{"privileged ephemeral container", "{containers: [{name: b}], ephemeralContainers: [{name: a, " + privilegedContext + "}]}", true, -1, -1, ""},
		{"user and group", "{securityContext: {runAsUser: 5, runAsGroup: 6}}", false, 5, 6, ""},
		{"a user", "{securityContext: {runAsUser: 5}}", false, 5, -1, ""},
		{"a group without a user is dropped", "{securityContext: {runAsGroup: 6}}", false, -1, -1, ""},
		{"an SELinux label", "{securityContext: {seLinuxOptions: {level: l}}, containers: [{name: a, securityContext: {seLinuxOptions: {level: m}}}]}", false, -1, -1, "l"},
	} {
		t.Run(tt.name, func(t *testing.T) {
			p := &corev1.Pod{}
			require.NoError(t, yaml.UnmarshalStrict([]byte(tt.spec), &p.Spec))
			got := sandboxSecurity(p, pod.IDRange{})
			require.Equal(t, tt.privileged, got.GetPrivileged())
			value := func(v *runtimeapi.Int64Value) int64 {
				if v == nil {
					return -1
				}
				return v.GetValue()
			}
			require.Equal(t, tt.user, value(got.GetRunAsUser()))
			require.Equal(t, tt.group, value(got.GetRunAsGroup()))
			require.Equal(t, tt.label, got.GetSelinuxOptions().GetLevel())
		})
	}
}
