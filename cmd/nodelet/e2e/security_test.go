package e2e

import (
	"archive/tar"
	"bytes"
	"encoding/json"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	v1 "github.com/google/go-containerregistry/pkg/v1"
	"github.com/google/go-containerregistry/pkg/v1/mutate"
	"github.com/google/go-containerregistry/pkg/v1/tarball"
	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"
	corev1 "k8s.io/api/core/v1"
	"sigs.k8s.io/yaml"

	"nodelet.dev/nodelet/internal/test/needs"
	"nodelet.dev/nodelet/internal/test/testenv"
)

// securityReportScript writes a container's effective security settings atomically to /out/$0.
const securityReportScript = `
{
  cat /proc/self/status /proc/mounts
  echo attr $(cat /proc/self/attr/current 2>/dev/null)
  echo map $(cat /proc/self/uid_map)
  for s in net/ipv4/ip_local_port_range kernel/shm_rmid_forced net/core/somaxconn; do echo "sysctl $s" $(cat /proc/sys/$s); done
  mkdir /made 2>/dev/null && echo made it
  echo 1 2>/dev/null > /proc/sys/net/ipv4/ip_forward && echo wrote a sysctl
} > /out/$0.new 2>/dev/null
mv /out/$0.new /out/$0
exec sleep 3600
`

// noMkdir is a seccomp profile that denies mkdir.
const noMkdir = `{"defaultAction": "SCMP_ACT_ALLOW", "syscalls": [{"names": ["mkdir", "mkdirat"], "action": "SCMP_ACT_ERRNO", "errnoRet": 1}]}`

// securityPod returns a pod with one container per security context, each running securityReportScript. podFields holds
// the other spec fields.
func (n *node) securityPod(name, podFields string, contexts map[string]string) string {
	n.t.Helper()
	p := corev1.Pod{}
	require.NoError(n.t, yaml.UnmarshalStrict([]byte("{spec: "+podFields+"}"), &p))
	p.APIVersion, p.Kind, p.Name = "v1", "Pod", name
	p.Spec.TerminationGracePeriodSeconds = new(int64(1))
	p.Spec.Volumes = []corev1.Volume{{Name: "out", HostPath: &corev1.HostPathVolumeSource{Path: n.outDir}}}
	for container, context := range contexts {
		c := corev1.Container{
			Name: container, Image: "nodelet.local/busybox:groups", Command: []string{"sh", "-c", securityReportScript, container},
			VolumeMounts: []corev1.VolumeMount{{Name: "out", MountPath: "/out"}},
			WorkingDir:   "/out", Env: []corev1.EnvVar{{Name: "CONTAINER", Value: container}}, TTY: container == "plain",
		}
		require.NoError(n.t, yaml.UnmarshalStrict([]byte(context), &c.SecurityContext))
		p.Spec.Containers = append(p.Spec.Containers, c)
	}
	text, err := yaml.Marshal(p)
	require.NoError(n.t, err)
	return string(text)
}

// securityReport is the parsed output of securityReportScript: lines by their first word, and mounts by mount point.
type securityReport struct {
	t      *testing.T
	lines  map[string]string
	mounts map[string]string
}

func (n *node) readSecurityReport(t *testing.T, container string) securityReport {
	t.Helper()
	n.eventually("container "+container+" writes its report", func() bool { _, err := os.Stat(filepath.Join(n.outDir, container)); return err == nil })
	text, err := os.ReadFile(filepath.Join(n.outDir, container))
	require.NoError(t, err)
	c := securityReport{t: t, lines: map[string]string{}, mounts: map[string]string{}}
	for line := range strings.Lines(string(text)) {
		fields := strings.Fields(line)
		switch {
		case len(fields) == 6 && strings.HasPrefix(fields[1], "/"):
			c.mounts[fields[1]] = fields[2] + " " + fields[3]
		case len(fields) > 1 && fields[0] == "sysctl":
			c.lines[fields[1]] = strings.Join(fields[2:], " ")
		case len(fields) > 0:
			c.lines[strings.TrimSuffix(fields[0], ":")] = strings.Join(fields[1:], " ")
		}
	}
	return c
}

