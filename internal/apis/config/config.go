package config

import (
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

// APIVersion and Kind are what a configuration file must say that it is.
const (
	APIVersion = "config.nodelet.dev/v1alpha1"
	Kind       = "NodeletConfiguration"
)

// Configuration is a NodeletConfiguration. It is large because it has a field for each setting.
// A running agent applies those with the tag live; the others take a restart.
type Configuration struct {
	metav1.TypeMeta `json:",inline"`

	// RootDirectory holds the durable state and the directories of the pods.
	RootDirectory string `json:"rootDirectory,omitempty"`
	// RunDirectory holds the socket.
	RunDirectory string `json:"runDirectory,omitempty"`
	// NodeName is the name of this node; empty means the host name.
	NodeName string `json:"nodeName,omitempty"`
	// StaticPodPath is a directory of manifests, or one manifest.
	StaticPodPath string `json:"staticPodPath,omitempty"`
	// StaticPodURL is where manifests are fetched from; empty means nowhere.
	StaticPodURL string `json:"staticPodURL,omitempty"`
	// StaticPodURLHeader are the headers to fetch them with.
	StaticPodURLHeader map[string][]string `json:"staticPodURLHeader,omitempty" live:"true"`
	// FileCheckFrequency and HTTPCheckFrequency are how often sources are looked
	// at when nothing told of a change.
	FileCheckFrequency metav1.Duration `json:"fileCheckFrequency,omitzero" live:"true"`
	HTTPCheckFrequency metav1.Duration `json:"httpCheckFrequency,omitzero" live:"true"`
	// ContainerRuntimeEndpoint is the socket of the CRI runtime.
	ContainerRuntimeEndpoint string `json:"containerRuntimeEndpoint,omitempty"`
	// ImageServiceEndpoint is the socket of the image service; empty means the
	// runtime's.
	ImageServiceEndpoint string `json:"imageServiceEndpoint,omitempty"`
	// RuntimeRequestTimeout bounds each call to the runtime that is not long by
	// nature.
	RuntimeRequestTimeout metav1.Duration `json:"runtimeRequestTimeout,omitzero"`
	// PodLogsDir holds the logs of all pods.
	PodLogsDir string `json:"podLogsDir,omitempty"`
	// ContainerLogMaxSize is the size at which the log of a container is rotated,
	// such as 10Mi; a negative one means never. ContainerLogMaxFiles is how many
	// files stay of each log, the current one included, 2 at least.
	ContainerLogMaxSize  string `json:"containerLogMaxSize,omitempty" live:"true"`
	ContainerLogMaxFiles int32  `json:"containerLogMaxFiles,omitempty" live:"true"`
	// ContainerLogMaxWorkers is how many logs are rotated at one time, and
	// ContainerLogMonitorInterval how often their sizes are looked at.
	ContainerLogMaxWorkers      int32           `json:"containerLogMaxWorkers,omitempty" live:"true"`
	ContainerLogMonitorInterval metav1.Duration `json:"containerLogMonitorInterval,omitzero" live:"true"`
	// ResolvConf is the resolver configuration that pods inherit.
	ResolvConf *string `json:"resolvConf,omitempty"`
	// ClusterDNS and ClusterDomain are for pods with dnsPolicy ClusterFirst.
	ClusterDNS    []string `json:"clusterDNS,omitempty"`
	ClusterDomain string   `json:"clusterDomain,omitempty"`
	// MaxPods bounds the pods at one time. One beyond it waits until another has
	// ended; a smaller number ends no pod.
	MaxPods int32 `json:"maxPods,omitempty" live:"true"`
	// CgroupRoot is the control group that those of pods are in, such as /nodelet;
	// empty means /nodelet, or a name of its own for another rootDirectory. No two
	// agents can have the same.
	CgroupRoot string `json:"cgroupRoot,omitempty"`
	// CgroupDriver is cgroupfs or systemd, for a runtime that does not say which one
	// it uses; empty means to go by its configuration.
	CgroupDriver string `json:"cgroupDriver,omitempty"`
	// CgroupsPerQOS gives each pod a control group of its own, with the limits of
	// the pod as a whole. Not set, the pods run without where that is impossible, and
	// a warning says so; with true they wait then.
	CgroupsPerQOS *bool `json:"cgroupsPerQOS,omitempty"`
	// PodPidsLimit bounds the processes of each pod; -1 means no limit.
	PodPidsLimit int32 `json:"podPidsLimit,omitempty"`
	// CPUCFSQuota with false lets containers and pods take more CPU time than their
	// limits while the machine has some to spare; what they request is theirs all the
	// same. It holds for pods that are made from then on.
	CPUCFSQuota *bool `json:"cpuCFSQuota,omitempty"`
	// CPUCFSQuotaPeriod is the time, from 1ms to 1s, in which a container gets the part
	// of it that its CPU limit allows; not set it is 100ms. In a shorter one those that
	// have used up theirs wait for less long.
	CPUCFSQuotaPeriod *metav1.Duration `json:"cpuCFSQuotaPeriod,omitempty"`
	// SingleProcessOOMKill lets the kernel kill one process of a container that is out
	// of memory, where it kills all of them otherwise; with cgroup v1 it kills one in
	// any case.
	SingleProcessOOMKill *bool `json:"singleProcessOOMKill,omitempty"`
	// MemoryThrottlingFactor makes the kernel slow a container down that takes more
	// than this part, from 0 to 1, of the way from its memory request to its limit, or
	// to what the node has for pods; with cgroup v2. Not given, none is slowed down.
	MemoryThrottlingFactor *float64 `json:"memoryThrottlingFactor,omitempty"`
	// MemoryReservationPolicy is None, which is meant when it is empty, or
	// TieredReservation: what guaranteed pods ask for of the memory is never taken from
	// them, and what burstable ones ask for only when nothing else is left; with cgroup v2.
	MemoryReservationPolicy string `json:"memoryReservationPolicy,omitempty"`
	// MemorySwap says what containers may use of the swap of a machine with cgroup v2.
	MemorySwap MemorySwap `json:"memorySwap,omitzero"`
	// NodeLabels are labels of the node beside kubernetes.io/hostname, kubernetes.io/os
	// and kubernetes.io/arch: for spec.nodeSelector and the node affinity of pods.
	NodeLabels map[string]string `json:"nodeLabels,omitempty" live:"true"`
	// NamespaceLabels are the labels of namespaces, by the name of the namespace, for the
	// namespaceSelector of SidecarSets. Every namespace has kubernetes.io/metadata.name,
	// with its name for a value, whether it is here or not.
	NamespaceLabels map[string]map[string]string `json:"namespaceLabels,omitempty" live:"true"`
	// KubeReserved and SystemReserved are amounts of cpu, memory and ephemeral-storage
	// that pods do not get: for nodelet and the container runtime, and for all else.
	KubeReserved   map[string]string `json:"kubeReserved,omitempty"`
	SystemReserved map[string]string `json:"systemReserved,omitempty"`
	// EnforceNodeAllocatable is [pods] for a limit on the control group of all pods
	// together: they cannot use more than what is not reserved. Empty or [none] means
	// that only what they ask for is limited.
	EnforceNodeAllocatable []string `json:"enforceNodeAllocatable,omitempty"`
	// RuntimeClasses are what spec.runtimeClassName of pods can name.
	RuntimeClasses []RuntimeClass `json:"runtimeClasses,omitempty"`
	// Kubeconfig is a file that says how to reach the API server of a cluster, and as whom:
	// the machine is a node of that cluster then. Empty means that it is on its own.
	Kubeconfig string `json:"kubeconfig,omitempty"`
	// BootstrapKubeconfig is a file with a token by which a new node asks the cluster for
	// its certificate. Kubeconfig is written then, if there is none.
	BootstrapKubeconfig string `json:"bootstrapKubeconfig,omitempty"`
	// NodeIP is the address that the node has for the cluster, or two of them, one of each
	// family, with a comma between. Empty means the first address of the machine.
	NodeIP string `json:"nodeIP,omitempty"`
	// ProviderID names the machine for the cloud that it is in.
	ProviderID string `json:"providerID,omitempty"`
	// RegisterWithTaints are taints that the node has when it joins a cluster.
	RegisterWithTaints []Taint `json:"registerWithTaints,omitempty"`
	// NodeStatusReportFrequency is how often the cluster is told of the node when nothing
	// has changed, and NodeLeaseDurationSeconds after how long it may take it for lost.
	NodeStatusReportFrequency metav1.Duration `json:"nodeStatusReportFrequency,omitzero"`
	NodeLeaseDurationSeconds  int32           `json:"nodeLeaseDurationSeconds,omitempty"`
	// Address and Port are where a node of a cluster serves its API server: logs, exec,
	// port-forward and metrics.
	Address string `json:"address,omitempty"`
	Port    int32  `json:"port,omitempty"`
	// TLSCertFile and TLSPrivateKeyFile are the certificate for that. Not given, the
	// cluster is asked for one if serverTLSBootstrap is true, and else nodelet makes its own.
	TLSCertFile       string `json:"tlsCertFile,omitempty"`
	TLSPrivateKeyFile string `json:"tlsPrivateKeyFile,omitempty"`
	// RotateCertificates asks the cluster for another client certificate before the one of
	// kubeconfig expires, and ServerTLSBootstrap for one to serve with.
	RotateCertificates bool `json:"rotateCertificates,omitempty"`
	ServerTLSBootstrap bool `json:"serverTLSBootstrap,omitempty"`
	// Authentication says who is served on that port: nobody is without a certificate of
	// clientCAFile or a token that the cluster knows, and then what the cluster allows.
	Authentication Authentication `json:"authentication,omitzero"`
	// ShutdownGracePeriod is how long pods have in all to end in when the machine shuts
	// down; 0s means that nodelet does not end them. Not set it is 30s, unlike the
	// kubelet's: nobody else drains this machine. It takes systemd-logind, whose
	// InhibitDelayMaxSec is raised by a file in /etc/systemd/logind.conf.d.
	ShutdownGracePeriod *metav1.Duration `json:"shutdownGracePeriod,omitempty"`
	// ShutdownGracePeriodCriticalPods is the part of it in which those of a priority of
	// 2000000000 or more end, after all others; not set it is a third.
	ShutdownGracePeriodCriticalPods *metav1.Duration `json:"shutdownGracePeriodCriticalPods,omitempty"`
	// ShutdownGracePeriodByPodPriority takes the place of both: pods end in groups, from
	// the least priority up. An entry {priority, shutdownGracePeriodSeconds} is for pods
	// of that priority and above, up to the next; the first is for those below it too.
	ShutdownGracePeriodByPodPriority []ShutdownPriority `json:"shutdownGracePeriodByPodPriority,omitempty"`
	// SerializeImagePulls makes it one pull at a time, whatever
	// maxParallelImagePulls says. Its default is false, unlike the kubelet's,
	// since several pulls at a time are the default here.
	SerializeImagePulls bool `json:"serializeImagePulls,omitempty"`
	// MaxParallelImagePulls bounds the pulls at one time.
	MaxParallelImagePulls *int32 `json:"maxParallelImagePulls,omitempty"`
	// RegistryPullQPS and RegistryBurst limit how often pulls begin; what is over
	// the limit waits. Zero means no limit.
	RegistryPullQPS *int32 `json:"registryPullQPS,omitempty" live:"true"`
	RegistryBurst   int32  `json:"registryBurst,omitempty" live:"true"`
	// ImageCredentialProviderConfigFile and ImageCredentialProviderBinDir name the
	// CredentialProviderConfig and the directory of its programs, as the kubelet's
	// flags do. Both are given, or neither.
	ImageCredentialProviderConfigFile string `json:"imageCredentialProviderConfigFile,omitempty"`
	ImageCredentialProviderBinDir     string `json:"imageCredentialProviderBinDir,omitempty"`
	// RegistryConfigFiles are files as docker's config.json, with credentials for
	// registries. None given means rootDirectory/config.json and
	// /root/.docker/config.json; one that does not exist gives nothing.
	RegistryConfigFiles []string `json:"registryConfigFiles,omitempty"`
	// PrepullImages are images that are pulled before a pod needs them, with the
	// credentials of the node, and that stay. The pulls of pods go first.
	PrepullImages []string `json:"prepullImages,omitempty" live:"true"`
	// ImagePullFallback says what a pod does whose pull policy is Always when the
	// registry does not answer: Never means that it waits, Local that it starts from
	// the copy on the machine, with a warning. The annotation
	// nodelet.dev/pull-fallback of a pod goes first.
	ImagePullFallback string `json:"imagePullFallback,omitempty" live:"true"`
	// ImagePullCredentialsVerificationPolicy says when a pod needs credentials for
	// an image that is on the machine: NeverVerify, NeverVerifyPreloadedImages (for
	// those that were pulled here), NeverVerifyAllowlistedImages or AlwaysVerify.
	ImagePullCredentialsVerificationPolicy string `json:"imagePullCredentialsVerificationPolicy,omitempty" live:"true"`
	// PreloadedImagesVerificationAllowlist names the images of that policy, without
	// tag and digest; a name may end in /* for all below it.
	PreloadedImagesVerificationAllowlist []string `json:"preloadedImagesVerificationAllowlist,omitempty" live:"true"`
	// ImageGCHighThresholdPercent of the image file system in use makes images go
	// that nothing needs, until ImageGCLowThresholdPercent is reached; 100 means
	// that images never go for space.
	ImageGCHighThresholdPercent *int32 `json:"imageGCHighThresholdPercent,omitempty" live:"true"`
	ImageGCLowThresholdPercent  *int32 `json:"imageGCLowThresholdPercent,omitempty" live:"true"`
	// ImageMinimumGCAge is how long an image stays after it came to the machine.
	ImageMinimumGCAge metav1.Duration `json:"imageMinimumGCAge,omitzero" live:"true"`
	// ImageMaximumGCAge is how long an image stays that nothing needs, counted
	// while the agent runs; zero means for ever.
	ImageMaximumGCAge metav1.Duration `json:"imageMaximumGCAge,omitzero" live:"true"`
	// EvictionHard and EvictionSoft are amounts of memory.available, nodefs.available,
	// nodefs.inodesFree, imagefs.available, imagefs.inodesFree and pid.available, as
	// quantities or percentages, below which pods are evicted: at once, or after the
	// time that EvictionSoftGracePeriod gives for the same signal. Not set, hard ones
	// are 100Mi of memory, 10% and 5% of nodefs, 15% and 5% of imagefs. A signal that
	// is left out of a set that is given does not count, and {} means no eviction.
	EvictionHard            map[string]string `json:"evictionHard,omitzero" live:"true"`
	EvictionSoft            map[string]string `json:"evictionSoft,omitempty" live:"true"`
	EvictionSoftGracePeriod map[string]string `json:"evictionSoftGracePeriod,omitempty" live:"true"`
	// MergeDefaultEvictionSettings keeps the defaults of the signals that a given
	// evictionHard leaves out.
	MergeDefaultEvictionSettings bool `json:"mergeDefaultEvictionSettings,omitempty" live:"true"`
	// EvictionMinimumReclaim is how much more than its threshold a signal has to come
	// to before it is over.
	EvictionMinimumReclaim map[string]string `json:"evictionMinimumReclaim,omitempty" live:"true"`
	// EvictionMaxPodGracePeriod bounds in seconds the grace of pods that a soft
	// threshold evicts.
	EvictionMaxPodGracePeriod int32 `json:"evictionMaxPodGracePeriod,omitempty" live:"true"`
	// EvictionPressureTransitionPeriod is how long a signal must have been over before
	// the node counts as free of that pressure, and evicted pods restart one at a time.
	EvictionPressureTransitionPeriod metav1.Duration `json:"evictionPressureTransitionPeriod,omitzero" live:"true"`
	// LocalStorageCapacityIsolation evicts pods that take more disk than the limits of
	// ephemeral-storage and of emptyDirs allow. Not set, it is on.
	LocalStorageCapacityIsolation *bool `json:"localStorageCapacityIsolation,omitempty" live:"true"`
	// SeccompDefault gives containers that ask for no seccomp profile the runtime's
	// own, instead of none. It holds for containers that are made from then on.
	SeccompDefault bool `json:"seccompDefault,omitempty" live:"true"`
	// AllowedUnsafeSysctls are the sysctls that pods may set besides the safe ones:
	// names, or beginnings of names and *, such as net.core.*. All are of a namespace.
	AllowedUnsafeSysctls []string `json:"allowedUnsafeSysctls,omitempty" live:"true"`
	// PodSecurity are the Pod Security Standards that pods have to meet.
	PodSecurity PodSecurity `json:"podSecurity,omitzero"`
	// Services say how Services work on this node.
	Services Services `json:"services,omitzero"`
	// CrashLoopBackOff sets the longest restart delay.
	CrashLoopBackOff CrashLoopBackOff `json:"crashLoopBackOff,omitzero"`
	// Logging says how the agent logs.
	Logging Logging `json:"logging,omitzero"`
	// Tracing says where spans go; nil means nowhere.
	Tracing *Tracing `json:"tracing,omitempty"`
	// MetricsBindAddress is a loopback host:port that serves the metrics beside
	// the socket; empty means that only the socket does.
	MetricsBindAddress string `json:"metricsBindAddress,omitempty"`
	// EnableProfilingHandler serves /debug/pprof. Its default is false, unlike the
	// kubelet's.
	EnableProfilingHandler bool `json:"enableProfilingHandler,omitempty"`
	// EnableStateDump serves /debug/state and lets SIGUSR1 log the state.
	EnableStateDump bool `json:"enableStateDump,omitempty"`
}

// What a pod does when the registry of an image that is always to be pulled does
// not answer.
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

// The formats of the log.
const (
	LogText = "text"
	LogJSON = "json"
)

// Tracing configures where spans go.
type Tracing struct {
	// Endpoint is the host:port of an OTLP collector over gRPC; empty means
	// localhost:4317, as for the kubelet.
	Endpoint string `json:"endpoint,omitempty"`
	// SamplingRatePerMillion is how many of a million traces are kept; nil means
	// none of those that nodelet itself begins.
	SamplingRatePerMillion *int32 `json:"samplingRatePerMillion,omitempty"`
}

// The levels of the Pod Security Standards.
const (
	SecurityPrivileged = "privileged"
	SecurityBaseline   = "baseline"
	SecurityRestricted = "restricted"
)

// PodSecurity configures which pods are let in.
type PodSecurity struct {
	// Enforce is the level that a new pod has to meet: privileged (all do, as
	// when it is empty), baseline or restricted. One that does not waits; those that are there stay.
	Enforce string `json:"enforce,omitempty" live:"true"`
	// Warn is the level below which a pod is told of by an event.
	Warn string `json:"warn,omitempty" live:"true"`
}

// CrashLoopBackOff configures the delay of restarts.
type CrashLoopBackOff struct {
	// MaxContainerRestartPeriod is the longest delay before a container is
	// started again, 1s to 300s; empty means 300s.
	MaxContainerRestartPeriod *metav1.Duration `json:"maxContainerRestartPeriod,omitempty" live:"true"`
}

// defaultHigh is the default of ImageGCHighThresholdPercent.
const defaultHigh = 85

// Default returns the configuration of an agent that was told nothing.
func Default() Configuration {
	resolvConf := "/etc/resolv.conf"
	pulls, qps := int32(4), int32(5)
	high, low := int32(defaultHigh), int32(80)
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

		Services: Services{ClusterIPRange: "10.96.0.0/12"},

		Address: "0.0.0.0", Port: 10250, NodeLeaseDurationSeconds: 40,
		NodeStatusReportFrequency: metav1.Duration{Duration: 5 * time.Minute},

		Logging: Logging{Format: LogText},
	}
}
