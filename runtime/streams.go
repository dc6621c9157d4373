package runtime

import (
	"context"

	runtimeapi "k8s.io/cri-api/pkg/apis/runtime/v1"
)

// Streams selects the streams of an exec or attach request.
type Streams struct {
	Stdin, Stdout, Stderr bool
	// TTY merges stderr into stdout, so Stderr must be false.
	TTY bool
}

// Exec returns a single-use streaming URL. The command starts when a client connects to it.
func (c *Client) Exec(ctx context.Context, id string, command []string, s Streams) (url string, err error) {
	r, err := c.cri.Exec(ctx, &runtimeapi.ExecRequest{
		ContainerId: id, Cmd: command, Stdin: s.Stdin, Stdout: s.Stdout, Stderr: s.Stderr, Tty: s.TTY,
	})
	return r.GetUrl(), wrapError(err, "", "run a command in container %s", id)
}

// Attach returns a streaming URL for a container's main process. TTY must match the container's spec.
func (c *Client) Attach(ctx context.Context, id string, s Streams) (url string, err error) {
	r, err := c.cri.Attach(ctx, &runtimeapi.AttachRequest{ContainerId: id, Stdin: s.Stdin, Stdout: s.Stdout, Stderr: s.Stderr, Tty: s.TTY})
	return r.GetUrl(), wrapError(err, "", "attach to container %s", id)
}

// PortForward returns a streaming URL for forwarding ports of a sandbox.
func (c *Client) PortForward(ctx context.Context, sandboxID string, ports []int32) (url string, err error) {
	r, err := c.cri.PortForward(ctx, &runtimeapi.PortForwardRequest{PodSandboxId: sandboxID, Port: ports})
	return r.GetUrl(), wrapError(err, "", "forward ports of sandbox %s", sandboxID)
}
