package config_test

import (
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"nodelet.dev/nodelet/internal/apis/config"
)

const head = "apiVersion: config.nodelet.dev/v1alpha1\nkind: NodeletConfiguration\n"

func load(t *testing.T, text string) (config.Configuration, error) {
	t.Helper()
	path := filepath.Join(t.TempDir(), "config.yaml")
	require.NoError(t, os.WriteFile(path, []byte(text), 0o600))
	l, err := config.Load(config.Sources{File: path, FileRequired: true})
	return l.Config, err
}

// The defaults are valid and match the documentation.
func TestDefault(t *testing.T) {
	c := config.Default()
	require.NoError(t, c.Validate())
	require.Equal(t, "/var/lib/nodelet", c.RootDirectory)
	require.Equal(t, "/run/nodelet", c.RunDirectory)
	require.Equal(t, "/etc/nodelet/manifests", c.StaticPodPath)
	require.Equal(t, "/var/log/pods", c.PodLogsDir)
	require.Equal(t, "unix:///run/containerd/containerd.sock", c.ContainerRuntimeEndpoint)
	require.Equal(t, 20*time.Second, c.FileCheckFrequency.Duration)
	require.EqualValues(t, 5, *c.RegistryPullQPS)
	require.EqualValues(t, 10, c.RegistryBurst)
	require.EqualValues(t, 110, c.MaxPods)
	require.Equal(t, 4, c.ParallelPulls())
	require.Equal(t, config.Logging{Format: config.LogText}, c.Logging)
	require.Nil(t, c.Tracing)
	require.False(t, c.EnableProfilingHandler || c.EnableStateDump)
	require.Empty(t, c.MetricsBindAddress)
}

// A missing file is an error only if it was requested explicitly.
func TestMissingFile(t *testing.T) {
	path := filepath.Join(t.TempDir(), "none.yaml")
	l, err := config.Load(config.Sources{File: path, Dir: path + ".d"})
	require.NoError(t, err)
	require.Equal(t, config.Default(), l.Config)
	_, err = config.Load(config.Sources{File: path, FileRequired: true})
	require.ErrorIs(t, err, os.ErrNotExist)
	require.EqualError(t, err, "cannot use the configuration: "+path+": cannot read it: no such file or directory")
	_, err = config.Load(config.Sources{Dir: path + ".d", DirRequired: true})
	require.EqualError(t, err, "cannot use the configuration: "+path+".d: cannot read the drop-ins: no such file or directory")
	_, err = config.Load(config.Sources{File: t.TempDir(), FileRequired: true})
	require.ErrorContains(t, err, ": cannot read it: it is not a regular file")
}

// Fields that the file omits keep their defaults.
func TestFileOverDefaults(t *testing.T) {
	c, err := load(t, head+`
nodeName: edge-7
staticPodURL: https://example.com/pods
staticPodURLHeader: {Authorization: ["Bearer x"]}
fileCheckFrequency: 1m30s
registryPullQPS: 0
resolvConf: ""
crashLoopBackOff: {maxContainerRestartPeriod: 30s}
`)
	require.NoError(t, err)
	require.Equal(t, "edge-7", c.NodeName)
	require.Equal(t, 90*time.Second, c.FileCheckFrequency.Duration)
	require.Zero(t, *c.RegistryPullQPS)
	require.Empty(t, *c.ResolvConf)
	require.Equal(t, 30*time.Second, c.CrashLoopBackOff.MaxContainerRestartPeriod.Duration)
	require.Equal(t, []string{"Bearer x"}, c.StaticPodURLHeader["Authorization"])
	require.Equal(t, "/var/lib/nodelet", c.RootDirectory)
}

