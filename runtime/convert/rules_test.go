package convert

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"
	"k8s.io/apimachinery/pkg/util/validation"
	runtimeapi "k8s.io/cri-api/pkg/apis/runtime/v1"
	"pgregory.net/rapid"

	"nodelet.dev/nodelet/internal/pod"
)

func podNamed(name string, change func(*corev1.PodSpec)) *corev1.Pod {
	p := &corev1.Pod{Name: name, Namespace: "shop", UID: "u"}
	p.Spec.Containers = []corev1.Container{{Name: "main", Image: "example/main:1"}}
	if change != nil {
		change(&p.Spec)
	}
	return p
}

func TestHostname(t *testing.T) {
	long := strings.Repeat("a", 62) + "-b"
	for _, test := range []struct {
		name             string
		pod              *corev1.Pod
		hostname, domain string
		utsName          string
		err              string
	}{
		{"pod name", podNamed("web", nil), "web", "", "web", ""},
		{"truncated and trimmed", podNamed(long, nil), strings.Repeat("a", 62), "", strings.Repeat("a", 62), ""},
		{"spec.hostname", podNamed("web", func(s *corev1.PodSpec) { s.Hostname = "box" }), "box", "", "box", ""},
		{"invalid hostname", podNamed("web", func(s *corev1.PodSpec) { s.Hostname = "Box" }), "", "", "", "spec.hostname"},
		{"override", podNamed("web", func(s *corev1.PodSpec) {
			s.Hostname, s.Subdomain, s.HostnameOverride = "box", "sub", new("a.b.c")
		}), "a.b.c", "", "a.b.c", ""},
		{"override invalid", podNamed("web", func(s *corev1.PodSpec) { s.HostnameOverride = new("a..b") }), "", "", "", "spec.hostnameOverride"},
		{"subdomain", podNamed("web", func(s *corev1.PodSpec) { s.Subdomain = "sub" }), "web", "sub.shop.svc.cluster.local", "web", ""},
		{"invalid subdomain", podNamed("web", func(s *corev1.PodSpec) { s.Subdomain = "a.b" }), "", "", "", "spec.subdomain"},
		{"FQDN", podNamed("web", func(s *corev1.PodSpec) {
			s.Subdomain, s.SetHostnameAsFQDN = "sub", new(true)
		}), "web", "sub.shop.svc.cluster.local", "web.sub.shop.svc.cluster.local", ""},
		{"FQDN without subdomain", podNamed("web", func(s *corev1.PodSpec) { s.SetHostnameAsFQDN = new(true) }), "web", "", "web", ""},
		{"FQDN too long", podNamed("web", func(s *corev1.PodSpec) {
			s.Hostname, s.Subdomain, s.SetHostnameAsFQDN = strings.Repeat("h", 40), "sub", new(true)
		}), strings.Repeat("h", 40), "sub.shop.svc.cluster.local", "", "spec.setHostnameAsFQDN"},
		{"host network", podNamed("web", func(s *corev1.PodSpec) { s.HostNetwork = true }), "web", "", "", ""},
	} {
		t.Run(test.name, func(t *testing.T) {
			hostname, domain, err := Hostname(test.pod, "cluster.local")
			require.Equal(t, test.hostname, hostname)
			require.Equal(t, test.domain, domain)
			utsName, utsErr := sandboxHostname(test.pod, "cluster.local")
			if test.err != "" {
				require.ErrorContains(t, utsErr, test.err)
				require.Equal(t, pod.ClassInvalid, pod.ClassOf(utsErr))
				return
			}
			require.NoError(t, err)
			require.NoError(t, utsErr)
			require.Equal(t, test.utsName, utsName)
		})
	}
}

// TestHostnameIsValid checks that every valid pod name yields a valid hostname.
func TestHostnameIsValid(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		name := rapid.StringMatching(`[a-z0-9]([a-z0-9-]{0,90}[a-z0-9])?`).Draw(t, "name")
		hostname, _, err := Hostname(podNamed(name, nil), "")
		require.NoError(t, err)
		require.Empty(t, validation.IsDNS1123Label(hostname))
	})
}

