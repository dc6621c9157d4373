package agent

import (
	"path/filepath"
	"strings"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/utils/ptr"

	"nodelet.dev/nodelet/internal/apis/config"
	"nodelet.dev/nodelet/internal/images"
	"nodelet.dev/nodelet/internal/network/proxy"
	"nodelet.dev/nodelet/internal/node"
	"nodelet.dev/nodelet/internal/node/cgroups"
	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/runtime"
	"nodelet.dev/nodelet/runtime/convert"
)

// seccompDir holds Localhost profiles, relative to the root directory as in the kubelet.
const seccompDir = "seccomp"

// logLinksDir returns the directory for log symlinks, or "" with a custom podLogsDir: log collectors expect both
// the links and the logs at their default paths.
func logLinksDir(c config.Configuration) string {
	if c.PodLogsDir == config.Default().PodLogsDir {
		return runtime.DefaultContainerLogLinksDir
	}
	return ""
}

// runtimeOptions derives the runtime client's options from the configuration.
func runtimeOptions(c config.Configuration, nodeInfo node.Info) runtime.Options {
	o := runtime.Options{
		Owner: pod.AgentOwner, RuntimeEndpoint: c.ContainerRuntimeEndpoint, ImageEndpoint: c.ImageServiceEndpoint,
		ContainerLogLinksDir: logLinksDir(c), RequestTimeout: c.RuntimeRequestTimeout.Duration, PullBurst: int(c.RegistryBurst),
		Node: convert.Node{
			Name: nodeInfo.Name, BootID: nodeInfo.BootID, PodLogsDir: c.PodLogsDir,
			ClusterDNS: c.ClusterDNS, ClusterDomain: c.ClusterDomain,
			SeccompDir: filepath.Join(c.RootDirectory, seccompDir), SeccompDefault: c.SeccompDefault,
			Allocatable: nodeInfo.Allocatable, MemoryCapacityBytes: nodeInfo.MemoryBytes, MinOOMScoreAdj: nodeInfo.MinOOMScoreAdj,
			Memory: memoryPolicy(c, nodeInfo), CPU: cpuPolicy(c), HugepageSizes: cgroups.HugepageSizes(),
		},
	}
	o.RuntimeHandler = runtimeHandler(c)
	o.CredentialsFile = images.CredentialsFile(&c)
	o.ResolvConf = ptr.Deref(c.ResolvConf, o.ResolvConf)
	o.MaxParallelPulls = c.ParallelPulls()
	if c.RegistryPullQPS != nil {
		o.PullQPS = float64(*c.RegistryPullQPS)
	}
	return o
}

// dnsOptions configures the DNS server of the agent that owns an nftables table.
func dnsOptions(c config.Configuration, nodeInfo node.Info, table string) proxy.DNSOptions {
	return proxy.DNSOptions{
		Serve: !c.JoinsCluster() && !c.Services.Off() && len(c.ClusterDNS) == 0 && c.ClusterDomain != "",
		Agent: strings.TrimPrefix(table, "nodelet"), BootID: nodeInfo.BootID,
	}
}

// runtimeHandler returns a function that resolves a pod's RuntimeClass to a CRI handler.
func runtimeHandler(cfg config.Configuration) func(p *corev1.Pod) (string, error) {
	return func(p *corev1.Pod) (string, error) {
		if p.Spec.RuntimeClassName == nil || *p.Spec.RuntimeClassName == "" {
			return "", nil
		}
		if pod.FromCluster(p) {
			handler, known := p.Annotations[pod.RuntimeHandlerAnnotation]
			if !known {
				return "", pod.Errorf(pod.ClassInvalid, "RuntimeClassNotFound",
					"cannot create the sandbox of pod %s: the cluster has no RuntimeClass %q", pod.KeyOf(p), *p.Spec.RuntimeClassName)
			}
			return handler, nil
		}
		class, known := cfg.RuntimeClass(*p.Spec.RuntimeClassName)
		if !known {
			return "", pod.Errorf(pod.ClassInvalid, "RuntimeClassNotFound",
				"cannot create the sandbox of pod %s: there is no RuntimeClass %q in the configuration", pod.KeyOf(p), *p.Spec.RuntimeClassName)
		}
		return class.Handler, nil
	}
}

// cpuPolicy returns the CFS quota settings.
func cpuPolicy(cfg config.Configuration) convert.CPUPolicy {
	out := convert.CPUPolicy{Unlimited: config.IsOff(cfg.CPUCFSQuota)}
	if d := cfg.CPUCFSQuotaPeriod; d != nil {
		out.PeriodMicros = d.Microseconds()
	}
	return out
}

// memoryPolicy returns the throttling, OOM, swap and reservation settings, restricted to what the kernel supports.
func memoryPolicy(cfg config.Configuration, nodeInfo node.Info) convert.MemoryPolicy {
	features := cgroups.ReadFeatures()
	single := cfg.SingleProcessOOMKill
	factor := 0.0
	if f := cfg.MemoryThrottlingFactor; f != nil && features.MemoryHigh {
		factor = *f
	}
	return convert.MemoryPolicy{
		ThrottlingFactor: factor,
		OOMGroup:         features.OOMGroup && (single == nil || !*single), LimitsSwap: features.Swap,
		LimitedSwap: cfg.MemorySwap.SwapBehavior == config.SwapLimited,
		SwapBytes:   nodeInfo.SwapBytes,
		Reserves:    features.MemoryProtection, TieredReservation: cfg.MemoryReservationPolicy == config.ReservationTiered,
		NoSwapForStaticPods: cfg.RunsAsKubelet(),
	}
}
