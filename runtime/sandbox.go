package runtime

import (
	"context"
	"errors"
	"fmt"
	"os"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"
	runtimeapi "k8s.io/cri-api/pkg/apis/runtime/v1"

	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/runtime/convert"
)

// logDirMode lets log collectors that are not root read logs.
const logDirMode = 0o755

// SandboxRequest describes a sandbox to create.
type SandboxRequest struct {
	Pod *corev1.Pod
	// Attempt makes creation idempotent: reusing a number fails with the error class Exists.
	Attempt uint32
	// SpecHash is the hash of the pod's spec as submitted.
	SpecHash string
	// ClusterDNS, if set, is the nameserver that replaces Node.ClusterDNS for this sandbox.
	ClusterDNS string
	// Forwarder, if set, is a DNS forwarder on the node. It replaces the host's nameservers if the pod can reach none
	// of them.
	Forwarder string
	// MirrorName, if set, replaces the pod's name in the sandbox and its containers. CNI plug-ins and log collectors
	// look that name up in the API server, where a static pod is represented by its mirror pod.
	MirrorName string
}

// CreateSandbox creates and starts a sandbox and returns its ID. Calls beyond Options.MaxSandboxStarts wait.
func (c *Client) CreateSandbox(ctx context.Context, r SandboxRequest) (string, error) {
	key := pod.KeyOf(r.Pod)
	if err := c.checkFeatures(ctx, r.Pod); err != nil {
		return "", err
	}
	if err := c.checkUIDIsFree(ctx, r.Pod); err != nil {
		return "", err
	}
	idRange, err := c.userNamespaceRange(r.Pod)
	if err != nil {
		return "", err
	}
	config, err := c.sandboxConfig(r, idRange)
	if err != nil {
		return "", err
	}
	handler, err := c.options.RuntimeHandler(r.Pod)
	if err != nil {
		return "", err
	}
	if err := os.MkdirAll(config.GetLogDirectory(), logDirMode); err != nil {
		return "", wrapError(err, ReasonCreateSandbox, "create the log directory of pod %s", key)
	}
	starts := c.sandboxStarts
	if r.Pod.Spec.HostNetwork {
		// CNI daemons use the host network, and must not queue behind the pods that wait for them.
		starts = c.hostNetworkStarts
	}
	if err := starts.Acquire(ctx, 1); err != nil {
		return "", wrapError(err, ReasonCreateSandbox, "create the sandbox of pod %s", key)
	}
	defer starts.Release(1)
	created, err := c.cri.RunPodSandbox(ctx, &runtimeapi.RunPodSandboxRequest{Config: config, RuntimeHandler: handler})
	if err != nil {
		return "", c.sandboxFailure(ctx, key, err)
	}
	c.cache.setOwner(created.GetPodSandboxId(), r.Pod.UID)
	return created.GetPodSandboxId(), nil
}

// CheckSandbox returns the warnings to record as events for a sandbox, such as too many nameservers.
func (c *Client) CheckSandbox(r SandboxRequest) []convert.Warning {
	node := c.sandboxNode(r, nil)
	warnings := convert.SandboxWarnings(r.Pod, node)
	if config, _, err := convert.DNS(r.Pod, node); err == nil && len(config.GetServers()) == 0 {
		warnings = append(warnings, convert.Warning{Reason: convert.ReasonDNSConfigForming, Message: fmt.Sprintf(
			"pod %s has no nameserver until %s (resolvConf) lists one that is not loopback", pod.KeyOf(r.Pod), c.options.ResolvConf)})
	}
	return warnings
}

// StopSandbox stops a sandbox and its containers. A missing sandbox is not an error.
func (c *Client) StopSandbox(ctx context.Context, id string) error {
	if err := c.leaked.kill(ctx, c.cache.owner(id)); err != nil {
		return wrapError(err, ReasonKillSandbox, "stop sandbox %s", id)
	}
	_, err := c.cri.StopPodSandbox(ctx, &runtimeapi.StopPodSandboxRequest{PodSandboxId: id})
	if isNotFound(err) {
		return nil
	}
	if err != nil {
		// Teardown also needs the CNI plug-in.
		if cause := c.networkNotReadyError(ctx, classOf(err), "stop sandbox "+id); cause != nil {
			return cause
		}
	}
	return wrapError(err, ReasonKillSandbox, "stop sandbox %s", id)
}

