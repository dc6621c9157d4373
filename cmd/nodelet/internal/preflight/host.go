package preflight

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/moby/sys/mountinfo"
	"github.com/prometheus/procfs"

	"nodelet.dev/nodelet/internal/apis/config"
	"nodelet.dev/nodelet/internal/host/printable"
	"nodelet.dev/nodelet/internal/network"
	"nodelet.dev/nodelet/internal/network/proxy"
)

func checkRoot(m Machine) Result {
	if m.UID != 0 {
		return fail("root", "run it with sudo", "running as uid %d: nodelet run needs root, and some checks are incomplete without it", m.UID)
	}
	return ok("root", "running as uid 0")
}

// checkKernel checks for pidfd support, which is needed to kill a container that the runtime fails to stop.
func checkKernel(m Machine) Result {
	var major, minor int
	if _, err := fmt.Sscanf(m.Kernel, "%d.%d", &major, &minor); err != nil {
		return warn("kernel", "check that the kernel is 5.3 or newer: uname -r", "%q is not a recognized kernel version", m.Kernel)
	}
	if major < 5 || (major == 5 && minor < 3) {
		return warn("kernel", "boot a kernel of 5.3 or newer",
			"%s has no pidfd_open: nodelet cannot kill a container that the runtime fails to stop", m.Kernel)
	}
	return ok("kernel", "%s", m.Kernel)
}

// minPlausibleYear predates nodelet, so a clock that shows an earlier year was never set.
const minPlausibleYear = 2020

func checkClock(m Machine) Result {
	const name = "clock"
	now := m.Now.UTC().Format(time.DateTime) + " UTC"
	if m.Now.UTC().Year() < minPlausibleYear {
		return fail(name, "set the clock: timedatectl set-ntp true, or date -s; until then, registry certificates are rejected",
			"the clock shows %s and was never set", now)
	}
	switch synced, err := m.ClockSynchronized(); {
	case err != nil:
		return warn(name, "check the time: date -u", "%s; %v", now, err)
	case !synced:
		return warn(name, "enable time synchronization: timedatectl set-ntp true, or install chrony",
			"%s; the clock is not synchronized", now)
	}
	return ok(name, "%s, synchronized", now)
}

func checkGit(m Machine, settings config.Git) []Result {
	if settings.URL == "" {
		return nil
	}
	if path := m.findProgram("git"); path != "" {
		return []Result{ok("git", "%s is installed", path)}
	}
	return []Result{fail("git", "install git", "git is not installed: no release arrives from %s", settings.URL)}
}

// ForwardingSwitch is the kernel's switch for IPv4 forwarding.
const ForwardingSwitch = "/proc/sys/net/ipv4/ip_forward"

// checkForwarding checks IPv4 forwarding, which the bridge plugin and routed networks need.
func checkForwarding(m Machine) Result {
	const name, path = "forwarding", ForwardingSwitch
	switch value := m.readFile(path); value {
	case "1":
		return ok(name, "net.ipv4.ip_forward is 1")
	case "":
		return warn(name, "check that IPv4 forwarding is on: sysctl net.ipv4.ip_forward", "cannot read %s", path)
	default:
		const sysctlFile = "/etc/sysctl.d/99-nodelet.conf"
		r := fail(name, "sysctl -w net.ipv4.ip_forward=1 # to keep this after a reboot, put the same setting into "+sysctlFile,
			"net.ipv4.ip_forward is %s: pods cannot reach DNS or other hosts, and other hosts cannot reach published ports", value)
		return r.withChanges(
			Change{File: sysctlFile, Edit: replaceWith("net.ipv4.ip_forward = 1\n")}, Change{File: path, Edit: replaceWith("1\n")})
	}
}

// findOtherProxy finds nothing for an alternate root, to which the running kernel does not belong.
func findOtherProxy(m Machine) network.OtherProxy {
	if m.Root != "" {
		return network.OtherProxy{}
	}
	chains, _ := network.IPv4Chains() // no nftables, or not root
	return network.FindOtherProxy(chains)
}

const checkRules = "services"

// checkServices checks that no other proxy keeps nodelet from serving Services, and that nft can program the agent's rules.
func checkServices(ctx context.Context, m Machine, c *config.Configuration, other network.OtherProxy) Result {
	const name = checkRules
	switch {
	case c.Services.Off() && !c.IsolatesPods() && !c.ClosesUplinks():
		return ok(name, "disabled in the configuration")
	case c.Services.Off():
	case other.Exists() && c.JoinsCluster():
		return ok(name, "%s serves the Services of the cluster; Services in local manifests are not served", other.Name)
	case other.Exists():
		return warn(name, other.Remedy(false), "%s", other.Cause())
	}
	if nft := m.findProgram("nft"); nft != "" {
		return tryRules(ctx, m, c, nft)
	}
	if c.Services.Off() {
		return warn(name, "install nftables", "nft is not installed: other machines can route through this one")
	}
	return warn(name, "install nftables", "nft is not installed: pods cannot reach Service addresses")
}