func TestDNS(t *testing.T) {
	noClusterDNS := testNode()
	noClusterDNS.ClusterDNS = nil
	noResolvConf := testNode()
	noResolvConf.ResolvConf = NoResolvConf
	host := &runtimeapi.DNSConfig{Servers: []string{"192.0.2.53"}, Searches: []string{"corp.example", "example"}, Options: []string{"timeout:2", "rotate"}}
	cluster := &runtimeapi.DNSConfig{
		Servers: []string{"10.96.0.10"}, Options: []string{"ndots:5"},
		Searches: []string{"shop.svc.cluster.local", "svc.cluster.local", "cluster.local", "corp.example", "example"},
	}
	policy := func(p corev1.DNSPolicy, hostNetwork bool) *corev1.Pod {
		return podNamed("web", func(s *corev1.PodSpec) { s.DNSPolicy, s.HostNetwork = p, hostNetwork })
	}
	for _, test := range []struct {
		name   string
		pod    *corev1.Pod
		node   Node
		want   *runtimeapi.DNSConfig
		reason string
	}{
		{"cluster first", policy(corev1.DNSClusterFirst, false), testNode(), cluster, ""},
		{"unset policy", policy("", false), testNode(), cluster, ""},
		{"cluster first without cluster DNS", policy(corev1.DNSClusterFirst, false), noClusterDNS, host, ReasonMissingClusterDNS},
		{"cluster first on the host network", policy(corev1.DNSClusterFirst, true), testNode(), host, ""},
		{"no cluster DNS warning on the host network", policy(corev1.DNSClusterFirst, true), noClusterDNS, host, ""},
		{"ClusterFirstWithHostNet", policy(corev1.DNSClusterFirstWithHostNet, true), testNode(), cluster, ""},
		{"Default policy", policy(corev1.DNSDefault, false), testNode(), host, ""},
		{"no resolv.conf", policy(corev1.DNSDefault, false), noResolvConf, &runtimeapi.DNSConfig{Servers: []string{"127.0.0.1"}, Searches: []string{"."}}, ""},
		{"cluster first drops the root domain", policy(corev1.DNSClusterFirst, false), noResolvConf, &runtimeapi.DNSConfig{
			Servers: cluster.Servers, Searches: cluster.Searches[:3], Options: cluster.Options,
		}, ""},
		{"None policy", policy(corev1.DNSNone, false), testNode(), &runtimeapi.DNSConfig{}, ""},
	} {
		t.Run(test.name, func(t *testing.T) {
			got, warnings, err := DNS(test.pod, test.node)
			require.NoError(t, err)
			require.Equal(t, test.want.String(), got.String())
			var reasons []string
			for _, w := range warnings {
				reasons = append(reasons, w.Reason)
			}
			require.Equal(t, test.reason, strings.Join(reasons, " "))
		})
	}
	_, _, err := DNS(policy("Sometimes", false), testNode())
	require.ErrorContains(t, err, "spec.dnsPolicy")
}

// For any input, the result is within the limits, keeps its order, and has a warning if entries were dropped.
func TestDNSLimits(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		searches := rapid.SliceOfNDistinct(rapid.StringMatching(`[a-z]{1,260}`), 0, 60, rapid.ID[string]).Draw(t, "searches")
		servers := rapid.SliceOfNDistinct(rapid.StringMatching(`10\.0\.0\.[1-9]`), 0, 6, rapid.ID[string]).Draw(t, "servers")
		p := podNamed("web", func(s *corev1.PodSpec) {
			s.DNSPolicy, s.DNSConfig = corev1.DNSNone, &corev1.PodDNSConfig{Nameservers: servers, Searches: searches}
		})
		got, warnings, err := DNS(p, testNode())
		require.NoError(t, err)
		require.LessOrEqual(t, len(got.Servers), 3)
		require.LessOrEqual(t, len(got.Searches), 32)
		require.LessOrEqual(t, len(strings.Join(got.Searches, " ")), 2048)
		truncated := len(got.Servers) < len(servers) || len(got.Searches) < len(searches)
		require.Equal(t, truncated, len(warnings) == 1)
		rest := searches
		for _, s := range got.Searches {
			at := slices.Index(rest, s)
			require.GreaterOrEqual(t, at, 0)
			rest = rest[at+1:]
		}
	})
}

// Each variable appears once, at its last declaration, and no value depends on later variables.
func TestEnvOrder(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		var env []corev1.EnvVar
		for i := range rapid.IntRange(0, 12).Draw(t, "variables") {
			name := rapid.SampledFrom([]string{"A", "B", "C", "D"}).Draw(t, "name")
			from := rapid.SampledFrom([]string{"A", "B", "C", "D"}).Draw(t, "from")
			env = append(env, corev1.EnvVar{Name: name, Value: fmt.Sprintf("%d<$(%s)>", i, from)})
		}
		p := podNamed("web", func(s *corev1.PodSpec) { s.Containers[0].Env = env })
		resolve := func(n int) []*runtimeapi.KeyValue {
			c := p.Spec.Containers[0]
			c.Env = env[:n]
			got, err := Env(ContainerInput{Pod: p, Container: &c, Node: testNode()})
			require.NoError(t, err)
			return got
		}
		all := resolve(len(env))
		at := -1
		for _, kv := range all {
			last := -1
			for i := range env {
				if env[i].Name == kv.GetKey() {
					last = i
				}
			}
			require.Greater(t, last, at, "declaration order")
			at = last
			prefix := resolve(last + 1)
			require.Equal(t, string(prefix[len(prefix)-1].GetValue()), string(kv.GetValue()))
		}
		names := map[string]bool{}
		for i := range env {
			names[env[i].Name] = true
		}
		require.Len(t, all, len(names))
	})
}

