package preflight

import (
	"cmp"
	"context"
	"fmt"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"github.com/moby/sys/mountinfo"
	"github.com/pelletier/go-toml/v2"
	"github.com/prometheus/procfs"
	"golang.org/x/sys/unix"
	"k8s.io/utils/ptr"
)

// Tuning makes the runtime lighter on a small machine. Pods run without it, so only nodelet setup --tune applies it.
type Tuning struct {
	// Saves names the resource, such as "memory".
	Saves string
	// Reason says what the machine wastes without the tuning, and Effect how far the Changes reach.
	Reason, Effect string
	Changes        []Change
	// Skipped, if set, says why setup leaves the machine as it is.
	Skipped string
}

// checkTuning returns the tunings that would help. Its status is always OK, because the machine is ready without them.
func (r *runtimeInfo) checkTuning(ctx context.Context, m Machine) []Result {
	if r.name != "containerd" || r.status == nil {
		return nil
	}
	tunings := slices.Concat(r.tuneStatsPeriod(ctx, m), tuneHugePages(m), r.tuneTemporaryFiles(m))
	if len(tunings) == 0 {
		return nil
	}
	var savings, skipped []string
	for _, t := range tunings {
		if t.Skipped == "" {
			savings = append(savings, t.Saves)
		} else {
			skipped = append(skipped, t.Skipped)
		}
	}
	message := strings.Join(skipped, "; ")
	if len(savings) > 0 {
		message = "on a small machine, nodelet setup --tune saves " + enumerate(savings)
	}
	return []Result{{Name: "tuning", Status: OK, Message: message, Tunings: tunings}}
}

// enumerate joins words as in "a, b and c".
func enumerate(words []string) string {
	last := len(words) - 1
	if last == 0 {
		return words[0]
	}
	return strings.Join(words[:last], ", ") + " and " + words[last]
}

// CanTune reports whether nodelet setup --tune would change something because of this result.
func (r Result) CanTune() bool {
	return slices.ContainsFunc(r.Tunings, func(t Tuning) bool { return t.Skipped == "" })
}

// containerd's setting for how often it samples the CPU time of every container, and its tuned value.
const (
	statsPeriodKey = "stats_collect_period"
	statsPeriod    = "1m"
)

var statsPeriodLine = regexp.MustCompile(`(?m)^[ \t]*` + statsPeriodKey + ` = '` + statsPeriod + `'\r?\n`)

// WithoutTuning removes the tuned setting from containerd's configuration. It leaves any other value of that setting.
func WithoutTuning(text string) string { return statsPeriodLine.ReplaceAllString(text, "") }

// tuneStatsPeriod slows down the sampling that containerd 2.3 introduced. containerd uses the samples only for the CPU rate in
// its responses. nodelet computes its own rate from the cumulative CPU time, which containerd reads for each request.
func (r *runtimeInfo) tuneStatsPeriod(ctx context.Context, m Machine) []Tuning {
	running, samples := r.config.CPUSamplePeriod()
	if !samples {
		return nil
	}
	// The files may have changed since containerd started.
	configured := ptr.Deref(statsPeriodIn(r.configDump(ctx, m)), running)
	switch {
	case configured == statsPeriod && running == statsPeriod:
		return nil
	case configured != statsPeriod && configured != "":
		return []Tuning{{Skipped: fmt.Sprintf("%s stays at %q, because containerd's configuration sets it", statsPeriodKey, configured)}}
	}
	return []Tuning{{
		Saves:  "idle CPU",
		Reason: "containerd samples every container each second, and nodelet does not use the samples",
		Effect: "restarts containerd, and then applies to all pods",
		Changes: []Change{r.editConfig(func(text string, _ int) (string, error) {
			// Also in version 2 of the format. In that version's CRI table, the same key is a number, and concerns snapshots.
			return setTOML(text, statsPeriod, "plugins", runtimePlugin, statsPeriodKey)
		})},
	}}
}

// statsPeriodIn returns the period in a dump of containerd's configuration, or nil if the dump is unavailable.
func statsPeriodIn(dump string) *string {
	var c struct {
		Plugins struct {
			Runtime struct {
				Period *string `toml:"stats_collect_period"`
			} `toml:"io.containerd.cri.v1.runtime"`
		} `toml:"plugins"`
	}
	if err := toml.Unmarshal([]byte(dump), &c); err != nil {
		return nil
	}
	return c.Plugins.Runtime.Period
}

const (
	hugePagesMode = "/sys/kernel/mm/transparent_hugepage/enabled"
	// hugePagesFile sorts last, because the first file that names a path wins. A file that the user adds later overrides it.
	hugePagesFile = "/etc/tmpfiles.d/zz-nodelet-hugepages.conf"
)

const hugePagesText = `# Written by nodelet setup --tune: only programs that ask for transparent huge pages get them.
w ` + hugePagesMode + ` - - - - madvise
`