// Errors name the file, field and reason.
func TestInvalidConfigurationIsRejected(t *testing.T) {
	for _, c := range []struct {
		name, text string
		want       []string
	}{
		{"an empty file", "", []string{"config.yaml:1:1: the file is empty; it must have apiVersion: config.nodelet.dev/v1alpha1 and kind: NodeletConfiguration"}},
		{"another kind", "apiVersion: v1\nkind: Pod\n", []string{`config.yaml:2:7: unknown kind "Pod"; it must have apiVersion: config.nodelet.dev/v1alpha1`}},
		{"invalid YAML", "apiVersion: [", []string{"config.yaml:1: the file is not YAML: "}},
		{"an unknown field", head + "staticPodPaths: /x\n", []string{`config.yaml:3:1: unknown field "staticPodPaths" (did you mean staticPodPath?)`}},
		{"a field twice", head + "nodeName: a\nnodeName: b\n", []string{`config.yaml:4:1: the field "nodeName" is given twice, first in line 3`}},
		{"a wrong type", head + "registryBurst: many\n", []string{`config.yaml:3:16: registryBurst: "many" is not a whole number`}},
		{"a number without a unit", head + "fileCheckFrequency: 20\n", []string{"config.yaml:3:21: fileCheckFrequency: 20 has no unit; a duration is expected, such as 20s"}},
		{"relative paths", head + "rootDirectory: var\nstaticPodPath: pods\n", []string{`rootDirectory: "var" is not an absolute path`, `staticPodPath: "pods" is not an absolute path`}},
		{"empty rootDirectory", head + `rootDirectory: ""` + "\n", []string{`rootDirectory: "" is not an absolute path`}},
		{"zero duration", head + "fileCheckFrequency: 0s\nhttpCheckFrequency: -1s\nruntimeRequestTimeout: 0s\n", []string{
			"fileCheckFrequency: 0s is not a positive duration", "httpCheckFrequency: -1s is not a positive duration", "runtimeRequestTimeout: 0s is not a positive duration",
		}},
		{"a back-off too long", head + "crashLoopBackOff: {maxContainerRestartPeriod: 301s}\n", []string{"crashLoopBackOff.maxContainerRestartPeriod: 5m1s is not between 1s and 300s"}},
		{"a back-off too short", head + "crashLoopBackOff: {maxContainerRestartPeriod: 0s}\n", []string{"crashLoopBackOff.maxContainerRestartPeriod: 0s is not between"}},
		{"no runtime", head + `containerRuntimeEndpoint: ""` + "\n", []string{"containerRuntimeEndpoint: it must not be empty"}},
		{"zero parallel pulls", head + "maxParallelImagePulls: 0\n", []string{"maxParallelImagePulls: 0 is less than one"}},
		{"zero maxPods", head + "maxPods: 0\n", []string{"maxPods: 0 is less than one"}},
		{"invalid reservations", head + "kubeReserved: {cpu: much, pid: \"10\"}\nsystemReserved: {memory: -1Gi}\n", []string{
			`kubeReserved.cpu: "much" is not a quantity, such as 500m or 1Gi`,
			"kubeReserved.pid: must be cpu, memory or ephemeral-storage",
			`systemReserved.memory: "-1Gi" is not a quantity, such as 500m or 1Gi`,
		}},
		{"enforcement without cgroups", head + "cgroupsPerQOS: false\nenforceNodeAllocatable: [pods, system-reserved]\n", []string{
			"enforceNodeAllocatable: pods cannot be limited while cgroupsPerQOS is false",
			`enforceNodeAllocatable[1]: "system-reserved" is neither pods nor none: nodelet enforces limits only on pods`,
		}},
		{"runtime classes", head + "runtimeClasses:\n- {name: a, handler: b}\n- {name: a, handler: B, overhead: {podFixed: {cpu: x, pid: y}}}\n", []string{
			"runtimeClasses[1].handler: ", `runtimeClasses[1].name: "a" is the name of runtimeClasses[0] too`,
			`runtimeClasses[1].overhead.podFixed.cpu: "x" is not a quantity, such as 100m or 64Mi`, "runtimeClasses[1].overhead.podFixed.pid: must be cpu or memory",
		}},
		{"invalid labels", head + "nodeLabels: {a b: c, d: e/f}\n", []string{"nodeLabels.a b: the name of the label: ", "nodeLabels.d: its value: "}},
		{"invalid namespace labels", head + "namespaceLabels: {A_B: {c: d}, e: {f g: h, i: j/k, kubernetes.io/metadata.name: f}}\n", []string{
			"namespaceLabels.A_B: the name of the namespace: ", "namespaceLabels.e.f g: the name of the label: ", "namespaceLabels.e.i: its value: ",
			`namespaceLabels.e.kubernetes.io/metadata.name: "f" is not the name of the namespace; leave the label out`,
		}},
		{"swap", head + "memorySwap: {swapBehavior: UnlimitedSwap}\n", []string{`memorySwap.swapBehavior: "UnlimitedSwap" is neither NoSwap nor LimitedSwap`}},
		{"factor out of range", head + "memoryThrottlingFactor: 1.5\n", []string{"memoryThrottlingFactor: must be greater than 0 and at most 1"}},
		{"unknown reservation policy", head + "memoryReservationPolicy: All\n", []string{`memoryReservationPolicy: "All" is neither None nor TieredReservation`}},
		{"non-numeric factor", head + "memoryThrottlingFactor: half\n", []string{`"half" is not a number`}},
		{"quoted factor", head + "memoryThrottlingFactor: '0.9'\n", []string{`memoryThrottlingFactor: must be a number; remove the quotes`}},
		{"quota period too long", head + "cpuCFSQuotaPeriod: 2s\n", []string{"cpuCFSQuotaPeriod: 2s is not between 1ms and 1s"}},
		{"zero PID limit", head + "podPidsLimit: 0\n", []string{"podPidsLimit: 0 is neither -1 nor more than zero"}},
		{"root cgroup", head + "cgroupRoot: /\ncgroupDriver: v2\n", []string{
			`cgroupDriver: "v2" is neither cgroupfs nor systemd`,
			`cgroupRoot: "/" is not an absolute cgroup path below the root, such as /nodelet`,
		}},
		{"cgroup path with ..", head + "cgroupRoot: /a/../b\n", []string{`cgroupRoot: "/a/../b" is not an absolute cgroup path below the root, such as /nodelet`}},
		{"invalid logging", head + "logging: {format: xml, verbosity: 11}\n", []string{`logging.format: "xml" is neither text nor json`, "logging.verbosity: 11 is not between 0 and 10"}},
		{"non-loopback metrics", head + "metricsBindAddress: 0.0.0.0:9101\n", []string{`metricsBindAddress: "0.0.0.0:9101" is not the host:port of a loopback address`}},
		{"metrics without a port", head + "metricsBindAddress: 127.0.0.1\n", []string{`metricsBindAddress: "127.0.0.1" is not the host:port`}},
		{"metrics on port 0", head + "metricsBindAddress: 127.0.0.1:0\n", []string{`metricsBindAddress: "127.0.0.1:0" is not the host:port`}},
		{"tracing", head + "tracing: {endpoint: collector, samplingRatePerMillion: 1000001}\n", []string{
			`tracing.endpoint: "collector" is not a host:port`, "tracing.samplingRatePerMillion: 1000001 is not between 0 and 1000000",
		}},
		{"credential provider without config file", head + "imageCredentialProviderBinDir: /bin\n", []string{"imageCredentialProviderBinDir: it needs imageCredentialProviderConfigFile too"}},
		{"credential provider without bin directory", head + "imageCredentialProviderConfigFile: /c.yaml\n", []string{"imageCredentialProviderConfigFile: it needs imageCredentialProviderBinDir too"}},
		{"a relative registry file", head + "registryConfigFiles: [/a, b]\n", []string{`registryConfigFiles[1]: "b" is not an absolute path`}},
		{"invalid prepull image", head + "prepullImages: [busybox, Web:1, ok:1]\n", []string{`prepullImages[1]: "Web:1" is not the name of an image`}},
		{"duplicate prepull image", head + "prepullImages: [busybox, ok:1, 'docker.io/library/busybox:latest']\n", []string{`prepullImages[2]: "docker.io/library/busybox:latest" is the same image as prepullImages[0]`}},
		{"clusterDNS is a host name", head + "clusterDNS: [10.0.0.10, dns]\n", []string{`clusterDNS[1]: "dns" is not an IP address`}},
		{"URL without scheme", head + "staticPodURL: example.com/pods\n", []string{"staticPodURL: it is not an http:// or https:// URL"}},
		{"relative resolvConf", head + "resolvConf: resolv.conf\n", []string{`resolvConf: "resolv.conf" is not an absolute path`}},
		{"image GC thresholds", head + "imageGCHighThresholdPercent: 80\n", []string{"imageGCHighThresholdPercent: 80 is not more than imageGCLowThresholdPercent, which is 80"}},
		{"low threshold equals high threshold", head + "imageGCLowThresholdPercent: 85\n", []string{"imageGCLowThresholdPercent: 85 is not less than imageGCHighThresholdPercent, which is 85"}},
		{"percentages out of range", head + "imageGCHighThresholdPercent: 101\nimageGCLowThresholdPercent: -1\n", []string{
			"imageGCHighThresholdPercent: 101 is not between 0 and 100", "imageGCLowThresholdPercent: -1 is not between 0 and 100",
		}},
		{"unknown fallback", head + "imagePullFallback: local\n", []string{`imagePullFallback: "local" is neither Never nor Local`}},
		{"unknown verification policy", head + "imagePullCredentialsVerificationPolicy: Sometimes\n", []string{
			`imagePullCredentialsVerificationPolicy: "Sometimes" is not one of NeverVerify, NeverVerifyPreloadedImages, NeverVerifyAllowlistedImages, AlwaysVerify`,
		}},
		{"allowlist without its policy", head + "preloadedImagesVerificationAllowlist: [a]\n", []string{"preloadedImagesVerificationAllowlist: it has no effect unless"}},
		{"images with tags", head + "imagePullCredentialsVerificationPolicy: NeverVerifyAllowlistedImages\npreloadedImagesVerificationAllowlist: [a, 'b:1', 'c/*', '*']\n", []string{
			`preloadedImagesVerificationAllowlist[1]: "b:1" is not the name of an image without tag`, `preloadedImagesVerificationAllowlist[3]: "*" is not`,
		}},
		{"image GC ages", head + "imageMinimumGCAge: 5m\nimageMaximumGCAge: 5m\n", []string{"imageMaximumGCAge: 5m0s is not longer than imageMinimumGCAge, which is 5m0s"}},
		{"a negative rate", head + "registryPullQPS: -1\nregistryBurst: -2\n", []string{"registryPullQPS: -1 is less than zero", "registryBurst: -2 is less than zero"}},
	} {
		t.Run(c.name, func(t *testing.T) {
			_, err := load(t, c.text)
			require.ErrorContains(t, err, "config.yaml")
			for _, want := range c.want {
				require.ErrorContains(t, err, want)
			}
		})
	}
}

// Errors are reported in a stable order.
func TestErrorOrderIsStable(t *testing.T) {
	c := config.Configuration{RootDirectory: "a", RunDirectory: "b", PodLogsDir: "c", StaticPodPath: "d"}
	want := c.Validate().Error()
	for range 50 {
		require.Equal(t, want, c.Validate().Error())
	}
}

// staticPodPath may be empty, for an agent that only uses a URL.
func TestNoStaticPods(t *testing.T) {
	c, err := load(t, head+`staticPodPath: ""`+"\n")
	require.NoError(t, err)
	require.Empty(t, c.StaticPodPath)
}

// serializeImagePulls overrides maxParallelImagePulls.
func TestParallelPulls(t *testing.T) {
	c, err := load(t, head+"serializeImagePulls: true\nmaxParallelImagePulls: 7\n")
	require.NoError(t, err)
	require.Equal(t, 1, c.ParallelPulls())
	c, err = load(t, head+"maxParallelImagePulls: 7\n")
	require.NoError(t, err)
	require.Equal(t, 7, c.ParallelPulls())
	require.Zero(t, (&config.Configuration{}).ParallelPulls())
}
