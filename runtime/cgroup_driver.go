package runtime

import (
	"context"

	runtimeapi "k8s.io/cri-api/pkg/apis/runtime/v1"

	"nodelet.dev/nodelet/internal/host/criinfo"
)

// CgroupDriver returns "systemd" or "cgroupfs", or "" if the runtime does not report its driver. containerd before 2.0
// lacks RuntimeConfig, so its verbose status is used.
func (c *Client) CgroupDriver(ctx context.Context) (string, error) {
	config, err := c.cri.RuntimeConfig(ctx, &runtimeapi.RuntimeConfigRequest{})
	if err == nil && config.GetLinux() != nil {
		if config.GetLinux().GetCgroupDriver() == runtimeapi.CgroupDriver_SYSTEMD {
			return "systemd", nil
		}
		return "cgroupfs", nil
	}
	if err != nil && !isUnimplemented(err) {
		return "", wrapError(err, "", "get the cgroup driver of the container runtime")
	}
	response, err := c.cri.Status(ctx, &runtimeapi.StatusRequest{Verbose: true})
	if err != nil {
		return "", wrapError(err, "", "get the configuration of the container runtime")
	}
	return criinfo.Parse(response.GetInfo()).CgroupDriver(), nil
}
