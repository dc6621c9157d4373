package convert

import (
	"testing"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	runtimeapi "k8s.io/cri-api/pkg/apis/runtime/v1"
	"sigs.k8s.io/yaml"

	"nodelet.dev/nodelet/internal/pod"
)

// securityInput is the container main of a pod, each with a security context.
func securityInput(t *testing.T, podContext, own string) ContainerInput {
	t.Helper()
	p := podNamed("web", nil)
	if podContext != "" {
		require.NoError(t, yaml.UnmarshalStrict([]byte(podContext), &p.Spec.SecurityContext))
	}
	if own != "" {
		require.NoError(t, yaml.UnmarshalStrict([]byte(own), &p.Spec.Containers[0].SecurityContext))
	}
	return ContainerInput{Pod: p, Container: &p.Spec.Containers[0], Node: testNode(), ImageUser: ImageUser{UID: new(int64(1001))}}
}

// TestUserRows: the kubelet's list on who the first process is,
// and on who it must not be.
func TestUserRows(t *testing.T) {
	number := func(n int64) ImageUser { return ImageUser{UID: &n} }
	for _, tt := range []struct {
		name, pod, own string
		image          ImageUser
		uid            int64
		user           string
		gid            *int64
		why            string // what follows the field
	}{
		{name: "nobody says anything", uid: 0},
		{name: "the image by number", image: number(7), uid: 7},
		{name: "the image by name", image: ImageUser{Name: "web"}, user: "web"},
		{name: "the pod over the image", pod: "{runAsUser: 1}", image: number(7), uid: 1},
		{name: "the pod over a name of the image", pod: "{runAsUser: 1}", image: ImageUser{Name: "web"}, uid: 1},
		{name: "the container over the pod", pod: "{runAsUser: 1}", own: "{runAsUser: 2}", image: number(7), uid: 2},
		{name: "root over the pod", pod: "{runAsUser: 1}", own: "{runAsUser: 0}", image: number(7), uid: 0},
		{name: "a context that says nothing of it", pod: "{runAsUser: 1}", own: "{readOnlyRootFilesystem: true}", uid: 1},
		{name: "the group of the pod", pod: "{runAsGroup: 5}", image: number(7), uid: 7, gid: new(int64(5))},
		{name: "the group of the container", pod: "{runAsUser: 1, runAsGroup: 5}", own: "{runAsGroup: 6}", uid: 1, gid: new(int64(6))},
		{name: "a group and nobody", own: "{runAsGroup: 6}", uid: 0, gid: new(int64(6))},
		{name: "a group and a name", own: "{runAsGroup: 6}", image: ImageUser{Name: "web"}, user: "web", gid: new(int64(6))},

		{name: "not root, by number", pod: "{runAsNonRoot: true, runAsUser: 1}", uid: 1},
		{name: "not root, by the image", pod: "{runAsNonRoot: true}", image: number(7), uid: 7},
		{name: "not root, by a number over a name", own: "{runAsNonRoot: true, runAsUser: 3}", image: ImageUser{Name: "web"}, uid: 3},
		{name: "not root, and it is", own: "{runAsNonRoot: true, runAsUser: 0}", image: number(7), why: "runAsUser is 0, and runAsNonRoot is set"},
		{name: "not root, and the image is", own: "{runAsNonRoot: true}", image: number(0), why: `runAsNonRoot is set, and image "example/main:1" runs as root`},
		{name: "not root, and the image says nothing", own: "{runAsNonRoot: true}", why: `runAsNonRoot is set, and image "example/main:1" names no user, so it runs as root`},
		{name: "not root, and the image has a name", own: "{runAsNonRoot: true}", image: ImageUser{Name: "root"}, why: `runAsNonRoot is set, and image "example/main:1" names its user "root", which cannot be told from root; set runAsUser`},
		{name: "the pod forbids it", pod: "{runAsNonRoot: true}", own: "{runAsUser: 0}", why: "runAsUser is 0, and runAsNonRoot is set"},
		{name: "the container forbids what the pod says", pod: "{runAsUser: 0}", own: "{runAsNonRoot: true}", why: "runAsUser is 0, and runAsNonRoot is set"},
		{name: "the container allows it after all", pod: "{runAsNonRoot: true, runAsUser: 0}", own: "{runAsNonRoot: false}", uid: 0},
		{name: "the container forbids it, and is another one", pod: "{runAsNonRoot: false, runAsUser: 0}", own: "{runAsNonRoot: true, runAsUser: 4}", uid: 4},
		{name: "it may be root", pod: "{runAsNonRoot: false}", image: number(0), uid: 0},
	} {
		t.Run(tt.name, func(t *testing.T) {
			in := securityInput(t, tt.pod, tt.own)
			in.ImageUser = tt.image
			got, err := containerSecurity(in)
			if tt.why != "" {
				require.EqualError(t, err, "cannot configure container main of pod shop/web: spec.containers[0].securityContext."+tt.why)
				require.Equal(t, ReasonContainerConfig, pod.ReasonOf(err, ""))
				return
			}
			require.NoError(t, err)
			require.Equal(t, tt.user, got.GetRunAsUsername())
			require.Equal(t, tt.user == "", got.GetRunAsUser() != nil, "one of them, so a group has its user")
			require.Equal(t, tt.uid, got.GetRunAsUser().GetValue())
			require.Equal(t, tt.gid == nil, got.GetRunAsGroup() == nil)
			if tt.gid != nil {
				require.Equal(t, *tt.gid, got.GetRunAsGroup().GetValue())
			}
		})
	}
}