// requireLines checks the given lines. A leading ! requires a different value.
func (c securityReport) requireLines(want map[string]string) {
	c.t.Helper()
	for key, value := range want {
		if other, not := strings.CutPrefix(value, "!"); not {
			require.NotEqual(c.t, other, c.lines[key], key)
		} else {
			require.Equal(c.t, value, c.lines[key], key)
		}
	}
}

// withGroups returns an image in which the user "nobody" has a supplementary group.
func withGroups(t *testing.T) v1.Image {
	t.Helper()
	image, err := testenv.Busybox(t.Context(), "groups")
	require.NoError(t, err)
	const text = "root:x:0:\nnogroup:x:65534:\nextra:x:7777:nobody\n"
	var b bytes.Buffer
	w := tar.NewWriter(&b)
	require.NoError(t, w.WriteHeader(&tar.Header{Name: "etc/group", Mode: 0o644, Size: int64(len(text))}))
	_, err = w.Write([]byte(text))
	require.NoError(t, err)
	require.NoError(t, w.Close())
	layer, err := tarball.LayerFromOpener(func() (io.ReadCloser, error) { return io.NopCloser(bytes.NewReader(b.Bytes())), nil })
	require.NoError(t, err)
	image, err = mutate.AppendLayers(image, layer)
	require.NoError(t, err)
	return image
}

// Capabilities as /proc/self/status shows them.
const (
	defaultCapabilities = "00000000a80425fb" // the default set of containerd
	chownAndBind        = "0000000000000401"
)

// TestRealSecurity checks security contexts from inside the containers. A setting that cannot be enforced must keep the
// container from starting.
func TestRealSecurity(t *testing.T) {
	needs.Isolation(t)
	forEachRuntime(t, func(t *testing.T, c *testenv.Containerd, bin string) {
		t.Helper()
		require.NoError(t, c.Import(t.Context(), map[string]v1.Image{"nodelet.local/busybox:groups": withGroups(t)}))
		n := newNode(t, bin, c.Endpoint())
		require.NoError(t, os.Chmod(n.outDir, 0o777)) // containers of other users write to it
		config := n.config()
		text, err := os.ReadFile(config)
		require.NoError(t, err)
		require.NoError(t, os.WriteFile(config, append(text, "allowedUnsafeSysctls: [net.core.*]\n"...), 0o600))
		profiles := filepath.Join(n.dir, "root", "seccomp")
		require.NoError(t, os.MkdirAll(profiles, 0o700))
		n.start()
		n.apply("secured", n.securityPod("secured", `{securityContext: {runAsUser: 65534, supplementalGroups: [4000], seLinuxOptions: {level: s0}, sysctls: [
			{name: net/ipv4/ip_local_port_range, value: "1024 2048"}, {name: kernel.shm_rmid_forced, value: "1"}, {name: net.core.somaxconn, value: "77"}]}}`,
			map[string]string{
				"plain":      `{runAsUser: 0}`,
				"user":       `{runAsUser: 1000, runAsGroup: 2000, runAsNonRoot: true}`,
				"merged":     `{}`,
				"caps":       `{runAsUser: 0, capabilities: {drop: [ALL], add: [cap_net_bind_service, CHOWN]}}`,
				"allcaps":    `{runAsUser: 0, capabilities: {add: [ALL]}}`,
				"nonewprivs": `{runAsUser: 0, allowPrivilegeEscalation: false}`,
				"default":    `{runAsUser: 0, seccompProfile: {type: RuntimeDefault}}`,
				"local":      `{runAsUser: 0, seccompProfile: {type: Localhost, localhostProfile: no-mkdir.json}}`,
				"readonly":   `{runAsUser: 0, readOnlyRootFilesystem: true}`,
				"privileged": `{runAsUser: 0, privileged: true}`,
			}))
		n.apply("refused", n.securityPod("refused", `{}`, map[string]string{
			"nonroot": `{runAsNonRoot: true}`, "misspelt": `{capabilities: {drop: [NET_RAWW]}}`,
		}))
		n.apply("strict", n.securityPod("strict", `{securityContext: {runAsUser: 65534, supplementalGroups: [4000], supplementalGroupsPolicy: Strict}}`, map[string]string{"strict": `{}`}))
		n.apply("userns", n.securityPod("userns", `{hostUsers: false}`, map[string]string{"userns": `{runAsUser: 0, procMount: Unmasked}`}))
		n.apply("apparmor", n.securityPod("apparmor", `{securityContext: {appArmorProfile: {type: RuntimeDefault}}}`, map[string]string{"apparmor": `{}`}))
		n.apply("sysctl", n.securityPod("sysctl", `{securityContext: {sysctls: [{name: vm.swappiness, value: "1"}]}}`, map[string]string{"sysctl": `{}`}))

		t.Run("seccomp profile created later", func(t *testing.T) {
			n.await("secured", "names the profile", func(p *corev1.Pod) bool {
				w := waiting(p, "local")
				return w.Reason == "CreateContainerConfigError" && strings.Contains(w.Message, filepath.Join(profiles, "no-mkdir.json")+" does not exist")
			})
			require.NoError(t, os.WriteFile(filepath.Join(profiles, "no-mkdir.json"), []byte(noMkdir), 0o600))
			n.awaitReady("secured")
		})
		t.Run("enforced settings", func(t *testing.T) { n.testEnforced(t) })
		t.Run("rejected settings", func(t *testing.T) { n.testRefused(t, c) })
		t.Run("exec with input", func(t *testing.T) { n.testExecWithInput(t) })
		n.removeAllPods()
	})
}

