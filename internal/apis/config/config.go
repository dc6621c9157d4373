package config

import (
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

// APIVersion and Kind identify a configuration file.
const (
	APIVersion = "config.nodelet.dev/v1alpha1"
	Kind       = "NodeletConfiguration"
)

// Configuration is a NodeletConfiguration. Fields tagged live are applied on reload; the others require a restart.
type Configuration struct {
	metav1.TypeMeta `json:",inline"`

	// RootDirectory holds the durable state and the directories of the pods.
	RootDirectory string `json:"rootDirectory,omitempty"`
	// ClaimsDirectory holds the data of local PersistentVolumeClaims; empty means rootDirectory/claims.
	// Changing it moves no data.
	ClaimsDirectory string `json:"claimsDirectory,omitempty"`
	// RunDirectory holds the socket.
	RunDirectory string `json:"runDirectory,omitempty"`
	// NodeName is the name of this node; empty means the host name.
	NodeName string `json:"nodeName,omitempty"`
	// StaticPodPath is a directory of manifests, or one manifest.
	StaticPodPath string `json:"staticPodPath,omitempty"`
	// StaticPodURL is a URL to fetch manifests from; empty disables this source.
	StaticPodURL string `json:"staticPodURL,omitempty"`
	// StaticPodURLHeader holds the HTTP headers for requests to StaticPodURL.
	StaticPodURLHeader map[string][]string `json:"staticPodURLHeader,omitempty" live:"true"`
	// FileCheckFrequency and HTTPCheckFrequency are the polling intervals of the manifest directory and
	// the URL.
	FileCheckFrequency metav1.Duration `json:"fileCheckFrequency,omitzero" live:"true"`
	HTTPCheckFrequency metav1.Duration `json:"httpCheckFrequency,omitzero" live:"true"`
	// ContainerRuntimeEndpoint is the socket of the CRI runtime.
	ContainerRuntimeEndpoint string `json:"containerRuntimeEndpoint,omitempty"`
	// ImageServiceEndpoint is the socket of the image service; empty means the
	// runtime's.
	ImageServiceEndpoint string `json:"imageServiceEndpoint,omitempty"`
	// RuntimeRequestTimeout is the timeout of runtime calls, except long-running ones.
	RuntimeRequestTimeout metav1.Duration `json:"runtimeRequestTimeout,omitzero"`
	// PodLogsDir holds the logs of all pods.
	PodLogsDir string `json:"podLogsDir,omitempty"`
	// ContainerLogMaxSize is the size at which a container log is rotated; a negative size disables
	// rotation. ContainerLogMaxFiles is the number of files kept per log, including the current one; at
	// least 2.
	ContainerLogMaxSize  string `json:"containerLogMaxSize,omitempty" live:"true"`
	ContainerLogMaxFiles int32  `json:"containerLogMaxFiles,omitempty" live:"true"`
	// ContainerLogMaxWorkers limits concurrent log rotations. ContainerLogMonitorInterval is how often log
	// sizes are checked.
	ContainerLogMaxWorkers      int32           `json:"containerLogMaxWorkers,omitempty" live:"true"`
	ContainerLogMonitorInterval metav1.Duration `json:"containerLogMonitorInterval,omitzero" live:"true"`
	// ResolvConf is the resolver configuration that pods inherit.
	ResolvConf *string `json:"resolvConf,omitempty"`
	// ClusterDNS and ClusterDomain are for pods with dnsPolicy ClusterFirst. Without ClusterDNS, a
	// standalone node serves DNS itself.
	ClusterDNS    []string `json:"clusterDNS,omitempty"`
	ClusterDomain string   `json:"clusterDomain,omitempty"`
	// MaxPods limits the number of running pods. Further pods wait. Lowering it stops no pod.
	MaxPods int32 `json:"maxPods,omitempty" live:"true"`
	// CgroupRoot is the parent cgroup of all pods. Empty means /nodelet, or a name derived from a
	// non-default rootDirectory. Two agents cannot share it.
	CgroupRoot string `json:"cgroupRoot,omitempty"`
	// CgroupDriver is cgroupfs or systemd, for a runtime that does not report its driver. Empty reads it
	// from the runtime's configuration.
	CgroupDriver string `json:"cgroupDriver,omitempty"`
	// CgroupsPerQOS gives each pod a cgroup with pod-level limits. If cgroups cannot be created, pods wait
	// when it is true, and run without them, with a warning, when it is unset.
	CgroupsPerQOS *bool `json:"cgroupsPerQOS,omitempty"`
	// PodPidsLimit limits the number of processes per pod; -1 means no limit.
	PodPidsLimit int32 `json:"podPidsLimit,omitempty"`
	// CPUCFSQuota enforces CPU limits unless it is false. Requests are guaranteed either way. A change
	// applies to new pods.
	CPUCFSQuota *bool `json:"cpuCFSQuota,omitempty"`
	// CPUCFSQuotaPeriod is the period over which CPU limits are enforced, from 1ms to 1s; unset means
	// 100ms. A shorter period shortens the pauses of throttled containers.
	CPUCFSQuotaPeriod *metav1.Duration `json:"cpuCFSQuotaPeriod,omitempty"`
	// SingleProcessOOMKill makes the kernel kill one process of an out-of-memory container instead of all.
	// With cgroup v1 it always kills one.
	SingleProcessOOMKill *bool `json:"singleProcessOOMKill,omitempty"`
	// MemoryThrottlingFactor, from 0 to 1, throttles a container above request + factor * (limit -
	// request). Without a limit, the node's allocatable memory is used. Unset disables throttling.
	// Requires cgroup v2.
	MemoryThrottlingFactor *float64 `json:"memoryThrottlingFactor,omitempty"`
	// MemoryReservationPolicy is None (the default) or TieredReservation, which never reclaims the
	// requested memory of Guaranteed pods, and reclaims that of Burstable pods last. Requires cgroup v2.
	MemoryReservationPolicy string `json:"memoryReservationPolicy,omitempty"`
	// MemorySwap configures swap for containers. Requires cgroup v2.
	MemorySwap MemorySwap `json:"memorySwap,omitzero"`
	// NodeLabels are matched by node selectors and node affinity, in addition to kubernetes.io/hostname,
	// kubernetes.io/os and kubernetes.io/arch.
	NodeLabels map[string]string `json:"nodeLabels,omitempty" live:"true"`
	// NamespaceLabels maps namespaces to labels for the namespaceSelector of SidecarSets. Every namespace
	// also has its name in the label kubernetes.io/metadata.name.
	NamespaceLabels map[string]map[string]string `json:"namespaceLabels,omitempty" live:"true"`
	// KubeReserved reserves cpu, memory and ephemeral-storage for nodelet and the container runtime.
	// SystemReserved reserves them for the rest of the system.
	KubeReserved   map[string]string `json:"kubeReserved,omitempty"`
	SystemReserved map[string]string `json:"systemReserved,omitempty"`
	// EnforceNodeAllocatable set to [pods] limits the total usage of all pods to the unreserved resources.
	// Empty or [none] limits only their requests.
	EnforceNodeAllocatable []string `json:"enforceNodeAllocatable,omitempty"`
	// RuntimeClasses defines the valid values of spec.runtimeClassName.
	RuntimeClasses []RuntimeClass `json:"runtimeClasses,omitempty"`
	// Kubeconfig is the path of a kubeconfig file, which makes this machine a node of that cluster. Empty
	// means standalone.
	Kubeconfig string `json:"kubeconfig,omitempty"`
	// BootstrapKubeconfig is the path of a kubeconfig with a token for requesting the node's client
	// certificate. The result is written to Kubeconfig if that file does not exist.
	BootstrapKubeconfig string `json:"bootstrapKubeconfig,omitempty"`
	// CertDirectory holds the node's certificates and keys; empty means rootDirectory/pki.
	CertDirectory string `json:"certDirectory,omitempty"`
	// CacheClusterSecrets stores the Secrets and service account tokens of cluster pods in the state file, so
	// that these pods start after a reboot without the API server. Unset means true.
	CacheClusterSecrets *bool `json:"cacheClusterSecrets,omitempty"`
	// NodeIP is the node's address, or an IPv4 and an IPv6 address separated by a comma.
	// Empty follows the address of the default route's interface.
	NodeIP string `json:"nodeIP,omitempty"`
	// ProviderID identifies the machine to its cloud provider.
	ProviderID string `json:"providerID,omitempty"`
	// CloudProvider set to external leaves the Node's addresses and initialization to a cloud controller
	// manager.
	CloudProvider string `json:"cloudProvider,omitempty"`
	// RegisterNode set to false waits for an administrator to create the Node object. Unset means true.
	RegisterNode *bool `json:"registerNode,omitempty"`
	// RegisterWithTaints are added to the node when it joins a cluster.
	RegisterWithTaints []Taint `json:"registerWithTaints,omitempty"`
	// NodeStatusReportFrequency is how often an unchanged node status is reported.
	// NodeLeaseDurationSeconds is the duration of the node's Lease.
	NodeStatusReportFrequency metav1.Duration `json:"nodeStatusReportFrequency,omitzero"`
	NodeLeaseDurationSeconds  int32           `json:"nodeLeaseDurationSeconds,omitempty"`
	// EnableServer set to false turns off the kubelet API. EnableDebuggingHandlers set to false limits it to
	// health, pods, statistics and metrics: no logs, exec, attach or port-forward.
	EnableServer            *bool `json:"enableServer,omitempty"`
	EnableDebuggingHandlers *bool `json:"enableDebuggingHandlers,omitempty"`
	// Address and Port are where a cluster node serves the kubelet API: logs, exec, port-forward and
	// metrics. With podAPIAccess, a standalone node serves its pods on Port.
	Address string `json:"address,omitempty"`
	Port    int32  `json:"port,omitempty"`
	// TLSCertFile and TLSPrivateKeyFile hold the serving certificate of the kubelet API. If unset, nodelet
	// requests one from the cluster when serverTLSBootstrap is true, and otherwise generates one.
	TLSCertFile       string `json:"tlsCertFile,omitempty"`
	TLSPrivateKeyFile string `json:"tlsPrivateKeyFile,omitempty"`
	// TLSMinVersion is the oldest TLS version that the kubelet API accepts, such as VersionTLS13; empty means
	// VersionTLS12.
	TLSMinVersion string `json:"tlsMinVersion,omitempty"`
	// TLSCipherSuites restricts the cipher suites of TLS 1.2 and older, by IANA name. TLSCurvePreferences
	// restricts the key exchanges, by IANA number. Empty means the defaults of Go.
	TLSCipherSuites     []string `json:"tlsCipherSuites,omitempty"`
	TLSCurvePreferences []int32  `json:"tlsCurvePreferences,omitempty"`
	// RotateCertificates renews the client certificate before it expires. ServerTLSBootstrap requests the
	// serving certificate from the cluster.
	RotateCertificates bool `json:"rotateCertificates,omitempty"`
	ServerTLSBootstrap bool `json:"serverTLSBootstrap,omitempty"`
	// Authentication configures access to the kubelet API. Clients need a certificate signed by
	// clientCAFile or a valid token, and the cluster authorizes their requests.
	Authentication Authentication `json:"authentication,omitzero"`
	// Authorization configures how long the cluster's decisions are cached.
	Authorization Authorization `json:"authorization,omitzero"`
	// HealthzPort serves /healthz without authentication on HealthzBindAddress; 0 disables it. An empty
	// address means 127.0.0.1.
	HealthzPort        int32  `json:"healthzPort,omitempty"`
	HealthzBindAddress string `json:"healthzBindAddress,omitempty"`
	// ShutdownGracePeriod is the total time for stopping pods when the machine shuts down; 0s disables
	// this. Unlike in the kubelet, unset means 30s, because nothing else drains a standalone machine.
	// Requires systemd-logind, whose InhibitDelayMaxSec is raised in /etc/systemd/logind.conf.d.
	ShutdownGracePeriod *metav1.Duration `json:"shutdownGracePeriod,omitempty"`
	// ShutdownGracePeriodCriticalPods is the final part of ShutdownGracePeriod, reserved for pods with a
	// priority of at least 2000000000. Unset means one third.
	ShutdownGracePeriodCriticalPods *metav1.Duration `json:"shutdownGracePeriodCriticalPods,omitempty"`
	// ShutdownGracePeriodByPodPriority replaces both periods: pods stop in groups, lowest priority first.
	// An entry {priority, shutdownGracePeriodSeconds} covers priorities from its own up to the next
	// entry's. The first entry also covers lower priorities.
	ShutdownGracePeriodByPodPriority []ShutdownPriority `json:"shutdownGracePeriodByPodPriority,omitempty"`
	// SerializeImagePulls pulls one image at a time, overriding maxParallelImagePulls. Unlike in the
	// kubelet, the default is false.
	SerializeImagePulls bool `json:"serializeImagePulls,omitempty"`
	// MaxParallelImagePulls limits concurrent pulls.
	MaxParallelImagePulls *int32 `json:"maxParallelImagePulls,omitempty"`
	// RegistryPullQPS and RegistryBurst limit the rate at which pulls start; further pulls wait. A rate of
	// 0 means no limit.
	RegistryPullQPS *int32 `json:"registryPullQPS,omitempty" live:"true"`
	RegistryBurst   int32  `json:"registryBurst,omitempty" live:"true"`
	// ImageCredentialProviderConfigFile and ImageCredentialProviderBinDir are the paths of the
	// CredentialProviderConfig and its plugins, as in the kubelet's flags. Set both or neither.
	ImageCredentialProviderConfigFile string `json:"imageCredentialProviderConfigFile,omitempty"`
	ImageCredentialProviderBinDir     string `json:"imageCredentialProviderBinDir,omitempty"`
	// RegistryConfigFiles hold registry credentials in the format of Docker's config.json. Empty means
	// rootDirectory/config.json and /root/.docker/config.json. Missing files are skipped.
	RegistryConfigFiles []string `json:"registryConfigFiles,omitempty"`
	// PrepullImages are pulled in advance with the node's credentials, and are never garbage collected.
	// Pulls for pods take priority.
	PrepullImages []string `json:"prepullImages,omitempty" live:"true"`
	// ImagePullFallback applies when the pull policy is Always and the registry is unreachable. With Never
	// the pod waits; with Local it uses the local image, with a warning. The pod annotation
	// nodelet.dev/pull-fallback overrides it.
	ImagePullFallback string `json:"imagePullFallback,omitempty" live:"true"`
	// ImagePullCredentialsVerificationPolicy controls when a pod needs credentials for an image that is
	// already present: NeverVerify, NeverVerifyPreloadedImages (only for pulled images),
	// NeverVerifyAllowlistedImages or AlwaysVerify.
	ImagePullCredentialsVerificationPolicy string `json:"imagePullCredentialsVerificationPolicy,omitempty" live:"true"`
	// PreloadedImagesVerificationAllowlist lists the images for NeverVerifyAllowlistedImages, without tag
	// or digest. A trailing /* matches a prefix.
	PreloadedImagesVerificationAllowlist []string `json:"preloadedImagesVerificationAllowlist,omitempty" live:"true"`
	// ImageGCHighThresholdPercent is the disk usage at which unused images are removed, until usage falls
	// to ImageGCLowThresholdPercent. A high threshold of 100 disables this.
	ImageGCHighThresholdPercent *int32 `json:"imageGCHighThresholdPercent,omitempty" live:"true"`
	ImageGCLowThresholdPercent  *int32 `json:"imageGCLowThresholdPercent,omitempty" live:"true"`
	// ImageMinimumGCAge is how long a new image is protected from garbage collection.
	ImageMinimumGCAge metav1.Duration `json:"imageMinimumGCAge,omitzero" live:"true"`
	// ImageMaximumGCAge is how long an unused image is kept, counted while the agent runs; 0 means no
	// limit.
	ImageMaximumGCAge metav1.Duration `json:"imageMaximumGCAge,omitzero" live:"true"`
	// EvictionHard and EvictionSoft map signals to thresholds, as quantities or percentages. The signals
	// are memory.available, nodefs.available, nodefs.inodesFree, imagefs.available, imagefs.inodesFree and
	// pid.available. Hard thresholds evict immediately, and soft ones after the signal's
	// EvictionSoftGracePeriod. The hard defaults are 100Mi of memory, 10% of nodefs, 15% of imagefs and 5%
	// of inodes. A map disables the signals that it omits, so {} disables eviction.
	EvictionHard            map[string]string `json:"evictionHard,omitzero" live:"true"`
	EvictionSoft            map[string]string `json:"evictionSoft,omitempty" live:"true"`
	EvictionSoftGracePeriod map[string]string `json:"evictionSoftGracePeriod,omitempty" live:"true"`
	// MergeDefaultEvictionSettings keeps the defaults of the signals that evictionHard omits.
	MergeDefaultEvictionSettings bool `json:"mergeDefaultEvictionSettings,omitempty" live:"true"`
	// EvictionMinimumReclaim is how far a signal must recover beyond its threshold before eviction stops.
	EvictionMinimumReclaim map[string]string `json:"evictionMinimumReclaim,omitempty" live:"true"`
	// EvictionMaxPodGracePeriod is the maximum grace period of a soft eviction, in seconds.
	EvictionMaxPodGracePeriod int32 `json:"evictionMaxPodGracePeriod,omitempty" live:"true"`
	// EvictionPressureTransitionPeriod is how long a signal must stay above its threshold before the
	// pressure condition clears. Evicted pods then restart one at a time.
	EvictionPressureTransitionPeriod metav1.Duration `json:"evictionPressureTransitionPeriod,omitzero" live:"true"`
	// LocalStorageCapacityIsolation evicts pods that exceed an ephemeral-storage or emptyDir limit. Unset
	// means true.
	LocalStorageCapacityIsolation *bool `json:"localStorageCapacityIsolation,omitempty" live:"true"`
	// SeccompDefault applies the RuntimeDefault profile to new containers that specify no seccomp profile.
	SeccompDefault bool `json:"seccompDefault,omitempty" live:"true"`
	// AllowedUnsafeSysctls lists the unsafe sysctls that pods may set, as names or patterns such as
	// net.core.*. They must be namespaced.
	AllowedUnsafeSysctls []string `json:"allowedUnsafeSysctls,omitempty" live:"true"`
	// PodSecurity configures the Pod Security Standards.
	PodSecurity PodSecurity `json:"podSecurity,omitzero"`
	// Services configures Service addresses, names and routing.
	Services Services `json:"services,omitzero"`
	// RoutedAccess is what other machines can reach by adding a route to this one: None, Pods (pod addresses) or
	// All (ClusterIPs too). Node ports and host ports are always open, and so are pod addresses in a cluster.
	RoutedAccess string `json:"routedAccess,omitempty" live:"true"`
	// PodAPIAccess gives pods whose ServiceAccount has an RBAC binding a token for the read-only Kubernetes API.
	PodAPIAccess bool `json:"podAPIAccess,omitempty"`
	// CrashLoopBackOff sets the longest restart delay.
	CrashLoopBackOff CrashLoopBackOff `json:"crashLoopBackOff,omitzero"`
	// Logging configures the agent's log.
	Logging Logging `json:"logging,omitzero"`
	// Tracing configures OpenTelemetry tracing; unset disables it.
	Tracing *Tracing `json:"tracing,omitempty"`
	// MetricsBindAddress is a loopback host:port that also serves the metrics; empty serves them only on
	// the socket.
	MetricsBindAddress string `json:"metricsBindAddress,omitempty"`
	// EnableProfilingHandler serves /debug/pprof. Its default is false, unlike the
	// kubelet's.
	EnableProfilingHandler bool `json:"enableProfilingHandler,omitempty"`
	// EnableStateDump serves /debug/state and lets SIGUSR1 write the state to a file in RunDirectory.
	EnableStateDump bool `json:"enableStateDump,omitempty"`
}

// Values of imagePullFallback.
const (
	PullFallbackNever = "Never"
	PullFallbackLocal = "Local"
)

// Logging configures the log.
type Logging struct {
	// Format is text or json.
	Format string `json:"format,omitempty"`
	// Verbosity is 0 to 10.
	Verbosity int32 `json:"verbosity,omitempty" live:"true"`
}

// Values of logging.format.
const (
	LogText = "text"
	LogJSON = "json"
)

// Tracing configures where spans go.
type Tracing struct {
	// Endpoint is the host:port of an OTLP collector over gRPC; empty means
	// localhost:4317, as for the kubelet.
	Endpoint string `json:"endpoint,omitempty"`
	// SamplingRatePerMillion is the number of traces sampled per million. If unset, traces that nodelet
	// starts are not sampled.
	SamplingRatePerMillion *int32 `json:"samplingRatePerMillion,omitempty"`
}

// The levels of the Pod Security Standards.
const (
	SecurityPrivileged = "privileged"
	SecurityBaseline   = "baseline"
	SecurityRestricted = "restricted"
)

// PodSecurity configures Pod Security admission.
type PodSecurity struct {
	// Enforce is the level that new pods must meet: privileged (the default), baseline or restricted. A
	// pod that violates it waits. Running pods are not affected.
	Enforce string `json:"enforce,omitempty" live:"true"`
	// Warn is the level whose violations are reported as events.
	Warn string `json:"warn,omitempty" live:"true"`
}

// CrashLoopBackOff configures the delay of restarts.
type CrashLoopBackOff struct {
	// MaxContainerRestartPeriod is the longest delay before a container is
	// started again, 1s to 300s; empty means 300s.
	MaxContainerRestartPeriod *metav1.Duration `json:"maxContainerRestartPeriod,omitempty" live:"true"`
}

// defaultImageGCHighPercent is the default of ImageGCHighThresholdPercent.
const defaultImageGCHighPercent = 85

// Default returns the default configuration.
func Default() Configuration {
	resolvConf := "/etc/resolv.conf"
	pulls, qps := int32(4), int32(5)
	high, low := int32(defaultImageGCHighPercent), int32(80)
	return Configuration{
		TypeMeta:                 metav1.TypeMeta{APIVersion: APIVersion, Kind: Kind},
		RootDirectory:            "/var/lib/nodelet",
		RunDirectory:             "/run/nodelet",
		StaticPodPath:            "/etc/nodelet/manifests",
		FileCheckFrequency:       metav1.Duration{Duration: 20 * time.Second},
		HTTPCheckFrequency:       metav1.Duration{Duration: 20 * time.Second},
		ContainerRuntimeEndpoint: "unix:///run/containerd/containerd.sock",
		RuntimeRequestTimeout:    metav1.Duration{Duration: 2 * time.Minute},
		PodLogsDir:               "/var/log/pods",
		ContainerLogMaxSize:      "10Mi",
		ContainerLogMaxFiles:     5,
		ContainerLogMaxWorkers:   1,
		ResolvConf:               &resolvConf,
		ClusterDomain:            "cluster.local",
		MaxPods:                  110,
		PodPidsLimit:             -1,
		MaxParallelImagePulls:    &pulls,
		RegistryPullQPS:          &qps,
		RegistryBurst:            10,

		ContainerLogMonitorInterval: metav1.Duration{Duration: 10 * time.Second},
		ImagePullFallback:           PullFallbackNever,

		ImagePullCredentialsVerificationPolicy: "NeverVerifyPreloadedImages",

		EvictionPressureTransitionPeriod: metav1.Duration{Duration: 5 * time.Minute},

		ImageGCHighThresholdPercent: &high,
		ImageGCLowThresholdPercent:  &low,
		ImageMinimumGCAge:           metav1.Duration{Duration: 2 * time.Minute},

		Services:     Services{ClusterIPRange: "10.96.0.0/12"},
		RoutedAccess: RoutedPods,

		Address: "0.0.0.0", Port: 10250, NodeLeaseDurationSeconds: 40,
		NodeStatusReportFrequency: metav1.Duration{Duration: 5 * time.Minute},

		Logging: Logging{Format: LogText},
	}
}
