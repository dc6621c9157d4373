package preflight

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/moby/sys/mountinfo"
)

func root(m Machine) Result {
	if m.UID != 0 {
		return fail("root", "run it with sudo", "running as uid %d: nodelet run needs root, and some checks see less without", m.UID)
	}
	return ok("root", "running as uid 0")
}

// kernel asks for pidfds, without which a container that the runtime fails to
// stop stays.
func kernel(m Machine) Result {
	var major, minor int
	if _, err := fmt.Sscanf(m.Kernel, "%d.%d", &major, &minor); err != nil {
		return warn("kernel", "see that it is 5.3 or newer: uname -r", "%q is no release that can be understood", m.Kernel)
	}
	if major < 5 || (major == 5 && minor < 3) {
		return warn("kernel", "boot a kernel of 5.3 or newer",
			"%s has no pidfd_open: nodelet cannot kill a container that the runtime fails to stop", m.Kernel)
	}
	return ok("kernel", "%s", m.Kernel)
}

// firstYear is before nodelet existed: an earlier clock was never set.
const firstYear = 2020

func clock(m Machine) Result {
	const name = "clock"
	now := m.Now.UTC().Format(time.DateTime) + " UTC"
	if m.Now.UTC().Year() < firstYear {
		return fail(name, "set the clock: timedatectl set-ntp true, or date -s; certificates of registries are not valid before they were made",
			"it says %s and was never set", now)
	}
	switch synced, err := m.Synchronised(); {
	case err != nil:
		return warn(name, "see whether it is right: date -u", "%s; %v", now, err)
	case !synced:
		return warn(name, "let something keep it right: timedatectl set-ntp true, or install chrony",
			"%s, and the kernel knows of nothing that keeps it right", now)
	}
	return ok(name, "%s, synchronised", now)
}

// forwarding is what a bridge or router plugin relies on.
func forwarding(m Machine) Result {
	const name, path = "forwarding", "/proc/sys/net/ipv4/ip_forward"
	switch value := m.text(path); value {
	case "1":
		return ok(name, "net.ipv4.ip_forward is 1")
	case "":
		return warn(name, "see that IPv4 forwarding is on: sysctl net.ipv4.ip_forward", "cannot read %s", path)
	default:
		const keep = "/etc/sysctl.d/99-nodelet.conf"
		return fail(name, "sysctl -w net.ipv4.ip_forward=1, and the same setting in "+keep+" to keep it",
			"net.ipv4.ip_forward is %s: pods reach nothing outside of this machine", value).
			by(Change{File: keep, Edit: holds("net.ipv4.ip_forward = 1\n")}, Change{File: path, Edit: holds("1\n")})
	}
}

// services looks for the program that leads the traffic of Services.
func services(m Machine, off bool) Result {
	const name = "services"
	if off {
		return ok(name, "off by the configuration")
	}
	for _, dir := range []string{"/usr/sbin", "/sbin", "/usr/bin", "/bin", "/usr/local/sbin", "/usr/local/bin"} {
		if path := dir + "/nft"; m.exists(path) {
			return ok(name, "%s leads their traffic", path)
		}
	}
	return warn(name, "install nftables", "the program nft is missing: pods do not reach Services by their addresses")
}

func cgroupMounts(m Machine) []*mountinfo.Info {
	text := strings.NewReader(m.text("/proc/self/mountinfo"))
	list, err := mountinfo.GetMountsFromReader(text, mountinfo.FSTypeFilter("cgroup", "cgroup2"))
	if err != nil {
		return nil // as without a mount
	}
	return list
}

// cgroupVersion is 2, or 1 also for the hybrid, in which containers use
// version 1; zero when nothing is mounted.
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

// readOnly reports whether groups cannot be made where containers have theirs.
func readOnly(m Machine) bool {
	return slices.ContainsFunc(cgroupMounts(m), func(mount *mountinfo.Info) bool {
		ours := mount.Mountpoint == "/sys/fs/cgroup" || strings.HasPrefix(mount.Mountpoint, "/sys/fs/cgroup/memory")
		return ours && slices.Contains(strings.Split(mount.Options, ","), "ro")
	})
}