// execReportScript prints what a command inherits from its container. attr/current is the AppArmor or SELinux label.
const execReportScript = `grep -E '^(Umask|Uid|Gid|Groups|Cap|NoNewPrivs|Seccomp)' /proc/self/status; pwd; env | sort; ulimit -a
cd /proc/self; cat uid_map gid_map cgroup oom_score_adj; for ns in ns/*; do readlink $ns; done; cat attr/current 2>&1 || true`

// testExecWithInput compares a command that the agent runs itself with one that CRI runs, in every running container.
func (n *node) testExecWithInput(t *testing.T) {
	t.Helper()
	compared := 0
	for name, p := range n.pods() {
		for _, c := range p.Status.ContainerStatuses {
			if c.State.Running != nil {
				args := []string{name, "-c", c.Name, "--", "sh", "-c", execReportScript}
				want := string(n.stdout(append([]string{"exec"}, args...)...))
				require.Contains(t, want, "CapBnd")
				require.Equal(t, want, string(n.stdout(append([]string{"exec", "-i"}, args...)...)), c.Name)
				compared++
			}
		}
	}
	require.GreaterOrEqual(t, compared, 10)
}

func (n *node) testEnforced(t *testing.T) {
	t.Helper()
	plain := n.readSecurityReport(t, "plain")
	plain.requireLines(map[string]string{
		"Uid": "0 0 0 0", "Gid": "0 0 0 0", "CapEff": defaultCapabilities, "CapBnd": defaultCapabilities, "NoNewPrivs": "0", "Seccomp": "0",
		"net/ipv4/ip_local_port_range": "1024 2048", "kernel/shm_rmid_forced": "1", "net/core/somaxconn": "77",
		"made": "it", "wrote": "", "map": "0 0 4294967295",
	})
	require.Contains(t, plain.mounts["/proc/sys"], " ro,")
	require.Contains(t, plain.mounts, "/proc/interrupts", "it is masked")
	n.readSecurityReport(t, "user").requireLines(map[string]string{
		"Uid": "1000 1000 1000 1000", "Gid": "2000 2000 2000 2000", "Groups": "2000 4000", "CapEff": "0000000000000000", "CapBnd": defaultCapabilities,
	})
	n.readSecurityReport(t, "merged").requireLines(map[string]string{"Uid": "65534 65534 65534 65534", "Groups": "4000 7777 65534"})
	n.readSecurityReport(t, "caps").requireLines(map[string]string{"CapEff": chownAndBind, "CapBnd": chownAndBind, "CapPrm": chownAndBind})
	allCaps := n.readSecurityReport(t, "allcaps")
	allCaps.requireLines(map[string]string{"CapBnd": "!" + defaultCapabilities, "Seccomp": "0", "wrote": ""})
	n.readSecurityReport(t, "nonewprivs").requireLines(map[string]string{"NoNewPrivs": "1", "CapEff": defaultCapabilities})
	n.readSecurityReport(t, "default").requireLines(map[string]string{"Seccomp": "2", "made": "it"})
	n.readSecurityReport(t, "local").requireLines(map[string]string{"Seccomp": "2", "made": ""})
	readonly := n.readSecurityReport(t, "readonly")
	readonly.requireLines(map[string]string{"made": ""})
	require.Contains(t, readonly.mounts["/"], " ro,")
	privileged := n.readSecurityReport(t, "privileged")
	privileged.requireLines(map[string]string{"CapEff": allCaps.lines["CapBnd"], "Seccomp": "0", "wrote": "a sysctl"})
	require.NotContains(t, privileged.mounts, "/proc/interrupts", "nothing is masked")
	if _, err := os.Stat("/sys/fs/selinux/enforce"); err != nil {
		require.Contains(t, n.podEvents("secured", "SELinuxNotEnabled"), "seLinuxOptions have no effect")
	}
}

