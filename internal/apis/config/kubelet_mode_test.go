package config_test

import (
	"crypto/tls"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"nodelet.dev/nodelet/internal/apis/config"
)

// asKubelet loads the configuration from kubelet flags, ignoring the host's drop-ins.
func asKubelet(flags map[string]string) (config.Loaded, error) {
	s := config.FindKubelet(flags)
	s.Dir = ""
	return config.Load(s)
}

func TestKubeadmConfigurationIsFullySupported(t *testing.T) {
	l, err := asKubelet(map[string]string{
		"config": "testdata/kubeadm.yaml", "kubeconfig": "/etc/kubernetes/kubelet.conf", "hostname-override": "edge",
		"bootstrap-kubeconfig": "/etc/kubernetes/bootstrap-kubelet.conf", "container-runtime-endpoint": "unix:///run/c.sock",
	})
	require.NoError(t, err)
	require.Empty(t, l.Ignored)
	c := l.Config
	require.Equal(t, []string{
		"/var/lib/kubelet", "/var/lib/kubelet/pki", "/var/lib/nodelet/claims", "/etc/kubernetes/manifests", "127.0.0.1:10248", "/kubepods",
		"edge", "unix:///run/c.sock",
	}, []string{
		c.RootDirectory, c.CertDir(), c.ClaimsDirectory, c.StaticPodPath, c.HealthzAddress(), c.CgroupRoot, c.NodeName, c.ContainerRuntimeEndpoint,
	})
	require.True(t, c.RotateCertificates && c.EnforcesPods())
	require.Empty(t, c.ShutdownGroups())
}

func TestKubeletFlagsOverrideDropInsAndFile(t *testing.T) {
	dir := writeFiles(t, map[string]string{
		"config.yaml":       kubeletHead + "maxPods: 1\ncgroupRoot: /a\nevictionHard: {nodefs.available: 5%}\nclusterDomain: a\n",
		"conf.d/10.conf":    kubeletHead + "maxPods: 2\nclusterDomain: b\n",
		"conf.d/z/20.conf":  kubeletHead + "clusterDomain: c\n",
		"conf.d/notes.yaml": "ignored",
	})
	t.Chdir(dir)
	l, err := asKubelet(map[string]string{
		"config": "config.yaml", "config-dir": "conf.d", "max-pods": "3", "eviction-hard": "memory.available<1Gi, pid.available<5%",
		"node-labels": "a=b,c=,a=d", "register-with-taints": "x=y:NoSchedule,z:NoExecute", "cluster-dns": "10.0.0.1,10.0.0.2",
		"manifest-url-header": "A:b:c,A:d", "cert-dir": "pki", "enable-debugging-handlers": "0", "healthz-port": "0", "v": "4",
		"tls-min-version": "VersionTLS13", "tls-cipher-suites": "TLS_ECDHE_RSA_WITH_CHACHA20_POLY1305", "client-ca-file": "/ca",
		"pod-infra-container-image": "pause", "cpu-manager-policy": "static", "fail-swap-on": "false",
	})
	require.NoError(t, err)
	c := l.Config
	require.EqualValues(t, 3, c.MaxPods)
	require.Equal(t, "flag --max-pods", l.Origins["maxPods"].String())
	require.Equal(t, []string{"c", "/a/kubepods", filepath.Join(dir, "pki"), "", "/ca"},
		[]string{c.ClusterDomain, c.CgroupRoot, c.CertDir(), c.HealthzAddress(), c.Authentication.X509.ClientCAFile})
	require.Equal(t, map[string]string{"memory.available": "1Gi", "pid.available": "5%"}, c.EvictionHard)
	require.Equal(t, map[string]string{"a": "d", "c": ""}, c.NodeLabels)
	require.Equal(t, []config.Taint{{Key: "x", Value: "y", Effect: "NoSchedule"}, {Key: "z", Effect: "NoExecute"}}, c.RegisterWithTaints)
	require.Equal(t, []string{"10.0.0.1", "10.0.0.2"}, c.ClusterDNS)
	require.Equal(t, map[string][]string{"A": {"b:c", "d"}}, c.StaticPodURLHeader)
	require.True(t, config.IsOff(c.EnableDebuggingHandlers))
	require.EqualValues(t, tls.VersionTLS13, c.TLS().MinVersion)
	require.Equal(t, []uint16{tls.TLS_ECDHE_RSA_WITH_CHACHA20_POLY1305_SHA256}, c.TLS().CipherSuites)
	var ignored []string
	for _, i := range l.Ignored {
		ignored = append(ignored, i.Origin.String())
	}
	require.Equal(t, []string{"flag --cpu-manager-policy", "flag --pod-infra-container-image"}, ignored)
}

