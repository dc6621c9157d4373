package runtime

import (
	"context"
	"encoding/json"

	runtimeapi "k8s.io/cri-api/pkg/apis/runtime/v1"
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
		return "", wrapError(err, "", "ask the container runtime for its cgroup driver")
	}
	response, err := c.cri.Status(ctx, &runtimeapi.StatusRequest{Verbose: true})
	if err != nil {
		return "", wrapError(err, "", "get the configuration of the container runtime")
	}
	return configuredDriver(response.GetInfo()["config"]), nil
}

// configuredDriver finds the driver in the verbose status of containerd.
func configuredDriver(config string) string {
	var parsed struct {
		Containerd struct {
			DefaultRuntimeName string `json:"defaultRuntimeName"`
			Runtimes           map[string]struct {
				Options map[string]any `json:"options"`
			} `json:"runtimes"`
		} `json:"containerd"`
	}
	if err := json.Unmarshal([]byte(config), &parsed); err != nil {
		return "" // unknown format
	}
	handler, known := parsed.Containerd.Runtimes[parsed.Containerd.DefaultRuntimeName]
	switch on, set := handler.Options["SystemdCgroup"].(bool); {
	case !known:
		return ""
	case set && on:
		return "systemd"
	}
	return "cgroupfs"
}