// tuneHugePages stops the kernel from backing the small heap of each shim with pages of 2 MB. GODEBUG=disablethp=1 would
// affect only containerd and its shims, but those of Debian 12 are too old for it.
func tuneHugePages(m Machine) []Tuning {
	// In a container, the mode is read-only, and belongs to the host.
	if !strings.Contains(m.readFile(hugePagesMode), "[always]") || unix.Access(m.path(hugePagesMode), unix.W_OK) != nil {
		return nil
	}
	if choice := findHugePagesChoice(m); choice != "" {
		return []Tuning{{Skipped: "transparent huge pages stay in the mode always, because " + choice}}
	}
	if !m.hasSystemd() {
		return []Tuning{{Skipped: "to save memory without systemd, add transparent_hugepage=madvise to the kernel's command line"}}
	}
	return []Tuning{{
		Saves:  "memory",
		Reason: "the kernel gives every process transparent huge pages, which doubles the memory of each pod's shim",
		Effect: "affects the whole machine, and a program with gigabytes of heap can become slower; " +
			"running pods keep their huge pages until they are recreated",
		Changes: []Change{{File: hugePagesMode, Edit: replaceWith("madvise\n")}, {File: hugePagesFile, Edit: replaceWith(hugePagesText)}},
	}}
}

// findHugePagesChoice returns the evidence that somebody chose the mode always, or "" if that mode is only the kernel's default.
func findHugePagesChoice(m Machine) string {
	if m.exists(hugePagesFile) {
		return "something has overridden " + hugePagesFile
	}
	for _, pattern := range []string{
		"/proc/cmdline", "/etc/tmpfiles.d/*.conf", "/etc/sysfs.conf", "/etc/sysfs.d/*.conf", "/etc/systemd/system/*.service", "/etc/rc.local",
	} {
		for _, path := range m.glob(pattern) {
			for line := range strings.Lines(m.readFile(path)) {
				if line, _, _ = strings.Cut(line, "#"); strings.Contains(line, "transparent_hugepage") && strings.Contains(line, "always") {
					return path + " sets it"
				}
			}
		}
	}
	switch {
	case m.readFile("/etc/tuned/active_profile") != "":
		return "the profile of tuned decides the mode"
	case strings.Contains(m.readFile("/boot/config-"+m.Kernel), "# CONFIG_TRANSPARENT_HUGEPAGE_ALWAYS is not set"):
		return "somebody has changed the kernel's default"
	}
	return ""
}

const runtimeDirFile = "/etc/systemd/system/containerd.service.d/10-nodelet-runtime-dir.conf"

const runtimeDirText = `# Written by nodelet setup --tune: the shims keep the temporary file of each exec probe in memory.
[Service]
Environment=XDG_RUNTIME_DIR=/run
`

// quietMountsFile applies to every mount below /run/containerd/runc, because its directory's name ends with a hyphen.
const quietMountsFile = "/etc/systemd/system/run-containerd-runc-.mount.d/10-nodelet-quiet.conf"

const quietMountsText = `# Written by nodelet setup --tune: runc 1.1 mounts itself for each exec probe, which systemd would log.
[Mount]
LogLevelMax=notice
`

// tuneTemporaryFiles moves the file that the shim writes for each exec off the disk. In every supported version, the shim inherits
// containerd's environment, and creates the file in XDG_RUNTIME_DIR, or else in the directory for temporary files.
func (r *runtimeInfo) tuneTemporaryFiles(m Machine) []Tuning {
	environment := readProcess(m, r.pid, procfs.Proc.Environ)
	isService := func(g procfs.Cgroup) bool { return strings.Contains(g.Path, "/containerd.service") }
	runtimeDir := flagValue(environment, "XDG_RUNTIME_DIR")
	switch {
	case !isInMemory(m, "/run") || isInMemory(m, cmp.Or(runtimeDir, flagValue(environment, "TMPDIR"), "/tmp")):
		return nil
	case runtimeDir != "":
		return []Tuning{{Skipped: fmt.Sprintf("XDG_RUNTIME_DIR stays at %q, because containerd's environment sets it", runtimeDir)}}
	case !m.hasSystemd() || !slices.ContainsFunc(readProcess(m, r.pid, procfs.Proc.Cgroups), isService):
		return []Tuning{{Skipped: "to save disk writes without containerd.service, start containerd with XDG_RUNTIME_DIR=/run"}}
	}
	return []Tuning{{
		Saves:  "disk writes",
		Reason: "for each exec probe, the shim writes a temporary file to the disk, and systemd may log a temporary mount",
		Effect: "restarts containerd, and reaches only new pods",
		Changes: []Change{
			{File: runtimeDirFile, Edit: replaceWith(runtimeDirText), Restart: true},
			{File: quietMountsFile, Edit: replaceWith(quietMountsText)},
		},
	}}
}

// isInMemory reports whether a directory is on a tmpfs.
func isInMemory(m Machine, dir string) bool {
	var innermost mountinfo.Info
	for _, mount := range m.mounts(nil) {
		relative, err := filepath.Rel(mount.Mountpoint, dir)
		if err == nil && filepath.IsLocal(relative) && len(mount.Mountpoint) >= len(innermost.Mountpoint) {
			innermost = *mount
		}
	}
	return innermost.FSType == "tmpfs"
}
