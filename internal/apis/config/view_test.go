package config_test

import (
	"encoding/json"
	"fmt"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"nodelet.dev/nodelet/internal/apis/config"
)

const sampleConfig = head + `nodeName: edge # a comment
clusterDNS: [10.0.0.1, 10.0.0.2]
registryConfigFiles: []
staticPodURL: https://user:secret@example.com/pods
staticPodURLHeader:
  Authorization: ["Bearer x"]
tracing: {endpoint: "localhost:4317", samplingRatePerMillion: 100}
enableStateDump: true
`

// The merged view is a loadable configuration with an origin on each line. Secrets are redacted unless requested.
func TestView(t *testing.T) {
	dir := writeFiles(t, map[string]string{"c.yaml": sampleConfig + "memoryThrottlingFactor: 0.9\n"})
	l, err := config.Load(config.Sources{File: filepath.Join(dir, "c.yaml"), Flags: map[string]string{"v": "3"}})
	require.NoError(t, err)
	text, err := l.YAML(false, true)
	require.NoError(t, err)
	require.Equal(t, `apiVersion: config.nodelet.dev/v1alpha1
kind: NodeletConfiguration
rootDirectory: /var/lib/nodelet # default
runDirectory: /run/nodelet # default
nodeName: edge # c.yaml:3
staticPodPath: /etc/nodelet/manifests # default
staticPodURL: https://user:xxxxx@example.com/pods # c.yaml:6
staticPodURLHeader:
  Authorization: # c.yaml:8
    - REDACTED # c.yaml:8
git:
  interval: 1m0s # default
fileCheckFrequency: 20s # default
httpCheckFrequency: 20s # default
containerRuntimeEndpoint: unix:///run/containerd/containerd.sock # default
runtimeRequestTimeout: 2m0s # default
podLogsDir: /var/log/pods # default
containerLogMaxSize: 10Mi # default
containerLogMaxFiles: 5 # default
containerLogMaxWorkers: 1 # default
containerLogMonitorInterval: 10s # default
keptLogsMaxAge: 168h0m0s # default
resolvConf: /etc/resolv.conf # default
clusterDNS: # c.yaml:4
  - 10.0.0.1 # c.yaml:4
  - 10.0.0.2 # c.yaml:4
clusterDomain: cluster.local # default
maxPods: 110 # default
podPidsLimit: -1 # default
memoryThrottlingFactor: 0.9 # c.yaml:11
nodeStatusReportFrequency: 5m0s # default
nodeLeaseDurationSeconds: 40 # default
address: 0.0.0.0 # default
port: 10250 # default
maxParallelImagePulls: 4 # default
registryPullQPS: 5 # default
registryBurst: 10 # default
registryConfigFiles: [] # c.yaml:5
imagePullFallback: Never # default
imagePullCredentialsVerificationPolicy: NeverVerifyPreloadedImages # default
imageGCHighThresholdPercent: 85 # default
imageGCLowThresholdPercent: 80 # default
imageMinimumGCAge: 2m0s # default
evictionPressureTransitionPeriod: 5m0s # default
services:
  clusterIPRange: 10.96.0.0/12 # default
routedAccess: None # default
logging:
  format: text # default
  verbosity: 3 # flag --v
tracing:
  endpoint: localhost:4317 # c.yaml:9
  samplingRatePerMillion: 100 # c.yaml:9
enableStateDump: true # c.yaml:10
`, shorten(string(text), dir))

	raw, err := l.YAML(true, false)
	require.NoError(t, err)
	again, err := load(t, string(raw))
	require.NoError(t, err)
	require.Equal(t, l.Config, again)
	asJSON, err := json.Marshal(l.Values(true))
	require.NoError(t, err)
	again, err = load(t, string(asJSON))
	require.NoError(t, err)
	require.Equal(t, l.Config, again)

	fields := l.Fields(false)
	require.Equal(t, config.Field{Field: "rootDirectory", Value: "/var/lib/nodelet", Origin: "default"}, fields[0])
	require.Contains(t, fields, config.Field{Field: "logging.verbosity", Value: int32(3), Origin: "flag --v"})
	require.Contains(t, fields, config.Field{Field: "staticPodURLHeader.Authorization", Value: []any{"REDACTED"}, Origin: dir + "/c.yaml:8"})
}