func TestRunAsNonRoot(t *testing.T) {
	for _, test := range []struct {
		name  string
		user  *int64
		image ImageUser
		err   string
		uid   int64
		as    string
	}{
		{"runAsUser overrides the image", new(int64(7)), ImageUser{}, "", 7, ""},
		{"runAsUser 0", new(int64(0)), ImageUser{UID: new(int64(9))}, "runAsUser", 0, ""},
		{"image UID", nil, ImageUser{UID: new(int64(9))}, "", 9, ""},
		{"image root", nil, ImageUser{UID: new(int64(0))}, "runs as root", 0, ""},
		{"image UID too large", nil, ImageUser{UID: new(int64(1 << 32))}, "has UID 4294967296, which is not between 0 and 2147483647; set runAsUser", 0, ""},
		{"image UID negative", nil, ImageUser{UID: new(int64(-1))}, "has UID -1", 0, ""},
		{"image user name", nil, ImageUser{Name: "web"}, "could be root", 0, ""},
		{"image without user", nil, ImageUser{}, "runs as root", 0, ""},
	} {
		t.Run(test.name, func(t *testing.T) {
			p := podNamed("web", func(s *corev1.PodSpec) {
				s.SecurityContext = &corev1.PodSecurityContext{RunAsNonRoot: new(true), RunAsUser: test.user}
			})
			in := ContainerInput{Pod: p, Container: &p.Spec.Containers[0], ImageUser: test.image}
			got, err := containerSecurity(in)
			if test.err != "" {
				require.ErrorContains(t, err, test.err)
				require.Equal(t, ReasonContainerConfig, pod.ReasonOf(err, ""))
				return
			}
			require.NoError(t, err)
			require.Equal(t, test.uid, got.GetRunAsUser().GetValue())
		})
	}
	p := podNamed("web", nil)
	got, err := containerSecurity(ContainerInput{Pod: p, Container: &p.Spec.Containers[0], ImageUser: ImageUser{Name: "web"}})
	require.NoError(t, err)
	require.Equal(t, "web", got.GetRunAsUsername())
	require.Nil(t, got.GetRunAsUser())
}

func TestShares(t *testing.T) {
	for milli, want := range map[int64]int64{-1: 2, 0: 2, 1: 2, 2: 2, 3: 3, 1000: 1024, 256000: 262144, 1 << 62: 262144} {
		require.Equal(t, want, Shares(milli), "%d", milli)
	}
	for milli, want := range map[int64]int64{0: 0, 1: 1000, 10: 1000, 11: 1100, 1000: 100000, 1500: 150000} {
		require.Equal(t, want, CPUPolicy{}.Quota(milli), "%d", milli)
		require.Equal(t, max(want/10, min(want, 1000)), CPUPolicy{PeriodMicros: 10_000}.Quota(milli), "%d", milli)
		require.Zero(t, CPUPolicy{Unlimited: true}.Quota(milli))
	}
	require.Positive(t, CPUPolicy{}.Quota(1<<62))
	require.Positive(t, CPUPolicy{PeriodMicros: 1_000_000}.Quota(1<<62))
}

// A container gets its own hugepage limits or the pod-level ones, never those of another container.
func TestHugepageLimits(t *testing.T) {
	list := func(name corev1.ResourceName, q string) corev1.ResourceList {
		return corev1.ResourceList{name: resource.MustParse(q)}
	}
	p := podNamed("web", nil)
	p.Spec.Containers = []corev1.Container{{Name: "a", Resources: corev1.ResourceRequirements{Limits: list("hugepages-2Mi", "4Mi")}}, {Name: "b"}}
	limits := func(i int) map[string]uint64 {
		out := map[string]uint64{}
		for _, l := range ContainerResources(p, &p.Spec.Containers[i], pod.KindNormal, Node{HugepageSizes: []string{"2MB", "1GB"}}).GetHugepageLimits() {
			out[l.GetPageSize()] = l.GetLimit()
		}
		return out
	}
	require.Equal(t, map[string]uint64{"2MB": 4 << 20, "1GB": 0}, limits(0))
	require.Equal(t, map[string]uint64{"2MB": 0, "1GB": 0}, limits(1))
	p.Spec.Resources = &corev1.ResourceRequirements{Limits: list("hugepages-2Mi", "8Mi")}
	require.Equal(t, map[string]uint64{"2MB": 4 << 20, "1GB": 0}, limits(0))
	require.Equal(t, map[string]uint64{"2MB": 8 << 20, "1GB": 0}, limits(1))
}

