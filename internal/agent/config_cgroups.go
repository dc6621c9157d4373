package agent

import (
	"cmp"
	"context"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/klog/v2"

	"nodelet.dev/nodelet/internal/apis/config"
	"nodelet.dev/nodelet/internal/node"
	"nodelet.dev/nodelet/internal/node/cgroups"
	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/telemetry/events"
	"nodelet.dev/nodelet/runtime/convert"
)

// cgroupOptions returns the options for pod cgroups. driver queries the runtime's cgroup driver; log receives warnings.
func cgroupOptions(
	cfg config.Configuration, nodeInfo node.Info, driver func(context.Context) (string, error), log *events.Log,
) cgroups.Options {
	return cgroups.Options{
		Root: cgroupRoot(cfg), KeepRoot: cfg.CgroupRoot != "", Disabled: config.IsOff(cfg.CgroupsPerQOS),
		Required: cfg.CgroupsPerQOS != nil,
		OnUnavailable: func(cause error) {
			log.Node(corev1.EventTypeWarning, "CgroupsUnavailable",
				cause.Error()+"; pod-level limits are not enforced; set cgroupsPerQOS to false to accept this, or to "+
					"true to keep pods from starting without them")
		},
		Driver: func(ctx context.Context) (cgroups.Driver, error) {
			reported, err := driver(ctx)
			return chooseDriver(reported, cfg.CgroupDriver), err
		},
		PodPidsLimit: int64(cfg.PodPidsLimit),
		CPU:          cpuPolicy(cfg),
		Memory:       memoryPolicy(cfg, nodeInfo),
		RootLimits:   allocatableCgroupLimits(cfg, nodeInfo),
	}
}

// chooseDriver prefers the runtime's driver, because containers and their parent cgroups must use the same one.
// The configured driver applies only if the runtime reports none.
func chooseDriver(reported, configured string) cgroups.Driver {
	switch {
	case reported == "" && configured != "":
		return cgroups.Driver(configured)
	case reported == "":
		return cgroups.Cgroupfs
	case configured != "" && configured != reported:
		klog.InfoS("Ignoring cgroupDriver because the container runtime uses a different driver",
			"runtime", reported, "cgroupDriver", configured)
	}
	return cgroups.Driver(reported)
}

func cgroupRoot(cfg config.Configuration) string {
	return cmp.Or(cfg.CgroupRoot, cgroups.DefaultRoot(cfg.RootDirectory, config.Default().RootDirectory))
}

// allocatableCgroupLimits returns the combined limit of all pods, if enforcement is configured. Hard eviction thresholds are
// not subtracted, so that eviction starts before the OOM killer does.
func allocatableCgroupLimits(cfg config.Configuration, nodeInfo node.Info) cgroups.Values {
	if !cfg.EnforcesPods() {
		return cgroups.Values{}
	}
	resources := pod.ResourcesOf(&corev1.ResourceRequirements{Requests: node.Allocatable(nodeInfo.Capacity, cfg.Reserved()...)})
	return cgroups.Values{Shares: convert.Shares(resources.CPURequest), MemoryBytes: resources.MemoryRequest}
}