// TestGroupRows: which groups there are beside the first, for the sandbox and
// for its containers.
func TestGroupRows(t *testing.T) {
	const merge, strict = runtimeapi.SupplementalGroupsPolicy_Merge, runtimeapi.SupplementalGroupsPolicy_Strict
	for _, tt := range []struct {
		name, pod string
		want      []int64
		policy    runtimeapi.SupplementalGroupsPolicy
	}{
		{"no context", "", nil, merge},
		{"none", "{runAsUser: 1}", nil, merge},
		{"one for volumes", "{fsGroup: 5}", []int64{5}, merge},
		{"root's for volumes", "{fsGroup: 0}", []int64{0}, merge},
		{"others", "{supplementalGroups: [7, 6]}", []int64{7, 6}, merge},
		{"others and one for volumes", "{supplementalGroups: [7, 6], fsGroup: 5}", []int64{7, 6, 5}, merge},
		{"one for volumes among the others", "{supplementalGroups: [7, 5], fsGroup: 5}", []int64{7, 5}, merge},
		{"with those of the image", "{supplementalGroups: [7], supplementalGroupsPolicy: Merge}", []int64{7}, merge},
		{"without those of the image", "{supplementalGroups: [7], fsGroup: 5, supplementalGroupsPolicy: Strict}", []int64{7, 5}, strict},
		{"none at all", "{supplementalGroupsPolicy: Strict}", nil, strict},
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

// TestPrivilegeRows: what a container may do beside others.
func TestPrivilegeRows(t *testing.T) {
	for _, tt := range []struct {
		name, own  string
		noNewPrivs bool
		open       bool // /proc is not masked
		add, drop  []string
		why        string
	}{
		{name: "no context"},
		{name: "nothing said", own: "{runAsUser: 1}"},
		{name: "it may gain more", own: "{allowPrivilegeEscalation: true}"},
		{name: "it may not", own: "{allowPrivilegeEscalation: false}", noNewPrivs: true},
		{name: "it has everything already", own: "{allowPrivilegeEscalation: false, privileged: true}"},
		{name: "it may not, and is not privileged", own: "{allowPrivilegeEscalation: false, privileged: false}", noNewPrivs: true},
		{name: "it has SYS_ADMIN already", own: "{allowPrivilegeEscalation: false, capabilities: {add: [CAP_SYS_ADMIN]}}", add: []string{"SYS_ADMIN"}},
		{name: "it has another one", own: "{allowPrivilegeEscalation: false, capabilities: {add: [NET_ADMIN]}}", noNewPrivs: true, add: []string{"NET_ADMIN"}},
		{name: "capabilities without any", own: "{capabilities: {}}"},
		{name: "one more and one less", own: "{capabilities: {add: [NET_ADMIN], drop: [KILL, MKNOD]}}", add: []string{"NET_ADMIN"}, drop: []string{"KILL", "MKNOD"}},
		{name: "all but one", own: "{capabilities: {add: [NET_BIND_SERVICE], drop: [ALL]}}", add: []string{"NET_BIND_SERVICE"}, drop: []string{"ALL"}},
		{name: "all of them", own: "{capabilities: {add: [all]}}", add: []string{"ALL"}},
		{name: "in other letters", own: "{capabilities: {add: [cap_net_raw], drop: [Kill]}}", add: []string{"NET_RAW"}, drop: []string{"KILL"}},
		{name: "one that is not there to add", own: "{capabilities: {add: [KILL, FLY]}}", why: `securityContext.capabilities.add[1] names no capability of Linux: "FLY"`},
		{name: "one that is not there to drop", own: "{capabilities: {drop: [FLY]}}", why: `securityContext.capabilities.drop[0] names no capability of Linux: "FLY"`},
		{name: "/proc as ever", own: "{procMount: Default}"},
		{name: "/proc as it is", own: "{procMount: Unmasked}", open: true},
		{name: "privileged, /proc as ever", own: "{privileged: true}"},
	} {
		t.Run(tt.name, func(t *testing.T) {
			in := securityInput(t, "", tt.own)
			got, err := containerSecurity(in)
			if tt.why != "" {
				require.EqualError(t, err, "cannot configure container main of pod shop/web: spec.containers[0]."+tt.why)
				return
			}
			require.NoError(t, err)
			require.Equal(t, tt.noNewPrivs, got.GetNoNewPrivs())
			require.Equal(t, tt.open, len(got.GetMaskedPaths()) == 0)
			require.Equal(t, tt.open, len(got.GetReadonlyPaths()) == 0)
			require.Equal(t, tt.add, got.GetCapabilities().GetAddCapabilities())
			require.Equal(t, tt.drop, got.GetCapabilities().GetDropCapabilities())
			require.False(t, got.GetReadonlyRootfs())
		})
	}
	for own, want := range map[string]bool{"": false, "{readOnlyRootFilesystem: false}": false, "{readOnlyRootFilesystem: true}": true} {
		got, err := containerSecurity(securityInput(t, "", own))
		require.NoError(t, err)
		require.Equal(t, want, got.GetReadonlyRootfs())
	}
}

// TestProfileRows: which profile and which label a container
// gets: its own as a whole, else that of its pod.
func TestProfileRows(t *testing.T) {
	const unconfined, standard = "Unconfined", "RuntimeDefault"
	for _, tt := range []struct {
		name, pod, own string
		byDefault      bool   // seccompDefault of the node
		annotation     string // of AppArmor
		seccomp        string
		appArmor       string // empty leaves it to the runtime
		label          string // user:role:type:level
	}{
		{name: "nothing", seccomp: unconfined},
		{name: "nothing, by default", byDefault: true, seccomp: standard},
		{name: "of the pod", pod: "{seccompProfile: {type: RuntimeDefault}}", seccomp: standard},
		{name: "of the container", own: "{seccompProfile: {type: RuntimeDefault}}", seccomp: standard},
		{name: "none of the container", pod: "{seccompProfile: {type: RuntimeDefault}}", own: "{seccompProfile: {type: Unconfined}}", seccomp: unconfined},
		{name: "none of the pod, by default", pod: "{seccompProfile: {type: Unconfined}}", byDefault: true, seccomp: unconfined},
		{name: "a file", pod: "{seccompProfile: {type: Localhost, localhostProfile: a/b.json}}", seccomp: "Localhost /var/lib/nodelet/seccomp/a/b.json"},
		{name: "a file of the container", pod: "{seccompProfile: {type: Localhost, localhostProfile: a.json}}", own: "{seccompProfile: {type: Localhost, localhostProfile: b.json}}", seccomp: "Localhost /var/lib/nodelet/seccomp/b.json"},
		{name: "privileged", pod: "{seccompProfile: {type: RuntimeDefault}}", own: "{privileged: true}", byDefault: true, seccomp: unconfined},
		{name: "privileged, with a profile", own: "{privileged: true, seccompProfile: {type: Localhost, localhostProfile: b.json}}", seccomp: unconfined},

		{name: "AppArmor of the pod", pod: "{appArmorProfile: {type: RuntimeDefault}}", seccomp: unconfined, appArmor: standard},
		{name: "AppArmor of the container", pod: "{appArmorProfile: {type: RuntimeDefault}}", own: "{appArmorProfile: {type: Localhost, localhostProfile: tight}}", seccomp: unconfined, appArmor: "Localhost tight"},
		{name: "no AppArmor", pod: "{appArmorProfile: {type: RuntimeDefault}}", own: "{appArmorProfile: {type: Unconfined}}", seccomp: unconfined, appArmor: unconfined},
		{name: "AppArmor by annotation", annotation: "localhost/old", pod: "{appArmorProfile: {type: RuntimeDefault}}", seccomp: unconfined, appArmor: "Localhost old"},
		{name: "the field before the annotation", annotation: "localhost/old", own: "{appArmorProfile: {type: RuntimeDefault}}", seccomp: unconfined, appArmor: standard},
		{name: "no AppArmor by annotation", annotation: "unconfined", seccomp: unconfined, appArmor: unconfined},
		{name: "the usual one by annotation", annotation: "runtime/default", seccomp: unconfined, appArmor: standard},
		{name: "AppArmor, privileged", pod: "{appArmorProfile: {type: RuntimeDefault}}", own: "{privileged: true}", seccomp: unconfined},

		{name: "a label of the pod", pod: "{seLinuxOptions: {user: u, role: r, type: t, level: l}}", seccomp: unconfined, label: "u:r:t:l"},
		{name: "a label of the container", own: "{seLinuxOptions: {level: l}}", seccomp: unconfined, label: ":::l"},
		{name: "both, and nothing is mixed", pod: "{seLinuxOptions: {user: u, role: r, type: t, level: l}}", own: "{seLinuxOptions: {type: x}}", seccomp: unconfined, label: "::x:"},
	} {
		t.Run(tt.name, func(t *testing.T) {
			in := securityInput(t, tt.pod, tt.own)
			in.Node.SeccompDefault = tt.byDefault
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
			require.Equal(t, standard, text(sandboxSecurity(in.Pod, pod.IDRange{}).GetSeccomp()), "whatever the containers have")
		})
	}
}

// TestNamespaceRows: whose network, processes and shared memory a
// container sees. Only an ephemeral container has a target.
func TestNamespaceRows(t *testing.T) {
	const own, shared, node, target = runtimeapi.NamespaceMode_CONTAINER, runtimeapi.NamespaceMode_POD, runtimeapi.NamespaceMode_NODE, runtimeapi.NamespaceMode_TARGET
	for _, tt := range []struct {
		name, spec        string
		target            string
		network, pid, ipc runtimeapi.NamespaceMode
	}{
		{"nothing", "{}", "", shared, own, shared},
		{"the network of the node", "{hostNetwork: true}", "", node, own, shared},
		{"the processes of the node", "{hostPID: true}", "", shared, node, shared},
		{"the memory of the node", "{hostIPC: true}", "", shared, own, node},
		{"all of the node", "{hostNetwork: true, hostPID: true, hostIPC: true}", "", node, node, node},
		{"processes of each other", "{shareProcessNamespace: true}", "", shared, shared, shared},
		{"processes of their own", "{shareProcessNamespace: false}", "", shared, own, shared},
		{"those of a target", "{}", "t", shared, target, shared},
		{"a target among shared ones", "{shareProcessNamespace: true}", "t", shared, shared, shared},
		{"a target on the node", "{hostPID: true}", "t", shared, node, shared},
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

// TestSandboxRows: the sandbox is privileged when any of its containers is, and takes
// user and label from the pod alone.
func TestSandboxRows(t *testing.T) {
	const yes = "securityContext: {privileged: true}"
	for _, tt := range []struct {
		name, spec string
		privileged bool
		user       int64 // -1 for none
		group      int64
		label      string
	}{
		{"nothing", "{}", false, -1, -1, ""},
		{"a container that is not", "{containers: [{name: a, securityContext: {privileged: false, runAsUser: 5}}]}", false, -1, -1, ""},
		{"a container", "{containers: [{name: a}, {name: b, " + yes + "}]}", true, -1, -1, ""},
		{"an init container", "{initContainers: [{name: a, " + yes + "}], containers: [{name: b}]}", true, -1, -1, ""},
		{"an ephemeral one", "{containers: [{name: b}], ephemeralContainers: [{name: a, " + yes + "}]}", true, -1, -1, ""},
		{"user and group", "{securityContext: {runAsUser: 5, runAsGroup: 6}}", false, 5, 6, ""},
		{"a user", "{securityContext: {runAsUser: 5}}", false, 5, -1, ""},
		{"a group alone is refused by runtimes", "{securityContext: {runAsGroup: 6}}", false, -1, -1, ""},
		{"a label", "{securityContext: {seLinuxOptions: {level: l}}, containers: [{name: a, securityContext: {seLinuxOptions: {level: m}}}]}", false, -1, -1, "l"},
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