// The score ranges of the QoS classes do not overlap, and a sidecar is never killed before the regular containers.
func TestOOMScores(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		request := func(label string) corev1.ResourceRequirements {
			mib := rapid.Int64Range(0, 1<<14).Draw(t, label)
			return corev1.ResourceRequirements{Requests: corev1.ResourceList{corev1.ResourceMemory: *resource.NewQuantity(mib<<20, resource.BinarySI)}}
		}
		always := corev1.ContainerRestartPolicyAlways
		p := podNamed("web", func(s *corev1.PodSpec) {
			s.Containers[0].Resources = request("main")
			s.Containers = append(s.Containers, corev1.Container{Name: "other", Resources: request("other")})
			s.InitContainers = []corev1.Container{{Name: "proxy", RestartPolicy: &always, Resources: request("proxy")}}
		})
		p.Spec.Containers[0].Resources.Limits = corev1.ResourceList{corev1.ResourceCPU: resource.MustParse("1")} // forces the Burstable class
		node := testNode()
		score := func(name string) int64 {
			c, kind := pod.Find(&p.Spec, name)
			return OOMScoreAdj(p, c, kind, node)
		}
		for _, name := range []string{"main", "other", "proxy"} {
			require.GreaterOrEqual(t, score(name), int64(3))
			require.LessOrEqual(t, score(name), int64(999))
		}
		require.LessOrEqual(t, score("proxy"), min(score("main"), score("other")))
		node.MinOOMScoreAdj = 500
		require.GreaterOrEqual(t, score("main"), int64(500), "clamped to MinOOMScoreAdj")
	})
}

func TestParseResolvConf(t *testing.T) {
	got := ParseResolvConf("; comment\nnameserver 1.1.1.1 # trailing\nnameserver 1.1.1.1\nnameserver\nsearch a\ndomain b.\nsearch . c.\noptions x\noptions y:1 x\nnonsense z")
	require.Equal(t, (&runtimeapi.DNSConfig{Servers: []string{"1.1.1.1"}, Searches: []string{".", "c"}, Options: []string{"x", "y:1"}}).String(), got.String())
}

func TestBidirectionalNeedsPrivileged(t *testing.T) {
	p := podNamed("web", nil)
	in := ContainerInput{Pod: p, Container: &p.Spec.Containers[0], Mounts: []pod.Mount{
		{ContainerPath: "/a", HostPath: "/a", Propagation: corev1.MountPropagationHostToContainer, ReadOnly: true},
		{ContainerPath: "/b", HostPath: "/b", Propagation: corev1.MountPropagationBidirectional},
	}}
	_, err := ContainerConfig(in)
	require.ErrorContains(t, err, "spec.containers[0].volumeMounts")
	in.Container.SecurityContext = &corev1.SecurityContext{Privileged: new(true)}
	got, err := ContainerConfig(in)
	require.NoError(t, err)
	require.Equal(t, runtimeapi.MountPropagation_PROPAGATION_HOST_TO_CONTAINER, got.GetMounts()[0].GetPropagation())
	require.Equal(t, runtimeapi.MountPropagation_PROPAGATION_BIDIRECTIONAL, got.GetMounts()[1].GetPropagation())
}