// Changes names each changed field, redacts secrets, and marks the fields that apply without a restart.
func TestChanges(t *testing.T) {
	before, err := load(t, sampleConfig)
	require.NoError(t, err)
	after, err := load(t, head+`nodeName: edge
clusterDNS: [10.0.0.1]
staticPodURL: https://user:other@example.com/pods
staticPodURLHeader: {Authorization: ["Bearer y"]}
logging: {verbosity: 2}
crashLoopBackOff: {maxContainerRestartPeriod: 10s}
`)
	require.NoError(t, err)
	changes, err := config.Changes(before, after)
	require.NoError(t, err)
	require.Equal(t, []config.Change{
		{Field: "clusterDNS", Old: `["10.0.0.1","10.0.0.2"]`, New: `["10.0.0.1"]`},
		{Field: "crashLoopBackOff.maxContainerRestartPeriod", New: `"10s"`},
		{Field: "enableStateDump", Old: "true"},
		{Field: "logging.verbosity", New: "2"},
		{Field: "staticPodURL", Old: "REDACTED", New: "REDACTED"},
		{Field: "staticPodURLHeader", Old: "REDACTED", New: "REDACTED"},
		{Field: "tracing.endpoint", Old: `"localhost:4317"`},
		{Field: "tracing.samplingRatePerMillion", Old: "100"},
	}, changes)
	changes, err = config.Changes(before, before)
	require.NoError(t, err)
	require.Empty(t, changes)
}

// isTaggedLive reports whether the field at a dotted path has the tag live.
func isTaggedLive(parent reflect.Type, path string) bool {
	if parent.Kind() == reflect.Pointer {
		parent = parent.Elem()
	}
	first, rest, isNested := strings.Cut(path, ".")
	for _, f := range reflect.VisibleFields(parent) {
		name, _, _ := strings.Cut(f.Tag.Get("json"), ",")
		switch {
		case name == first && isNested:
			return isTaggedLive(f.Type, rest)
		case name == first:
			return f.Tag.Get("live") == "true"
		}
	}
	return false
}