// needed are the controllers that limits of pods need.
func needed() []string { return []string{"cpu", "memory", "pids"} }

func lacking(given []string) []string {
	return slices.DeleteFunc(needed(), func(c string) bool { return slices.Contains(given, c) })
}

// undelegated returns the controllers that groups below the top do not have and cannot
// get: the top is not that of the machine, but of a container, and has processes.
func undelegated(m Machine) []string {
	if m.text("/sys/fs/cgroup/cgroup.type") == "" || m.text("/sys/fs/cgroup/cgroup.procs") == "" {
		return nil
	}
	return lacking(strings.Fields(m.text("/sys/fs/cgroup/cgroup.subtree_control")))
}

// cgroups asks for the controllers that limits of pods need.
func cgroups(m Machine) Result {
	const name = "cgroup"
	version, hybrid := cgroupVersion(m)
	var have []string
	var fix string
	switch version {
	case 0:
		return fail(name, "mount cgroup2 on /sys/fs/cgroup, as systemd does at boot", "no cgroup file system is mounted on /sys/fs/cgroup")
	case 2:
		have = strings.Fields(m.text("/sys/fs/cgroup/cgroup.controllers"))
		fix = "boot with cgroup_enable=CONTROLLER on the kernel's command line (on a Raspberry Pi: in /boot/firmware/cmdline.txt)"
	default:
		for line := range strings.Lines(m.text("/proc/cgroups")) {
			if f := strings.Fields(line); len(f) == 4 && f[1] != "0" && f[3] == "1" {
				have = append(have, f[0])
			}
		}
		fix = "boot with cgroup_enable=CONTROLLER on the kernel's command line"
	}
	if missing := lacking(have); len(missing) > 0 {
		return fail(name, strings.ReplaceAll(fix, "CONTROLLER", missing[0]), "version %d lacks %s, so limits of pods cannot hold",
			version, strings.Join(missing, ", "))
	}
	if readOnly(m) {
		return warn(name, "mount it writable; a container that nodelet runs in needs a cgroup namespace of its own, or the host's",
			"version %d is mounted read-only: pods have no groups of their own, and no limits as a whole", version)
	}
	if version == 2 {
		if kept := undelegated(m); len(kept) > 0 {
			return fail(name, "let what starts nodelet move the processes into a group below it first, such as /sys/fs/cgroup/init",
				"version 2, whose top (/sys/fs/cgroup) does not give %s on to the groups below, and cannot while processes are in it",
				strings.Join(kept, ", "))
		}
		return ok(name, "version 2 with %s", strings.Join(needed(), ", "))
	}
	kind := "version 1"
	if hybrid {
		kind = "version 1, hybrid with 2"
	}
	return warn(name, "boot with systemd.unified_cgroup_hierarchy=1 on the kernel's command line",
		"%s; it works, but runtimes give it up: containerd no later than May 2029", kind)
}

// shuttingDown asks whether pods end in order when the machine shuts down.
func shuttingDown(ctx context.Context, m Machine, need time.Duration) Result {
	const name = "shutdown"
	if need == 0 {
		return ok(name, "shutdownGracePeriod is 0s: pods are not ended in order when the machine shuts down")
	}
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	delay, err := m.ShutdownDelay(ctx)
	switch {
	case err != nil:
		return warn(name, "install and start dbus and systemd-logind; without them run nodelet drain before a shutdown, and set "+
			"shutdownGracePeriod to 0s",
			"%v: pods do not end in order when the machine shuts down", err)
	case delay < need:
		return ok(name, "systemd-logind waits %s for pods, which nodelet run makes the %s that they have", delay, need)
	}
	return ok(name, "systemd-logind waits %s for pods, which have %s", delay, need)
}