// TestDNSLimitsAndPrecedence covers the exact limits and the precedence of pod and node settings.
func TestDNSLimitsAndPrecedence(t *testing.T) {
	noClusterDNS := testNode()
	noClusterDNS.ClusterDNS = nil
	searchDomains := func(n, length int) []string {
		var out []string
		for i := range n {
			out = append(out, fmt.Sprintf("%0*d", length, i))
		}
		return out
	}
	resolve := func(policy corev1.DNSPolicy, config *corev1.PodDNSConfig) (*runtimeapi.DNSConfig, int) {
		got, warnings, err := DNS(podNamed("web", func(s *corev1.PodSpec) { s.DNSPolicy, s.DNSConfig = policy, config }), noClusterDNS)
		require.NoError(t, err)
		return got, len(warnings)
	}
	for name, c := range map[string]struct {
		requested, want, warnings int
		searches                  []string
	}{
		"maximum count":        {32, 32, 0, searchDomains(32, 3)},
		"one too many":         {33, 32, 1, searchDomains(33, 3)},
		"maximum total length": {9, 9, 0, append(searchDomains(8, 253), strings.Repeat("x", 16))}, // 8*253+16 and 8 spaces are 2048
		"one byte too long":    {9, 8, 1, append(searchDomains(8, 253), strings.Repeat("x", 17))},
		"domain too long":      {2, 1, 1, append(searchDomains(1, 253), strings.Repeat("x", 254))},
	} {
		got, warnings := resolve(corev1.DNSNone, &corev1.PodDNSConfig{Searches: c.searches})
		require.Len(t, c.searches, c.requested, name)
		require.Equal(t, []int{c.want, c.warnings}, []int{len(got.Searches), warnings}, name)
	}
	got, warnings := resolve(corev1.DNSNone, &corev1.PodDNSConfig{Nameservers: []string{"10.0.0.1", "10.0.0.2", "10.0.0.3"}})
	require.Equal(t, []int{3, 0}, []int{len(got.Servers), warnings})
	got, warnings = resolve(corev1.DNSNone, &corev1.PodDNSConfig{Nameservers: []string{"10.0.0.1", "10.0.0.2", "10.0.0.3", "10.0.0.4"}})
	require.Equal(t, []string{"10.0.0.1", "10.0.0.2", "10.0.0.3"}, got.Servers, "the first entries are kept")
	require.Equal(t, 1, warnings)

	// The pod's entries follow the node's, duplicates are dropped, and the pod's options override the node's.
	got, _ = resolve(corev1.DNSDefault, &corev1.PodDNSConfig{
		Nameservers: []string{"192.0.2.53", "192.0.2.54"}, Searches: []string{"example", "own.example"},
		Options: []corev1.PodDNSConfigOption{{Name: "timeout", Value: new("5")}, {Name: "debug"}, {Name: "ndots", Value: new("3")}},
	})
	require.Equal(t, []string{"192.0.2.53", "192.0.2.54"}, got.Servers)
	require.Equal(t, []string{"corp.example", "example", "own.example"}, got.Searches)
	require.ElementsMatch(t, []string{"timeout:5", "rotate", "debug", "ndots:3"}, got.Options)
}

func TestSharedFilesAreNotRelabelled(t *testing.T) {
	for _, tt := range []struct {
		source     corev1.VolumeSource
		keep, want bool
	}{
		{want: true},
		{keep: true},
		{source: corev1.VolumeSource{HostPath: &corev1.HostPathVolumeSource{}}},
		{source: corev1.VolumeSource{NFS: &corev1.NFSVolumeSource{}}},
		{source: corev1.VolumeSource{Image: &corev1.ImageVolumeSource{}}},
	} {
		in := ContainerInput{
			Node:      Node{SELinux: true},
			Pod:       &corev1.Pod{Spec: corev1.PodSpec{Volumes: []corev1.Volume{{Name: "v", VolumeSource: tt.source}}}},
			Container: &corev1.Container{VolumeMounts: []corev1.VolumeMount{{Name: "v", MountPath: "relative"}}},
		}
		require.Equal(t, tt.want, needsRelabel(in, Mount{ContainerPath: "/relative", SkipSELinuxRelabel: tt.keep}), "%+v", tt)
	}
}

func TestMirrorNameDoesNotChangeWorkloadHostname(t *testing.T) {
	for workload, want := range map[string]string{"": "db-0-edge", "StatefulSet/db": "db-0"} {
		p := &corev1.Pod{}
		p.Name, p.Annotations = "db-0", map[string]string{pod.WorkloadAnnotation: workload}
		config, err := SandboxConfig(SandboxInput{Pod: p, MirrorName: "db-0-edge"})
		require.NoError(t, err)
		require.Equal(t, []string{"db-0-edge", want}, []string{config.GetMetadata().GetName(), config.GetHostname()})

		c := &corev1.Container{Env: []corev1.EnvVar{{ValueFrom: &corev1.EnvVarSource{FieldRef: &corev1.ObjectFieldSelector{FieldPath: "metadata.name"}}}}}
		name, _, err := envValue(ContainerInput{Pod: p, Container: c, Sandbox: pod.Sandbox{MirrorName: "db-0-edge"}}, 0, nil)
		require.NoError(t, err)
		require.Equal(t, want, name)
	}
}