func (n *node) testRefused(t *testing.T, c *testenv.Containerd) {
	t.Helper()
	n.await("refused", "reports the causes", func(p *corev1.Pod) bool {
		return strings.Contains(waiting(p, "nonroot").Message, `securityContext.runAsNonRoot is set, and image "nodelet.local/busybox:groups" specifies no user, so it runs as root`) &&
			strings.Contains(waiting(p, "misspelt").Message, `securityContext.capabilities.drop[0] is not a Linux capability: "NET_RAWW"`)
	})
	requirePending := func(name, reason, message string) {
		t.Helper()
		p := n.await(name, "waits for "+reason, func(p *corev1.Pod) bool { return p.Status.Reason == reason })
		require.Equal(t, corev1.PodPending, p.Status.Phase)
		require.Contains(t, p.Status.Message, message)
		require.NoFileExists(t, filepath.Join(n.outDir, name))
	}
	requirePending("sysctl", "SysctlForbidden", "vm.swappiness is not namespaced, so it would affect the host")
	version := ctr(t, c, "version")
	isContainerd16 := strings.Contains(version, "1.6.")
	if isContainerd16 {
		requirePending("strict", "SupplementalGroupsPolicyNotSupported", "spec.securityContext.supplementalGroupsPolicy is Strict, but containerd 1.6")
	} else {
		n.awaitReady("strict")
		n.readSecurityReport(t, "strict").requireLines(map[string]string{"Groups": "4000 65534"})
	}
	if enabled, err := os.ReadFile("/sys/module/apparmor/parameters/enabled"); err == nil && string(enabled[:1]) == "Y" {
		n.awaitReady("apparmor")
		n.readSecurityReport(t, "apparmor").requireLines(map[string]string{"attr": "cri-containerd.apparmor.d (enforce)"})
	} else {
		requirePending("apparmor", "AppArmor", "requires an AppArmor profile, but AppArmor is not enabled on this node")
	}
	if isContainerd16 || !idmapMounts(t) {
		requirePending("userns", "UserNamespacesNotSupported", "spec.hostUsers is false, but containerd ")
	} else {
		n.awaitReady("userns")
		mapped := n.readSecurityReport(t, "userns")
		mapped.requireLines(map[string]string{"Uid": "0 0 0 0", "map": "!0 0 4294967295"})
		require.Regexp(t, `^0 [0-9]+ 65536$`, mapped.lines["map"])
		var file unix.Stat_t
		require.NoError(t, unix.Stat(filepath.Join(n.outDir, "userns"), &file))
		require.Zero(t, file.Uid, "the idmapped volume maps the pod's root to the host's root")
		require.NotContains(t, mapped.mounts, "/proc/interrupts")
	}
}

// waiting returns a container's waiting state, or the zero value.
func waiting(p *corev1.Pod, container string) corev1.ContainerStateWaiting {
	for _, s := range p.Status.ContainerStatuses {
		if s.Name == container && s.State.Waiting != nil {
			return *s.State.Waiting
		}
	}
	return corev1.ContainerStateWaiting{}
}

// idmapMounts reports whether the OCI runtime supports idmapped mounts, which user namespaces require.
func idmapMounts(t *testing.T) bool {
	t.Helper()
	out, err := exec.CommandContext(t.Context(), testenv.OCIRuntime(), "features").Output()
	require.NoError(t, err)
	var features struct {
		Linux struct {
			MountExtensions struct {
				IDMap struct {
					Enabled bool `json:"enabled"`
				} `json:"idmap"`
			} `json:"mountExtensions"`
		} `json:"linux"`
	}
	require.NoError(t, json.Unmarshal(out, &features))
	return features.Linux.MountExtensions.IDMap.Enabled
}