// SandboxPID returns the host's PID of the process that holds the namespaces of a ready sandbox.
func (c *Client) SandboxPID(ctx context.Context, id string) (int, error) {
	response, err := c.cri.PodSandboxStatus(ctx, &runtimeapi.PodSandboxStatusRequest{PodSandboxId: id, Verbose: true})
	if err != nil {
		return 0, wrapError(err, "", "inspect sandbox %s", id)
	}
	pid, err := pidOf(response.GetInfo())
	if err == nil && !inContainer(pid, id) {
		return 0, pod.Errorf(pod.ClassNotFound, "", "the process of sandbox %s is not visible", id)
	}
	return pid, err
}

// RemoveSandbox removes a sandbox and its containers. A missing sandbox is not an error.
func (c *Client) RemoveSandbox(ctx context.Context, id string) error {
	_, err := c.cri.RemovePodSandbox(ctx, &runtimeapi.RemovePodSandboxRequest{PodSandboxId: id})
	if err != nil && !isNotFound(err) {
		return wrapError(err, "", "remove sandbox %s", id)
	}
	c.processes.removed.add(id)
	return nil
}

// KillShim kills a sandbox's containerd shim. A hung shim leaves dead containers reported as running, and once the shim
// exits, containerd cleans up the pod.
//
// containerID, if set, is the container that fails to stop. If that container still has processes, the shim is not at fault:
// KillShim kills those processes instead and returns an error.
func (c *Client) KillShim(_ context.Context, sandboxID, containerID string) error {
	return killShim(sandboxID, containerID)
}

// KillOrphanedShims kills the shims of sandboxes that were removed before its previous call. containerd leaks a shim if
// it restarts while stopping the sandbox.
func (c *Client) KillOrphanedShims() {
	c.processes.killOrphanedShims()
}

func (c *Client) sandboxConfig(r SandboxRequest, idRange IDRange) (*runtimeapi.PodSandboxConfig, error) {
	node := c.sandboxNode(r, nil)
	config, err := convert.SandboxConfig(convert.SandboxInput{
		Pod: r.Pod, Attempt: r.Attempt, SpecHash: r.SpecHash, Node: node, CgroupParent: c.options.CgroupParent(r.Pod), Users: idRange,
		MirrorName: r.MirrorName,
	})
	if err != nil {
		return nil, err
	}
	config.Labels[convert.LabelOwned] = c.owner.label()
	if convert.FormatResolvConf(config.GetDnsConfig()) == "" {
		// Given an empty configuration, containerd copies the host's file, and fails if that file is missing.
		config.DnsConfig = &runtimeapi.DNSConfig{Options: []string{"ndots:1"}} // the resolver's default
	}
	return config, nil
}

// sandboxFailure classifies an error of RunPodSandbox.
func (c *Client) sandboxFailure(ctx context.Context, key types.NamespacedName, err error) error {
	class := classifyCreateError(err)
	if cause := c.networkNotReadyError(ctx, class, "create the sandbox of pod "+key.String()); cause != nil {
		return cause
	}
	return pod.OperationError(class, ReasonCreateSandbox, "create the sandbox of pod "+key.String(), trimRPCPrefix(err))
}

// networkNotReadyError returns an error if the NetworkReady condition explains a failed sandbox operation. CRI has no
// error code for this.
func (c *Client) networkNotReadyError(ctx context.Context, class pod.Class, operation string) error {
	if class != pod.ClassUnknown && class != pod.ClassUnavailable {
		return nil
	}
	status, err := c.conditions(ctx)
	if err != nil || status.NetworkReady {
		return nil //nolint:nilerr // the caller reports the original error
	}
	return pod.OperationError(pod.ClassNetwork, ReasonNetwork, operation+": the network of the container runtime is not ready",
		errors.New(status.NetworkMessage))
}
