package agent

import (
	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/apis/config"
	"nodelet.dev/nodelet/internal/node"
	"nodelet.dev/nodelet/internal/podmanager"
	"nodelet.dev/nodelet/internal/podmanager/admission"
	"nodelet.dev/nodelet/internal/podsync/plan"
)

// readNodeInfo reads the node's capacity and system information, and applies the configured root directory and
// reservations.
func readNodeInfo(cfg config.Configuration) (node.Info, error) {
	nodeInfo, err := node.ReadInfo(cfg.NodeName)
	if err != nil {
		return nodeInfo, err
	}
	if nodeInfo, err = nodeInfo.WithStorage(cfg.RootDirectory); err != nil {
		return nodeInfo, err
	}
	nodeInfo.Allocatable = node.Allocatable(nodeInfo.Capacity, append(cfg.Reserved(), cfg.EvictionReserve(nodeInfo.Capacity))...)
	return nodeInfo, nil
}

// podManagerConfig returns the resources and admission policy of the node under the current configuration.
func podManagerConfig(c *config.Configuration, nodeInfo node.Info) podmanager.Config {
	classes := map[string]corev1.ResourceList{}
	for _, class := range c.RuntimeClasses {
		classes[class.Name] = class.Overhead.ResourceList()
	}
	return podmanager.Config{
		Labels: node.Labels(c.NodeLabels, nodeInfo.Name), Allocatable: nodeInfo.Allocatable, MaxPods: int(c.MaxPods),
		RuntimeClasses: classes, NamespaceLabels: c.NamespaceLabels,
		Security: admission.Policy{
			AllowedUnsafeSysctls: c.AllowedUnsafeSysctls,
			Enforce:              c.PodSecurity.Enforce, Warn: c.PodSecurity.Warn,
			Kernel: nodeInfo.Kernel,
		},
	}
}

// planLimits returns the planner's limits with the configured restart back-off.
func planLimits(c *config.Configuration) plan.Limits {
	l := plan.DefaultLimits()
	if d := c.CrashLoopBackOff.MaxContainerRestartPeriod; d != nil {
		l.BackoffMax = d.Duration
		l.BackoffInitial = min(l.BackoffInitial, d.Duration)
	}
	return l
}