func TestKubeletFlagErrorsNameTheFlag(t *testing.T) {
	for _, c := range []struct{ flag, value, want string }{
		{"max-pods", "many", `"many" is not a whole number`},
		{"register-node", "maybe", `"maybe" is not true or false`},
		{"node-labels", "disk", "an item is not KEY=VALUE"},
		{"register-with-taints", "a=b", `"a=b" is not KEY[=VALUE]:EFFECT`},
		{"register-with-taints", "a:Never", `registerWithTaints[0].effect: "Never" is not one of`},
		{"eviction-hard", "memory.available=1Gi", "an item is not KEY<VALUE"},
		{"cloud-provider", "aws", `cloudProvider: "aws" is neither empty nor external`},
		{"tls-min-version", "1.3", `tlsMinVersion: "1.3" is not a TLS version`},
		{"tls-cipher-suites", "ROT13", `tlsCipherSuites[0]: "ROT13" is not a cipher suite`},
		{"anonymous-auth", "true", "authentication.anonymous.enabled: nodelet serves no anonymous clients"},
		{"authorization-mode", "AlwaysAllow", "authorization.mode: nodelet always asks the cluster"},
		{"read-only-port", "10255", "readOnlyPort: nodelet has no unauthenticated read-only port"},
		{"runonce", "true", "runOnce: nodelet does not exit"},
	} {
		t.Run(c.flag, func(t *testing.T) {
			_, err := asKubelet(map[string]string{c.flag: c.value})
			require.ErrorContains(t, err, "flag --"+c.flag+": "+c.want)
		})
	}
}

func TestOnlyKubeletModeRunsAsKubelet(t *testing.T) {
	l, err := asKubelet(nil)
	require.NoError(t, err)
	require.True(t, l.Config.RunsAsKubelet())
	l, err = config.Load(config.Sources{Flags: map[string]string{"kubeconfig": "/etc/kubernetes/kubelet.conf"}})
	require.NoError(t, err)
	require.True(t, l.Config.JoinsCluster())
	require.False(t, l.Config.RunsAsKubelet())
}

// Earlier nodelet versions accepted these settings, so they are rejected only when nodelet is invoked as kubelet.
func TestOnlyKubeletModeKeepsClusterSecretsOffTheDiskByDefault(t *testing.T) {
	const head = "apiVersion: config.nodelet.dev/v1alpha1\nkind: NodeletConfiguration\n"
	for setting, isCached := range map[string]bool{
		"": false, "cacheClusterSecrets: null": false, "cacheClusterSecrets: false": false, "cacheClusterSecrets: true": true,
	} {
		dir := writeFiles(t, map[string]string{"config.yaml": kubeletHead, "kubelet.d/secrets.yaml": head + setting})
		s := config.FindKubelet(map[string]string{"config": filepath.Join(dir, "config.yaml")})
		s.Dir = filepath.Join(dir, "kubelet.d")
		l, err := config.Load(s)
		require.NoError(t, err)
		require.Equal(t, isCached, !config.IsOff(l.Config.CacheClusterSecrets), setting)
	}
	l, err := config.Load(config.Sources{})
	require.NoError(t, err)
	require.False(t, config.IsOff(l.Config.CacheClusterSecrets))
}

