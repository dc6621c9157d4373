package runtime

import (
	"context"
	"os"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"
	runtimeapi "k8s.io/cri-api/pkg/apis/runtime/v1"

	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/runtime/convert"
)

// logDirMode lets log collectors that are not root read logs.
const logDirMode = 0o755

// SandboxRequest asks for a pod's sandbox.
type SandboxRequest struct {
	Pod *corev1.Pod
	// Attempt is the compare-and-swap token: one that is taken fails with
	// pod.ClassExists.
	Attempt uint32
	// SpecHash is pod.SpecHash of the pod as its author wrote it.
	SpecHash string
	// ClusterDNS, if set, is the nameserver that replaces Node.ClusterDNS for this sandbox.
	ClusterDNS string
}

// CreateSandbox makes and starts a sandbox and returns its ID. Only so many are in the
// making at one time, with a network of their own and without; more callers wait.
func (c *Client) CreateSandbox(ctx context.Context, r SandboxRequest) (string, error) {
	key := pod.KeyOf(r.Pod)
	if err := c.meets(ctx, r.Pod); err != nil {
		return "", err
	}
	users, err := c.users(r.Pod)
	if err != nil {
		return "", err
	}
	config, err := c.sandboxConfig(r, users)
	if err != nil {
		return "", err
	}
	handler, err := c.o.RuntimeHandler(r.Pod)
	if err != nil {
		return "", err
	}
	if err := os.MkdirAll(config.GetLogDirectory(), logDirMode); err != nil {
		return "", failed(err, ReasonCreateSandbox, "create the log directory of pod %s", key)
	}
	starts := c.sandboxStarts
	if r.Pod.Spec.HostNetwork {
		// What makes the pod network work runs in such pods, and the others may hang for it.
		starts = c.hostStarts
	}
	if err := starts.Acquire(ctx, 1); err != nil {
		return "", failed(err, ReasonCreateSandbox, "create the sandbox of pod %s", key)
	}
	defer starts.Release(1)
	made, err := c.cri.RunPodSandbox(ctx, &runtimeapi.RunPodSandboxRequest{Config: config, RuntimeHandler: handler})
	if err != nil {
		return "", c.sandboxFailure(ctx, key, err)
	}
	c.cache.setOwner(made.GetPodSandboxId(), r.Pod.UID)
	return made.GetPodSandboxId(), nil
}

// SandboxWarnings returns what is worth an event about a pod's sandbox, such as
// DNS servers beyond the limit.
func (c *Client) SandboxWarnings(p *corev1.Pod) []convert.Warning {
	return SandboxRequest{Pod: p}.Warnings(c)
}

// Warnings is like SandboxWarnings, and takes the request's ClusterDNS into account.
func (r SandboxRequest) Warnings(c *Client) []convert.Warning {
	node, err := r.node(c)
	if err != nil {
		return nil // CreateSandbox reports it
	}
	return convert.SandboxWarnings(r.Pod, node)
}

func (r SandboxRequest) node(c *Client) (convert.Node, error) {
	node, err := c.node()
	if r.ClusterDNS != "" {
		node.ClusterDNS = []string{r.ClusterDNS}
	}
	return node, err
}

// StopSandbox stops a sandbox and whatever still runs in it. One that is gone
// counts as stopped.
func (c *Client) StopSandbox(ctx context.Context, id string) error {
	_, err := c.cri.StopPodSandbox(ctx, &runtimeapi.StopPodSandboxRequest{PodSandboxId: id})
	if isNotFound(err) {
		return nil
	}
	if err != nil {
		// A network that is not ready cannot be taken down either.
		if why := c.withoutNetwork(ctx, classOf(err), "stop sandbox "+id); why != nil {
			return why
		}
	}
	return failed(err, ReasonKillSandbox, "stop sandbox %s", id)
}

// RemoveSandbox removes a sandbox and its containers. One that is gone counts
// as removed.
func (c *Client) RemoveSandbox(ctx context.Context, id string) error {
	_, err := c.cri.RemovePodSandbox(ctx, &runtimeapi.RemovePodSandboxRequest{PodSandboxId: id})
	if err != nil && !isNotFound(err) {
		return failed(err, "", "remove sandbox %s", id)
	}
	c.removed.add(id)
	return nil
}

// sandboxConfig returns the configuration of a sandbox; users is what its user
// namespace maps to, zero for a pod without one.
func (c *Client) sandboxConfig(r SandboxRequest, users pod.IDRange) (*runtimeapi.PodSandboxConfig, error) {
	node, err := r.node(c)
	if err != nil {
		return nil, err
	}
	return convert.SandboxConfig(convert.SandboxInput{
		Pod: r.Pod, Attempt: r.Attempt, SpecHash: r.SpecHash, Node: node, CgroupParent: c.o.CgroupParent(r.Pod), Users: users,
	})
}

// sandboxFailure classifies a failure to run a sandbox. CRI has no code for "the
// network is not ready", but a condition in the runtime's status.
func (c *Client) sandboxFailure(ctx context.Context, key types.NamespacedName, err error) error {
	class := creationClass(err)
	if why := c.withoutNetwork(ctx, class, "create the sandbox of pod "+key.String()); why != nil {
		return why
	}
	return pod.Errorf(class, ReasonCreateSandbox, "cannot create the sandbox of pod %s: %w", key, said(err))
}

// withoutNetwork is the failure to do something with a sandbox while the network
// of the runtime is not ready, and nil when that is not the cause.
func (c *Client) withoutNetwork(ctx context.Context, class pod.Class, what string) error {
	if class != pod.ClassUnknown && class != pod.ClassUnavailable {
		return nil
	}
	status, err := c.conditions(ctx)
	if err != nil || status.NetworkReady {
		return nil //nolint:nilerr // a runtime that does not answer is told of by the first failure
	}
	return pod.Errorf(pod.ClassNetwork, ReasonNetwork, "cannot %s: the network of the container runtime is not ready: %s",
		what, status.NetworkMessage)
}