// tryRules checks that the kernel accepts the agent's rules.
func tryRules(ctx context.Context, m Machine, c *config.Configuration, nft string) Result {
	const name = checkRules
	if m.Root != "" || m.UID != 0 {
		return ok(name, "%s is installed", nft)
	}
	switch hostKeepsPorts, err := proxy.TryRules(ctx, !c.Services.Off()); {
	case errors.Is(err, context.DeadlineExceeded):
		return warn(name, "run the check again when the machine is less busy", "the rules were not tested: nft did not finish")
	case err != nil:
		lines := strings.Split(err.Error(), "\n") // nft prints the first error, its rule, and then all other errors
		r := fail(name, "install nftables 1.0.1 or later, and a kernel with the modules of nf_tables; after a kernel upgrade, reboot",
			"%s", printable.Line(strings.Join(lines[:min(2, len(lines))], " ")))
		if c.JoinsCluster() { // only the Services of local manifests need the rules
			r.Status = Warn
		}
		return r
	case !hostKeepsPorts:
		return ok(name, "the kernel accepts the rules, but lacks nft_socket: a Service takes up to a minute to yield its port to a host program")
	}
	return ok(name, "%s is installed, and the kernel accepts the rules", nft)
}

func cgroupMounts(m Machine) []*mountinfo.Info {
	return m.mounts(mountinfo.FSTypeFilter("cgroup", "cgroup2"))
}

// cgroupVersion returns the version that containers use, which is 1 in hybrid mode, or 0 if cgroups are not mounted.
func cgroupVersion(m Machine) (version int, hybrid bool) {
	for _, mount := range cgroupMounts(m) {
		switch {
		case mount.FSType == "cgroup":
			version = 1
		case mount.Mountpoint == "/sys/fs/cgroup":
			return 2, false
		default:
			hybrid = true
		}
	}
	return version, hybrid && version == 1
}

// cgroupsReadOnly reports whether the cgroup file system is mounted read-only.
func cgroupsReadOnly(m Machine) bool {
	return slices.ContainsFunc(cgroupMounts(m), func(mount *mountinfo.Info) bool {
		ours := mount.Mountpoint == "/sys/fs/cgroup" || strings.HasPrefix(mount.Mountpoint, "/sys/fs/cgroup/memory")
		return ours && slices.Contains(strings.Split(mount.Options, ","), "ro")
	})
}

// requiredControllers returns the controllers that enforce pod limits.
func requiredControllers() []string { return []string{"cpu", "memory", "pids"} }

func missingControllers(given []string) []string {
	return slices.DeleteFunc(requiredControllers(), func(c string) bool { return slices.Contains(given, c) })
}

// undelegatedControllers returns the controllers that cannot be enabled for child cgroups. That happens in a container whose root
// cgroup contains processes.
func undelegatedControllers(m Machine) []string {
	if m.readFile("/sys/fs/cgroup/cgroup.type") == "" || m.readFile("/sys/fs/cgroup/cgroup.procs") == "" {
		return nil
	}
	return missingControllers(strings.Fields(m.readFile("/sys/fs/cgroup/cgroup.subtree_control")))
}

// checkCgroups checks the cgroup version and controllers.
func checkCgroups(m Machine) Result {
	const name = "cgroup"
	version, hybrid := cgroupVersion(m)
	var have []string
	var fix string
	switch version {
	case 0:
		return fail(name, "mount cgroup2 on /sys/fs/cgroup, as systemd does at boot", "no cgroup file system is mounted on /sys/fs/cgroup")
	case 2:
		have = strings.Fields(m.readFile("/sys/fs/cgroup/cgroup.controllers"))
		fix = "boot with cgroup_enable=CONTROLLER on the kernel's command line (on a Raspberry Pi: in /boot/firmware/cmdline.txt)"
	default:
		for _, c := range readProc(m, procfs.FS.CgroupSummarys) {
			if c.Hierarchy != 0 && c.Enabled == 1 {
				have = append(have, c.SubsysName)
			}
		}
		fix = "boot with cgroup_enable=CONTROLLER on the kernel's command line"
	}
	if missing := missingControllers(have); len(missing) > 0 {
		return fail(name, strings.ReplaceAll(fix, "CONTROLLER", missing[0]), "version %d lacks %s, so pod limits cannot be enforced",
			version, strings.Join(missing, ", "))
	}
	if cgroupsReadOnly(m) {
		return warn(name, "mount it writable; a container that nodelet runs in needs a cgroup namespace of its own, or the host's",
			"version %d is mounted read-only: pod cgroups and pod-level limits are unavailable", version)
	}
	if version == 2 {
		if missing := undelegatedControllers(m); len(missing) > 0 {
			return fail(name, "before starting nodelet, move the processes into a child cgroup, such as /sys/fs/cgroup/init",
				"version 2, but the root cgroup (/sys/fs/cgroup) cannot delegate %s while it contains processes",
				strings.Join(missing, ", "))
		}
		return ok(name, "version 2 with %s", strings.Join(requiredControllers(), ", "))
	}
	kind := "version 1"
	if hybrid {
		kind = "version 1, hybrid with 2"
	}
	return warn(name, "boot with systemd.unified_cgroup_hierarchy=1 on the kernel's command line",
		"%s; cgroup v1 is deprecated, and containerd will drop it by May 2029", kind)
}