func TestOnlyKubeletModeRefusesPermissiveSettings(t *testing.T) {
	file := filepath.Join(writeFiles(t, map[string]string{
		"k.yaml": kubeletHead + "readOnlyPort: 10255\ndefaultPodSysctls: {a: b}\nprotectKernelDefaults: true\n",
	}), "k.yaml")
	l, err := config.Load(config.Sources{File: file})
	require.NoError(t, err)
	require.Len(t, l.Ignored, 2)
	_, err = asKubelet(map[string]string{"config": file})
	require.ErrorContains(t, err, "it has 2 errors")
	_, err = asKubelet(map[string]string{"config": file + ".missing"})
	require.ErrorIs(t, err, os.ErrNotExist)
}

// Templates write booleans as Python or YAML 1.1 does, and the kubelet accepts them.
func TestKubeletConfigurationTakesEveryBooleanSpelling(t *testing.T) {
	load := func(no, yes string) (config.Loaded, error) {
		return asKubelet(map[string]string{"config": filepath.Join(writeFiles(t, map[string]string{
			"k.yaml": kubeletHead + fmt.Sprintf("authentication: {anonymous: {enabled: %[1]s}}\nfailSwapOn: %[1]s\nregisterNode: %[1]s\n"+
				"protectKernelDefaults: %[2]s\nenableProfilingHandler: %[2]s\n", no, yes),
		}), "k.yaml")})
	}
	want, err := load("false", "true")
	require.NoError(t, err)
	for no, yes := range map[string]string{"False": "True", "FALSE": "TRUE", "no": "yes", "Off": "On", "N": "Y"} {
		got, err := load(no, yes)
		require.NoError(t, err)
		require.Equal(t, want.Config, got.Config, no)
		require.Empty(t, got.Ignored, no)
		_, err = load(yes, yes)
		require.ErrorContains(t, err, "nodelet serves no anonymous clients")
	}
	_, err = load(`"no"`, "true")
	require.ErrorContains(t, err, `registerNode: "no" is not true or false`)
}

func TestKubeletModeRequiresKubeletConfiguration(t *testing.T) {
	for _, text := range []string{"", "maxPods: 1\n", "apiVersion: kubelet.config.k8s.io/v1\nkind: KubeletConfiguration\n"} {
		_, err := asKubelet(map[string]string{"config-dir": writeFiles(t, map[string]string{"10.conf": text})})
		require.ErrorContains(t, err, "it must have apiVersion: kubelet.config.k8s.io/v1beta1 and kind: KubeletConfiguration")
	}
}

// FuzzKubeletFlags checks that no flag is dropped silently: it sets a value, is reported or is refused.
func FuzzKubeletFlags(f *testing.F) {
	flags := config.KubeletFlags()
	for i, flag := range flags {
		if flag.Bool {
			f.Add(uint8(i), "true")
		} else {
			f.Add(uint8(i), "7")
			f.Add(uint8(i), "a=b:c<d,,e")
		}
	}
	f.Fuzz(func(t *testing.T, i uint8, text string) {
		flag := flags[int(i)%len(flags)]
		if flag.Name == config.FlagConfig || flag.Name == config.FlagConfigDir {
			return // these flags would read host files
		}
		l, err := asKubelet(map[string]string{flag.Name: text})
		if err != nil {
			require.ErrorAs(t, err, new(config.Errors))
			return
		}
		if text != "7" && text != "true" || flag.Name == "protect-kernel-defaults" {
			return // the value may match nodelet's fixed behavior
		}
		seen := len(l.Ignored) > 0 || strings.Contains(strings.Join(l.Warnings, "\n"), "flag --"+flag.Name+":")
		for _, origin := range l.Origins {
			seen = seen || origin.Kind == config.FromFlag
		}
		require.True(t, seen, "--%s=%s", flag.Name, text)
	})
}

func TestOnlyDefaultRootsUseTheKubeletsPluginDirectories(t *testing.T) {
	for root, want := range map[string]string{"/var/lib/nodelet/": config.KubeletRoot, config.KubeletRoot: config.KubeletRoot, "/srv/second": "/srv/second"} {
		require.Equal(t, want, config.PluginRoot(root))
	}
}
