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

// driver compares who manages the cgroups of containers with who manages those
// of the machine.
//
// Where systemd is the init and cgroups are version 2, a runtime that does it by
// itself is a failure, though containers start: the tree then has two writers,
// of which systemd takes itself for the only one, so limits of pods can be lost
// when units are reloaded; and to change the driver later all pods have to be
// made anew. With version 1 it has long been usual, and is a warning. The
// systemd driver without systemd is a failure because no container starts.
func driver(ctx context.Context, m Machine, cri Runtime, r found, configured string) Result {
	const name = "cgroup driver"
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	uses := config.CgroupDriverFS
	response, err := cri.RuntimeConfig(ctx, &runtimeapi.RuntimeConfigRequest{})
	switch {
	case err == nil:
		if response.GetLinux() != nil && response.GetLinux().GetCgroupDriver() == runtimeapi.CgroupDriver_SYSTEMD {
			uses = config.CgroupDriverSystemd
		}
	case status.Code(err) != codes.Unimplemented:
		return fail(name, "look at its log: journalctl -u containerd", "cannot get it from %s: %s", r.name, said(err))
	case r.config.Containerd.DefaultRuntimeName == "" && configured != "":
		return ok(name, "%s, as cgroupDriver says; %s does not tell", configured, r.name)
	case r.config.Containerd.DefaultRuntimeName == "":
		return warn(name, "see that it is systemd where systemd is the init, and name it: cgroupDriver", "%s does not tell which one it uses",
			r.name)
	case r.config.systemdCgroup():
		uses = config.CgroupDriverSystemd
	}
	return r.against(m, uses, configured)
}

// against compares the driver that the runtime uses with the machine's, and with the
// one that the configuration names.
func (r *found) against(m Machine, uses, configured string) Result {
	const name = "cgroup driver"
	version, _ := cgroupVersion(m)
	theirs := fmt.Sprintf("%s uses %s (%s)", r.name, uses, r.driverSetting(uses))
	switch {
	case uses == config.CgroupDriverSystemd && !m.systemd():
		return r.drive(config.CgroupDriverFS, fail(name, r.driverFix(config.CgroupDriverFS),
			"%s, but the init of this machine is %s (/proc/1/comm): no container can start", theirs, m.init()))
	case configured != "" && configured != uses:
		return warn(name, "remove cgroupDriver from the configuration: it is for runtimes that do not tell",
			"%s, but cgroupDriver is %s: the runtime's is used", theirs, configured)
	case uses == config.CgroupDriverSystemd || !m.systemd():
		return ok(name, "%s, and the init of this machine is %s", theirs, m.init())
	case version == 2:
		return r.drive(config.CgroupDriverSystemd, fail(name, r.driverFix(config.CgroupDriverSystemd),
			"%s, but systemd manages the cgroups of this machine (/run/systemd/system): limits can get lost", theirs))
	default:
		return r.drive(config.CgroupDriverSystemd, warn(name, r.driverFix(config.CgroupDriverSystemd),
			"%s, but systemd manages the cgroups of this machine (/run/systemd/system)", theirs))
	}
}

// driverSetting names the setting that makes the runtime use a driver.
func (r *found) driverSetting(uses string) string {
	if r.name == "cri-o" {
		return fmt.Sprintf("cgroup_manager = %q in /etc/crio/crio.conf", uses)
	}
	return fmt.Sprintf("SystemdCgroup = %t in %s", uses == config.CgroupDriverSystemd, r.file)
}

func (r *found) driverFix(want string) string {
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

// sandboxImage looks for the image of the process that holds a sandbox. It is a
// warning, since the runtime pulls it with the first pod where it has a network.
func sandboxImage(ctx context.Context, m Machine, cri Runtime, r found) Result {
	const name = "sandbox image"
	image := r.config.SandboxImage
	if image == "" && r.name == "containerd" {
		image = pinnedSandbox(m.Config(ctx, r.pid, r.file)) // since 2.0
	}
	if image == "" {
		return warn(name, "see that it is there, or that the runtime can pull it: crictl images",
			"%s does not tell which one it uses", cmp.Or(r.name, "the runtime"))
	}
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	there, err := cri.ImageStatus(ctx, &runtimeapi.ImageStatusRequest{Image: &runtimeapi.ImageSpec{Image: image}})
	switch {
	case err != nil:
		return fail(name, "look at the runtime's log: journalctl -u containerd", "cannot look up %s: %s", image, said(err))
	case there.GetImage() == nil:
		missing := warn(name, fmt.Sprintf("pull it: ctr -n k8s.io images pull %s; or without a network: nodelet images import ARCHIVE", image),
			"%s is not on this machine: the first pod pulls it, or fails where there is no network", image)
		if r.name == "containerd" { // others cannot import one
			missing = missing.by(Change{Image: image})
		}
		return missing
	}
	return ok(name, "%s", image)
}

// pinnedSandbox finds the image of the sandboxes in the configuration of containerd, which
// has it in a table of its own.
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