// A reload applies exactly the fields tagged live.
func TestReloadAppliesOnlyLiveFields(t *testing.T) {
	before, after := config.Default(), config.Default()
	after.RootDirectory, after.RunDirectory, after.NodeName, after.StaticPodPath, after.StaticPodURL = "/a", "/b", "c", "/d", "http://e/"
	after.StaticPodURLHeader = map[string][]string{"f": {"g"}}
	for i, d := range []*metav1.Duration{&after.FileCheckFrequency, &after.HTTPCheckFrequency, &after.RuntimeRequestTimeout} {
		d.Duration = time.Duration(i+1) * time.Second
	}
	after.CrashLoopBackOff.MaxContainerRestartPeriod = &metav1.Duration{Duration: time.Second}
	after.ContainerRuntimeEndpoint, after.ImageServiceEndpoint, after.PodLogsDir = "/h", "/i", "/j"
	after.ResolvConf, after.ClusterDNS, after.ClusterDomain = new("/k"), []string{"10.0.0.1"}, "l"
	after.MaxPods, after.SerializeImagePulls, after.MaxParallelImagePulls = 1, true, new(int32(2))
	after.NodeLabels, after.KubeReserved, after.SystemReserved = map[string]string{"t": "u"}, map[string]string{"cpu": "1"}, map[string]string{"memory": "1Gi"}
	after.NamespaceLabels = map[string]map[string]string{"x": {"y": "z"}}
	after.RuntimeClasses = []config.RuntimeClass{{Name: "v", Handler: "w"}}
	after.EnforceNodeAllocatable = []string{"pods"}
	after.CgroupRoot, after.CgroupDriver, after.CgroupsPerQOS, after.PodPidsLimit = "/s", "systemd", new(false), 9
	after.CPUCFSQuota, after.CPUCFSQuotaPeriod = new(false), &metav1.Duration{Duration: time.Millisecond}
	after.MemoryThrottlingFactor, after.MemoryReservationPolicy = new(0.5), config.ReservationTiered
	after.SingleProcessOOMKill, after.MemorySwap.SwapBehavior = new(true), config.SwapLimited
	after.ShutdownGracePeriod, after.ShutdownGracePeriodCriticalPods = &metav1.Duration{Duration: time.Minute}, &metav1.Duration{Duration: time.Second}
	after.ShutdownGracePeriodByPodPriority = []config.ShutdownPriority{{Priority: 1, ShutdownGracePeriodSeconds: 2}}
	after.RegistryPullQPS, after.RegistryBurst = new(int32(3)), 4
	after.ImageCredentialProviderConfigFile, after.ImageCredentialProviderBinDir, after.RegistryConfigFiles = "/m", "/n", []string{"/o"}
	after.ImageGCHighThresholdPercent, after.ImageGCLowThresholdPercent = new(int32(90)), new(int32(70))
	after.ImagePullCredentialsVerificationPolicy, after.PreloadedImagesVerificationAllowlist = "NeverVerifyAllowlistedImages", []string{"q/*"}
	after.RoutedAccess, after.BlockUplinkRouting, after.PodAPIAccess = config.RoutedAll, true, true
	after.ImagePullFallback, after.PrepullImages = config.PullFallbackLocal, []string{"r"}
	after.ImageMinimumGCAge.Duration, after.ImageMaximumGCAge.Duration = time.Second, time.Hour
	after.Logging, after.Tracing = config.Logging{Format: "json", Verbosity: 5}, &config.Tracing{Endpoint: "p:1", SamplingRatePerMillion: new(int32(6))}
	after.ContainerLogMaxSize, after.ContainerLogMaxFiles, after.ContainerLogMaxWorkers = "1Mi", 7, 8
	after.ContainerLogMonitorInterval.Duration = 9 * time.Second
	after.SeccompDefault, after.AllowedUnsafeSysctls = true, []string{"net.core.*"}
	after.PodSecurity = config.PodSecurity{Enforce: config.SecurityBaseline, Warn: config.SecurityRestricted}
	after.EvictionHard, after.EvictionSoft = map[string]string{}, map[string]string{"memory.available": "1Gi"}
	after.EvictionSoftGracePeriod, after.EvictionMinimumReclaim = map[string]string{"memory.available": "1m"}, map[string]string{"memory.available": "1Mi"}
	after.EvictionMaxPodGracePeriod, after.EvictionPressureTransitionPeriod.Duration = 5, time.Second
	after.MergeDefaultEvictionSettings, after.LocalStorageCapacityIsolation = true, new(false)
	after.Services = config.Services{Enabled: new(false), ClusterIPRange: "10.1.0.0/16"}
	after.Kubeconfig, after.BootstrapKubeconfig, after.NodeIP, after.ProviderID = "/aa", "/ab", "10.0.0.1", "ac"
	after.RegisterWithTaints = []config.Taint{{Key: "ad", Effect: "NoExecute"}}
	after.NodeStatusReportFrequency.Duration, after.NodeLeaseDurationSeconds = time.Minute, 41
	after.Address, after.Port, after.TLSCertFile, after.TLSPrivateKeyFile = "127.0.0.1", 1, "/ae", "/af"
	after.RotateCertificates, after.ServerTLSBootstrap = true, true
	after.Authentication.X509.ClientCAFile, after.Authentication.Webhook.Enabled = "/ag", new(false)
	after.ClaimsDirectory, after.CertDirectory, after.CloudProvider = "/ah", "/ai", config.CloudExternal
	after.CacheClusterSecrets, after.RegisterNode, after.EnableServer, after.EnableDebuggingHandlers = new(false), new(false), new(false), new(false)
	after.TLSMinVersion, after.TLSCipherSuites, after.TLSCurvePreferences = "VersionTLS13", []string{"aj"}, []int32{29}
	after.Authorization.Webhook.CacheAuthorizedTTL, after.HealthzPort, after.HealthzBindAddress = &metav1.Duration{Duration: 1}, 2, "::1"
	after.MetricsBindAddress, after.EnableProfilingHandler, after.EnableStateDump = "127.0.0.1:1", true, true
	after.NotificationURL, after.NotificationURLHeader = "https://ak/TOKEN", map[string][]string{"Al": {"TOKEN"}}
	after.HeartbeatURL, after.HeartbeatURLHeader = "https://am/TOKEN", map[string][]string{"An": {"TOKEN"}}
	after.KeptLogsMaxAge.Duration, after.KeptLogsMaxSize = time.Hour, "1M"
	after.Git = config.Git{URL: "ao", Ref: "ap", Path: "aq", Interval: metav1.Duration{Duration: time.Hour}, Schedule: "@daily", Render: "ar"}

	all, err := config.Changes(before, after)
	require.NoError(t, err)
	require.NotContains(t, fmt.Sprint(all, after.Redacted()), "TOKEN")
	changed := map[string]bool{} // field -> whether it applies without a restart
	for _, c := range all {
		changed[c.Field] = isTaggedLive(reflect.TypeFor[config.Configuration](), c.Field)
	}
	configType := reflect.TypeFor[config.Configuration]()
	for f := range configType.Fields() {
		name, _, _ := strings.Cut(f.Tag.Get("json"), ",")
		found := name == "" || slices.ContainsFunc(all, func(c config.Change) bool { return c.Field == name || strings.HasPrefix(c.Field, name+".") })
		require.True(t, found, "a new field %s must be changed here", name)
	}
	applied, err := config.Changes(before, config.WithLiveFields(before, after))
	require.NoError(t, err)
	live := map[string]bool{}
	for _, c := range applied {
		live[c.Field] = true
	}
	for field, wantLive := range changed {
		require.Equal(t, wantLive, live[field], field)
	}
	rest, err := config.Changes(config.WithLiveFields(before, after), after)
	require.NoError(t, err)
	require.Len(t, rest, len(all)-len(applied))
}

func TestRedacted(t *testing.T) {
	c := config.Configuration{
		NodeName: "edge", StaticPodURL: "https://user:secret@example.com/pods", StaticPodURLHeader: map[string][]string{"Authorization": {"Bearer x"}},
	}
	require.Equal(t, config.Configuration{
		NodeName: "edge", StaticPodURL: "https://user:xxxxx@example.com/pods", StaticPodURLHeader: map[string][]string{"Authorization": {"REDACTED"}},
	}, c.Redacted())
	require.Equal(t, []string{"Bearer x"}, c.StaticPodURLHeader["Authorization"])
}
