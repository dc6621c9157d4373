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

	// asKubelet is not a setting: it follows from the name under which nodelet was invoked.
	asKubelet bool

	// RootDirectory holds the durable state and the directories of the pods.
	RootDirectory string `json:"rootDirectory,omitempty"`
	// ClaimsDirectory holds the data of local PersistentVolumeClaims; empty means rootDirectory/claims.
	// Changing it moves no data.
	ClaimsDirectory string `json:"claimsDirectory,omitempty"`
	// RunDirectory holds the agent's Unix socket and state dumps. It must be an absolute path.
	RunDirectory string `json:"runDirectory,omitempty"`
	// NodeName is the name of this node, converted to lower case. Empty means the host name.
	NodeName string `json:"nodeName,omitempty"`
	// StaticPodPath is the absolute path of a manifest directory or of one manifest. Empty disables this source.
	StaticPodPath string `json:"staticPodPath,omitempty"`
	// StaticPodURL is an http:// or https:// URL to fetch manifests from. Empty disables this source.
	StaticPodURL string `json:"staticPodURL,omitempty"`
	// StaticPodURLHeader holds the HTTP headers for requests to StaticPodURL. A value may also be a single string.
	StaticPodURLHeader map[string][]string `json:"staticPodURLHeader,omitempty" live:"true"`
	// Git names a repository whose manifests the agent delivers into staticPodPath.
	Git Git `json:"git,omitzero"`
	// FileCheckFrequency is the interval between full scans of staticPodPath, which find the changes that inotify
	// misses. It must be positive.
	FileCheckFrequency metav1.Duration `json:"fileCheckFrequency,omitzero" live:"true"`
	// HTTPCheckFrequency is the interval between requests to staticPodURL. It must be positive.
	HTTPCheckFrequency metav1.Duration `json:"httpCheckFrequency,omitzero" live:"true"`
	// ContainerRuntimeEndpoint is the socket of the CRI runtime. It must not be empty.
	ContainerRuntimeEndpoint string `json:"containerRuntimeEndpoint,omitempty"`
	// ImageServiceEndpoint is the socket of the CRI image service. Empty means containerRuntimeEndpoint.
	ImageServiceEndpoint string `json:"imageServiceEndpoint,omitempty"`
	// RuntimeRequestTimeout is the timeout of CRI calls, except long-running ones such as image pulls. It must be
	// positive.
	RuntimeRequestTimeout metav1.Duration `json:"runtimeRequestTimeout,omitzero"`
	// PodLogsDir holds the container logs of all pods. It must be an absolute path.
	PodLogsDir string `json:"podLogsDir,omitempty"`
	// ContainerLogMaxSize is the size, as a quantity, at which a container log is rotated. A negative size disables
	// rotation, and zero is invalid.
	ContainerLogMaxSize string `json:"containerLogMaxSize,omitempty" live:"true"`
	// ContainerLogMaxFiles is the number of files kept per container log, including the current one. The minimum is
	// 2.
	ContainerLogMaxFiles int32 `json:"containerLogMaxFiles,omitempty" live:"true"`
	// ContainerLogMaxWorkers limits concurrent log rotations. The minimum is 1.
	ContainerLogMaxWorkers int32 `json:"containerLogMaxWorkers,omitempty" live:"true"`
	// ContainerLogMonitorInterval is how often container log sizes are checked. The minimum is 1s.
	ContainerLogMonitorInterval metav1.Duration `json:"containerLogMonitorInterval,omitzero" live:"true"`
	// KeptLogsMaxAge is how long the log of a local pod's container is kept after the container was removed. 0 keeps no logs.
	KeptLogsMaxAge metav1.Duration `json:"keptLogsMaxAge,omitzero" live:"true"`
	// KeptLogsMaxSize limits the total size of the kept logs, as a quantity. Unset, it is 200M, or 2 % of the file system of PodLogsDir if
	// that is less. 0 keeps no logs.
	KeptLogsMaxSize string `json:"keptLogsMaxSize,omitempty" live:"true"`
	// ResolvConf is the absolute path of the resolver configuration that pods inherit. With "", they inherit no DNS
	// settings from the host.
	ResolvConf *string `json:"resolvConf,omitempty"`
	// ClusterDNS lists the nameserver IP addresses for pods with dnsPolicy ClusterFirst. If it is empty, a
	// standalone node serves DNS itself.
	ClusterDNS []string `json:"clusterDNS,omitempty"`
	// ClusterDomain is the DNS suffix of Service names and of the pods' search domains. Empty disables the built-in
	// DNS server.
	ClusterDomain string `json:"clusterDomain,omitempty"`
	// MaxPods limits the number of running pods; further pods wait. The minimum is 1. Lowering it does not stop
	// running pods.
	MaxPods int32 `json:"maxPods,omitempty" live:"true"`
	// CgroupRoot is the parent cgroup of all pods, as an absolute path other than /. Empty means /nodelet, or a name
	// derived from a non-default rootDirectory. Two agents cannot share it. When nodelet is invoked as kubelet,
	// /kubepods is appended.
	CgroupRoot string `json:"cgroupRoot,omitempty"`
	// CgroupDriver is cgroupfs or systemd. It applies only if the runtime's driver cannot be detected. Empty then
	// means cgroupfs.
	CgroupDriver string `json:"cgroupDriver,omitempty"`
	// CgroupsPerQOS gives each pod a cgroup with pod-level limits, unless it is false. If cgroups cannot be created,
	// pods wait when it is true, and run without them, with a warning, when it is unset.
	CgroupsPerQOS *bool `json:"cgroupsPerQOS,omitempty"`
	// PodPidsLimit limits the number of processes per pod. It must be positive, or -1 for no limit.
	PodPidsLimit int32 `json:"podPidsLimit,omitempty"`
	// CPUCFSQuota enforces CPU limits. Unset means true. CPU requests apply either way. A change applies to new
	// pods.
	CPUCFSQuota *bool `json:"cpuCFSQuota,omitempty"`
	// CPUCFSQuotaPeriod is the period over which CPU limits are enforced, from 1ms to 1s; unset means
	// 100ms. A shorter period shortens the pauses of throttled containers.
	CPUCFSQuotaPeriod *metav1.Duration `json:"cpuCFSQuotaPeriod,omitempty"`
	// SingleProcessOOMKill makes the kernel kill one process of an out-of-memory container instead of all. Unset
	// means false. With cgroup v1 the kernel always kills one.
	SingleProcessOOMKill *bool `json:"singleProcessOOMKill,omitempty"`
	// MemoryThrottlingFactor throttles a container whose memory usage exceeds request + factor * (limit - request).
	// It must be above 0 and at most 1. Without a limit, the node's allocatable memory is used. Unset disables
	// throttling. Requires cgroup v2.
	MemoryThrottlingFactor *float64 `json:"memoryThrottlingFactor,omitempty"`
	// MemoryReservationPolicy is None (the default) or TieredReservation, which never reclaims the
	// requested memory of Guaranteed pods, and reclaims that of Burstable pods last. Requires cgroup v2.
	MemoryReservationPolicy string `json:"memoryReservationPolicy,omitempty"`
	// MemorySwap configures swap for containers. Requires cgroup v2.
	MemorySwap MemorySwap `json:"memorySwap,omitzero"`
	// NodeLabels are matched by node selectors and node affinity, in addition to kubernetes.io/hostname,
	// kubernetes.io/os and kubernetes.io/arch.
	NodeLabels map[string]string `json:"nodeLabels,omitempty" live:"true"`
	// NamespaceLabels maps namespaces to labels for the namespaceSelector of SidecarSets and NetworkPolicies. Every namespace
	// also has its name in the label kubernetes.io/metadata.name.
	NamespaceLabels map[string]map[string]string `json:"namespaceLabels,omitempty" live:"true"`
	// KubeReserved maps cpu, memory and ephemeral-storage to the quantities reserved for nodelet and the container
	// runtime. They are subtracted from node allocatable. Empty reserves nothing.
	KubeReserved map[string]string `json:"kubeReserved,omitempty"`
	// SystemReserved maps cpu, memory and ephemeral-storage to the quantities reserved for the operating system and
	// other daemons. They are subtracted from node allocatable. Empty reserves nothing.
	SystemReserved map[string]string `json:"systemReserved,omitempty"`
	// EnforceNodeAllocatable set to [pods] limits the total usage of all pods to the unreserved resources;
	// cgroupsPerQOS must not be false. Empty or [none] limits only their requests.
	EnforceNodeAllocatable []string `json:"enforceNodeAllocatable,omitempty"`
	// RuntimeClasses defines the valid values of spec.runtimeClassName. Each entry has a name, a CRI handler and an
	// optional overhead.podFixed with cpu and memory.
	RuntimeClasses []RuntimeClass `json:"runtimeClasses,omitempty"`
	// Kubeconfig is the absolute path of the kubeconfig file of the cluster to join. Empty means standalone.
	Kubeconfig string `json:"kubeconfig,omitempty"`
	// BootstrapKubeconfig is the absolute path of a kubeconfig with a token for requesting the node's client
	// certificate. It requires kubeconfig, which is written if that file does not exist. Empty disables TLS
	// bootstrapping.
	BootstrapKubeconfig string `json:"bootstrapKubeconfig,omitempty"`
	// CertDirectory holds the node's certificates and keys; empty means rootDirectory/pki.
	CertDirectory string `json:"certDirectory,omitempty"`
	// CacheClusterSecrets stores the Secrets and service account tokens of cluster pods in the state file, so
	// that these pods start after a reboot without the API server. Unset means true, or false when nodelet runs as
	// the kubelet. With false, each start of the agent erases the stored values.
	CacheClusterSecrets *bool `json:"cacheClusterSecrets,omitempty"`
	// NodeIP is the node's address, or an IPv4 and an IPv6 address separated by a comma. Empty means the current
	// address of the default route's interface.
	NodeIP string `json:"nodeIP,omitempty"`
	// ProviderID is written to the Node's spec.providerID if that is not set yet. Empty leaves the field unset.
	ProviderID string `json:"providerID,omitempty"`
	// CloudProvider is empty or external. With external, a cloud controller manager initializes the Node and sets
	// its addresses.
	CloudProvider string `json:"cloudProvider,omitempty"`
	// RegisterNode creates the Node object in the cluster. Unset means true. If false, nodelet waits for an
	// administrator to create it.
	RegisterNode *bool `json:"registerNode,omitempty"`
	// RegisterWithTaints are added to the Node when nodelet creates it. Each has a key, an optional value and an
	// effect: NoSchedule, PreferNoSchedule or NoExecute.
	RegisterWithTaints []Taint `json:"registerWithTaints,omitempty"`
	// NodeStatusReportFrequency is how often an unchanged node status is reported to the cluster. The minimum is 1s.
	NodeStatusReportFrequency metav1.Duration `json:"nodeStatusReportFrequency,omitzero"`
	// NodeLeaseDurationSeconds is the duration of the node's Lease, which also determines how often it is renewed.
	// The minimum is 1.
	NodeLeaseDurationSeconds int32 `json:"nodeLeaseDurationSeconds,omitempty"`
	// EnableServer serves the kubelet API on a cluster node. Unset means true.
	EnableServer *bool `json:"enableServer,omitempty"`
	// EnableDebuggingHandlers serves logs, exec, attach and port-forward in the kubelet API. Unset means true. If
	// false, only health, pods, statistics and metrics are served.
	EnableDebuggingHandlers *bool `json:"enableDebuggingHandlers,omitempty"`
	// Address is the IP address on which a cluster node serves the kubelet API. 0.0.0.0 means all interfaces.
	Address string `json:"address,omitempty"`
	// Port is the TCP port of the kubelet API, from 1 to 65535. With podAPIAccess, a standalone node serves its pods
	// on this port.
	Port int32 `json:"port,omitempty"`
	// TLSCertFile is the absolute path of the kubelet API's serving certificate, and requires tlsPrivateKeyFile. If
	// it is empty, nodelet requests a certificate from the cluster when serverTLSBootstrap is true, and otherwise
	// generates one.
	TLSCertFile string `json:"tlsCertFile,omitempty"`
	// TLSPrivateKeyFile is the absolute path of the private key for tlsCertFile. Set both or neither.
	TLSPrivateKeyFile string `json:"tlsPrivateKeyFile,omitempty"`
	// TLSMinVersion is the oldest TLS version that the kubelet API accepts: VersionTLS10, VersionTLS11, VersionTLS12
	// or VersionTLS13. Empty means VersionTLS12.
	TLSMinVersion string `json:"tlsMinVersion,omitempty"`
	// TLSCipherSuites restricts the kubelet API's cipher suites for TLS 1.2 and older, by IANA name. Empty means
	// Go's defaults.
	TLSCipherSuites []string `json:"tlsCipherSuites,omitempty"`
	// TLSCurvePreferences restricts the kubelet API's key exchanges, by IANA number, such as 29 for X25519. Empty
	// means Go's defaults.
	TLSCurvePreferences []int32 `json:"tlsCurvePreferences,omitempty"`
	// RotateCertificates renews the node's client certificate before it expires. Unset means false.
	RotateCertificates bool `json:"rotateCertificates,omitempty"`
	// ServerTLSBootstrap requests the kubelet API's serving certificate from the cluster, unless tlsCertFile is set.
	// Unset means false.
	ServerTLSBootstrap bool `json:"serverTLSBootstrap,omitempty"`
	// Authentication configures access to the kubelet API. Clients need a certificate signed by
	// clientCAFile or a valid token, and the cluster authorizes their requests.
	Authentication Authentication `json:"authentication,omitzero"`
	// Authorization configures how long the API server's authorization decisions for the kubelet API are cached.
	Authorization Authorization `json:"authorization,omitzero"`
	// HealthzPort is the TCP port that serves /healthz without authentication, up to 65535. 0 disables it.
	HealthzPort int32 `json:"healthzPort,omitempty"`
	// HealthzBindAddress is the IP address for healthzPort. Empty means 127.0.0.1.
	HealthzBindAddress string `json:"healthzBindAddress,omitempty"`
	// ShutdownGracePeriod is the total time for stopping pods when the host shuts down: at least 1s, or 0s to
	// disable graceful shutdown. Unset means 30s, because nothing else drains a standalone node, or 0s when nodelet
	// is invoked as kubelet. Requires systemd-logind, whose InhibitDelayMaxSec is raised in
	// /etc/systemd/logind.conf.d.
	ShutdownGracePeriod *metav1.Duration `json:"shutdownGracePeriod,omitempty"`
	// ShutdownGracePeriodCriticalPods is the final part of shutdownGracePeriod, reserved for pods with a priority of
	// at least 2000000000. It is from 1s to shutdownGracePeriod, or 0s, which counts as 1s. Unset means one third.
	ShutdownGracePeriodCriticalPods *metav1.Duration `json:"shutdownGracePeriodCriticalPods,omitempty"`
	// ShutdownGracePeriodByPodPriority stops pods in groups, lowest priority first. An entry {priority,
	// shutdownGracePeriodSeconds} covers priorities from its own up to the next higher entry's, and the lowest entry
	// also covers all lower ones. If it is not empty, shutdownGracePeriod and shutdownGracePeriodCriticalPods must
	// be unset or 0s.
	ShutdownGracePeriodByPodPriority []ShutdownPriority `json:"shutdownGracePeriodByPodPriority,omitempty"`
	// SerializeImagePulls pulls one image at a time, overriding maxParallelImagePulls. Unlike in the
	// kubelet, the default is false.
	SerializeImagePulls bool `json:"serializeImagePulls,omitempty"`
	// MaxParallelImagePulls limits concurrent image pulls. The minimum is 1.
	MaxParallelImagePulls *int32 `json:"maxParallelImagePulls,omitempty"`
	// RegistryPullQPS limits how many image pulls start per second; further pulls wait. 0 means no limit.
	RegistryPullQPS *int32 `json:"registryPullQPS,omitempty" live:"true"`
	// RegistryBurst is how many image pulls may start at once before registryPullQPS applies. 0 means twice
	// registryPullQPS.
	RegistryBurst int32 `json:"registryBurst,omitempty" live:"true"`
	// ImageCredentialProviderConfigFile is the absolute path of a CredentialProviderConfig, and requires
	// imageCredentialProviderBinDir. Empty disables credential provider plugins.
	ImageCredentialProviderConfigFile string `json:"imageCredentialProviderConfigFile,omitempty"`
	// ImageCredentialProviderBinDir is the absolute path of the directory with the credential provider plugins. It
	// must be set together with imageCredentialProviderConfigFile.
	ImageCredentialProviderBinDir string `json:"imageCredentialProviderBinDir,omitempty"`
	// RegistryConfigFiles hold registry credentials in the format of Docker's config.json. Empty means
	// rootDirectory/config.json and /root/.docker/config.json. Missing files are skipped.
	RegistryConfigFiles []string `json:"registryConfigFiles,omitempty"`
	// PrepullImages are pulled in advance with the node's credentials, and are never garbage collected.
	// Pulls for pods take priority.
	PrepullImages []string `json:"prepullImages,omitempty" live:"true"`
	// ImagePullFallback applies when the pull policy is Always and the registry is unreachable. With Never
	// the pod waits; with Local it uses the local image, with a warning. On a standalone node, Local also starts
	// the image that a pod or its workload last ran if the registry refuses the pull. The pod annotation
	// nodelet.dev/pull-fallback overrides it.
	ImagePullFallback string `json:"imagePullFallback,omitempty" live:"true"`
	// ImagePullCredentialsVerificationPolicy controls when a pod needs credentials for an image that is
	// already present: NeverVerify, NeverVerifyPreloadedImages (only for pulled images),
	// NeverVerifyAllowlistedImages or AlwaysVerify.
	ImagePullCredentialsVerificationPolicy string `json:"imagePullCredentialsVerificationPolicy,omitempty" live:"true"`
	// PreloadedImagesVerificationAllowlist lists the preloaded images that pods may use without credentials, by name
	// without tag or digest. A trailing /* matches a prefix. The policy NeverVerifyAllowlistedImages requires it,
	// and other policies reject it.
	PreloadedImagesVerificationAllowlist []string `json:"preloadedImagesVerificationAllowlist,omitempty" live:"true"`
	// ImageGCHighThresholdPercent is the disk usage at which unused images are removed. It must be above
	// imageGCLowThresholdPercent and at most 100, which disables garbage collection by disk usage.
	ImageGCHighThresholdPercent *int32 `json:"imageGCHighThresholdPercent,omitempty" live:"true"`
	// ImageGCLowThresholdPercent is the disk usage at which image garbage collection stops. It must be at least 0
	// and below imageGCHighThresholdPercent.
	ImageGCLowThresholdPercent *int32 `json:"imageGCLowThresholdPercent,omitempty" live:"true"`
	// ImageMinimumGCAge is how long a new image is protected from garbage collection. 0s means no protection.
	ImageMinimumGCAge metav1.Duration `json:"imageMinimumGCAge,omitzero" live:"true"`
	// ImageMaximumGCAge is how long an unused image is kept, counted while the agent runs. It must be longer than
	// imageMinimumGCAge, or 0s for no limit.
	ImageMaximumGCAge metav1.Duration `json:"imageMaximumGCAge,omitzero" live:"true"`
	// EvictionHard maps signals to the quantities or percentages below which pods are evicted immediately. The
	// signals are memory.available, nodefs.available, nodefs.inodesFree, imagefs.available, imagefs.inodesFree and
	// pid.available. Unset means 100Mi of memory, 5% of inodes, and 5% or 5Gi of nodefs and imagefs, whichever is less.
	// In a cluster, it means 10% of nodefs and 15% of imagefs instead. A signal that is
	// omitted, 0 or 100% is disabled, so {} disables hard eviction.
	EvictionHard map[string]string `json:"evictionHard,omitzero" live:"true"`
	// EvictionSoft maps signals to thresholds like evictionHard, but evicts pods only after the signal's
	// evictionSoftGracePeriod. Empty disables soft eviction.
	EvictionSoft map[string]string `json:"evictionSoft,omitempty" live:"true"`
	// EvictionSoftGracePeriod maps signals to how long they must stay below their soft threshold before pods are
	// evicted, such as 1m30s. Each signal in evictionSoft needs an entry. 0s means no delay.
	EvictionSoftGracePeriod map[string]string `json:"evictionSoftGracePeriod,omitempty" live:"true"`
	// MergeDefaultEvictionSettings keeps the defaults of the signals that evictionHard omits. Unset means false.
	MergeDefaultEvictionSettings bool `json:"mergeDefaultEvictionSettings,omitempty" live:"true"`
	// EvictionMinimumReclaim maps signals to the quantity or percentage by which they must recover beyond their
	// threshold before eviction stops. An omitted signal means 0.
	EvictionMinimumReclaim map[string]string `json:"evictionMinimumReclaim,omitempty" live:"true"`
	// EvictionMaxPodGracePeriod caps a pod's termination grace period in a soft eviction, in seconds. With 0, the
	// default, containers get only the minimum of 2s to stop.
	EvictionMaxPodGracePeriod int32 `json:"evictionMaxPodGracePeriod,omitempty" live:"true"`
	// EvictionPressureTransitionPeriod is how long a signal must stay above its threshold before the pressure
	// condition clears; 0s means no delay. Evicted pods then restart one at a time.
	EvictionPressureTransitionPeriod metav1.Duration `json:"evictionPressureTransitionPeriod,omitzero" live:"true"`
	// LocalStorageCapacityIsolation evicts pods that exceed an ephemeral-storage or emptyDir limit. Unset
	// means true.
	LocalStorageCapacityIsolation *bool `json:"localStorageCapacityIsolation,omitempty" live:"true"`
	// SeccompDefault applies the RuntimeDefault profile to new containers that specify no seccomp profile. Unset
	// means false.
	SeccompDefault bool `json:"seccompDefault,omitempty" live:"true"`
	// AllowedUnsafeSysctls lists the unsafe sysctls that pods may set, as names or patterns such as net.core.*. They
	// must be namespaced. Empty allows only safe sysctls.
	AllowedUnsafeSysctls []string `json:"allowedUnsafeSysctls,omitempty" live:"true"`
	// PodSecurity configures the Pod Security Standards.
	PodSecurity PodSecurity `json:"podSecurity,omitzero"`
	// Services configures Service addresses, names and routing.
	Services Services `json:"services,omitzero"`
	// RoutedAccess selects the addresses that other hosts can reach with a route to this node: None, Pods (pod IPs)
	// or All (pod IPs and ClusterIPs). Node ports and host ports are always reachable, and so are pod IPs in a
	// cluster.
	RoutedAccess string `json:"routedAccess,omitempty" live:"true"`
	// BlockUplinkRouting drops the new IPv4 connections that a standalone node would route from an interface with a default route
	// to another network. Published ports and the addresses of routedAccess stay open. Unset means false; nodelet setup sets it
	// when it turns forwarding on.
	BlockUplinkRouting bool `json:"blockUplinkRouting,omitempty" live:"true"`
	// PodAPIAccess gives pods whose ServiceAccount has an RBAC binding a token for the read-only Kubernetes API. It
	// applies only to a standalone node. Unset means false.
	PodAPIAccess bool `json:"podAPIAccess,omitempty"`
	// CrashLoopBackOff configures the delay between container restarts.
	CrashLoopBackOff CrashLoopBackOff `json:"crashLoopBackOff,omitzero"`
	// Logging configures the agent's log.
	Logging Logging `json:"logging,omitzero"`
	// Tracing configures OpenTelemetry tracing; unset disables it.
	Tracing *Tracing `json:"tracing,omitempty"`
	// NotificationURL is an http:// or https:// URL that gets a POST when a problem begins or ends. Empty sends nothing.
	NotificationURL string `json:"notificationURL,omitempty" live:"true"`
	// NotificationURLHeader holds the HTTP headers for requests to NotificationURL. A value may also be a single string.
	NotificationURLHeader map[string][]string `json:"notificationURLHeader,omitempty" live:"true"`
	// HeartbeatURL is an http:// or https:// URL that gets a POST with the list of problems every five minutes. Empty sends nothing.
	HeartbeatURL string `json:"heartbeatURL,omitempty" live:"true"`
	// HeartbeatURLHeader holds the HTTP headers for requests to HeartbeatURL. A value may also be a single string.
	HeartbeatURLHeader map[string][]string `json:"heartbeatURLHeader,omitempty" live:"true"`
	// MetricsBindAddress is a loopback host:port that also serves the metrics; empty serves them only on
	// the socket.
	MetricsBindAddress string `json:"metricsBindAddress,omitempty"`
	// EnableProfilingHandler serves /debug/pprof. Its default is false, unlike the
	// kubelet's.
	EnableProfilingHandler bool `json:"enableProfilingHandler,omitempty"`
	// EnableStateDump serves /debug/state and lets SIGUSR1 write the agent's state to a file in runDirectory. Unset
	// means false.
	EnableStateDump bool `json:"enableStateDump,omitempty"`
}

