package preflight

import (
	"cmp"
	"context"
	"fmt"
	"strings"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	runtimeapi "k8s.io/cri-api/pkg/apis/runtime/v1"

	"nodelet.dev/nodelet/internal/apis/config"
)

// checkCgroupDriver checks that the runtime's cgroup driver suits the init system.
//
// cgroupfs under systemd with cgroup v2 is a failure, although containers start: systemd assumes that it is the only
// writer, so reloading units can reset pod limits, and changing the driver later requires recreating all pods. With
// cgroup v1 that combination is common, and only a warning. The systemd driver without systemd is a failure because no
// container starts.
func (r *runtimeInfo) checkCgroupDriver(ctx context.Context, m Machine, cri Runtime, configured string) Result {
	const name = "cgroup driver"
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	actual := config.CgroupDriverFS
	r.systemdDriver = configured == config.CgroupDriverSystemd
	response, err := cri.RuntimeConfig(ctx, &runtimeapi.RuntimeConfigRequest{})
	switch {
	case err == nil:
		if response.GetLinux() != nil && response.GetLinux().GetCgroupDriver() == runtimeapi.CgroupDriver_SYSTEMD {
			actual = config.CgroupDriverSystemd
		}
	case status.Code(err) != codes.Unimplemented:
		return fail(name, "check the runtime's log: journalctl -u containerd", "cannot get the cgroup driver from %s: %s",
			r.name, errorMessage(err))
	case r.config.Containerd.DefaultRuntimeName == "" && configured != "":
		return ok(name, "%s, from cgroupDriver; %s does not report its driver", configured, r.name)
	case r.config.Containerd.DefaultRuntimeName == "":
		return warn(name, "set cgroupDriver to the runtime's driver, which should be systemd on a systemd host",
			"%s does not report which one it uses",
			r.name)
	case r.config.CgroupDriver() == config.CgroupDriverSystemd:
		actual = config.CgroupDriverSystemd
	}
	r.systemdDriver = actual == config.CgroupDriverSystemd
	return r.compareDriver(m, actual, configured)
}

// compareDriver compares the runtime's driver with the init system and with the cgroupDriver setting.
func (r *runtimeInfo) compareDriver(m Machine, actual, configured string) Result {
	const name = "cgroup driver"
	version, _ := cgroupVersion(m)
	summary := fmt.Sprintf("%s uses %s (%s)", r.name, actual, r.driverSetting(actual))
	switch {
	case actual == config.CgroupDriverSystemd && !m.hasSystemd():
		return r.withDriverChange(config.CgroupDriverFS, fail(name, r.driverFix(config.CgroupDriverFS),
			"%s, but the init system is %s (/proc/1/comm): no container can start", summary, m.initName()))
	case configured != "" && configured != actual:
		return warn(name, "remove cgroupDriver from the configuration: it is only for runtimes that do not report their driver",
			"%s, but cgroupDriver is %s: the runtime's is used", summary, configured)
	case actual == config.CgroupDriverSystemd || !m.hasSystemd():
		return ok(name, "%s, and the init system is %s", summary, m.initName())
	case version == 2:
		return r.withDriverChange(config.CgroupDriverSystemd, fail(name, r.driverFix(config.CgroupDriverSystemd),
			"%s, but systemd manages the cgroups of this machine (/run/systemd/system): pod limits may be reset", summary))
	default:
		return r.withDriverChange(config.CgroupDriverSystemd, warn(name, r.driverFix(config.CgroupDriverSystemd),
			"%s, but systemd manages the cgroups of this machine (/run/systemd/system)", summary))
	}
}

// driverSetting names the setting that makes the runtime use a driver.
func (r *runtimeInfo) driverSetting(actual string) string {
	if r.name == "cri-o" {
		return fmt.Sprintf("cgroup_manager = %q in /etc/crio/crio.conf", actual)
	}
	return fmt.Sprintf("SystemdCgroup = %t in %s", actual == config.CgroupDriverSystemd, r.configFile)
}

func (r *runtimeInfo) driverFix(want string) string {
	if r.name == "cri-o" {
		return fmt.Sprintf("set %s and restart it: systemctl restart crio", r.driverSetting(want))
	}
	section := `plugins."io.containerd.grpc.v1.cri"`
	if major, _, known := parseVersion(r.version); known && major >= 2 {
		section = `plugins."io.containerd.cri.v1.runtime"`
	}
	return fmt.Sprintf("set %s under [%s.containerd.runtimes.runc.options], then: systemctl restart containerd",
		r.driverSetting(want), section)
}

// checkSandboxImage checks that the pause image is present. Its absence is a warning here, and fails the trial.
func (r *runtimeInfo) checkSandboxImage(ctx context.Context, m Machine, cri Runtime) Result {
	const name = "sandbox image"
	image := r.config.SandboxImage
	if image == "" && r.name == "containerd" {
		image = pinnedSandbox(r.configDump(ctx, m)) // containerd 2.0 and later do not report it through CRI
	}
	if image == "" {
		return warn(name, "check that the pause image is present, or that the runtime can pull it: crictl images",
			"%s does not report which one it uses", cmp.Or(r.name, "the runtime"))
	}
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	response, err := cri.ImageStatus(ctx, &runtimeapi.ImageStatusRequest{Image: &runtimeapi.ImageSpec{Image: image}})
	switch {
	case err != nil:
		return fail(name, "check the runtime's log: journalctl -u containerd", "cannot look up %s: %s", image, errorMessage(err))
	case response.GetImage() == nil:
		r.imageMissing = true
		missing := warn(name, fmt.Sprintf("pull it: ctr -n k8s.io images pull %s; or without a network: nodelet images import ARCHIVE", image),
			"%s is not on this machine: the first pod pulls it, or fails where there is no network", image)
		if r.name == "containerd" { // setup can import images only into containerd
			missing = missing.withChanges(Change{Image: image})
		}
		return missing
	}
	return ok(name, "%s", image)
}

// pinnedSandbox returns the pause image from the pinned_images table of containerd's configuration.
func pinnedSandbox(config string) string {
	_, table, _ := strings.Cut(config, ".pinned_images]")
	table, _, _ = strings.Cut(table, "[")
	for line := range strings.Lines(table) {
		if key, value, is := strings.Cut(line, "="); is && strings.TrimSpace(key) == "sandbox" {
			return strings.Trim(strings.TrimSpace(value), `'"`)
		}
	}
	return ""
}