// Values of imagePullFallback.
const (
	PullFallbackNever = "Never"
	PullFallbackLocal = "Local"
)

// Logging configures the log.
type Logging struct {
	// Format is the log format: text or json.
	Format string `json:"format,omitempty"`
	// Verbosity is the klog level, from 0 (the default) to 10. Higher levels log more.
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
	// SamplingRatePerMillion is the number of traces sampled per million, up to 1000000. Unset or 0 disables
	// tracing.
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
	// Warn is the level whose violations are reported as events: privileged, baseline or restricted. Empty means
	// privileged, which reports nothing.
	Warn string `json:"warn,omitempty" live:"true"`
}

// CrashLoopBackOff configures the delay of restarts.
type CrashLoopBackOff struct {
	// MaxContainerRestartPeriod is the longest delay before a container is restarted, from 1s to 300s. Unset means
	// 300s.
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
		APIVersion: APIVersion, Kind: Kind,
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
		KeptLogsMaxAge:           metav1.Duration{Duration: 7 * 24 * time.Hour},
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

		Git:          Git{Interval: metav1.Duration{Duration: time.Minute}},
		Services:     Services{ClusterIPRange: "10.96.0.0/12"},
		RoutedAccess: RoutedNone,

		Address: "0.0.0.0", Port: 10250, NodeLeaseDurationSeconds: 40,
		NodeStatusReportFrequency: metav1.Duration{Duration: 5 * time.Minute},

		Logging: Logging{Format: LogText},
	}
}
