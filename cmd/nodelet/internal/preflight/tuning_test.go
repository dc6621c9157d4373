package preflight

import (
	"context"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"nodelet.dev/nodelet/internal/host/criinfo"
)

const mountsTmpOnDisk = "22 1 254:0 / / rw - ext4 /dev/vda rw\n24 22 0:22 / /run rw - tmpfs none rw\n"

// untunedHost is Debian 12 as it is installed.
func untunedHost() files {
	return healthyHost().with(files{
		hugePagesMode:                 "[always] madvise never\n",
		"/boot/config-6.1.0-18-amd64": "CONFIG_TRANSPARENT_HUGEPAGE_ALWAYS=y\n",
		"/proc/self/mountinfo":        mountsTmpOnDisk,
		"/proc/700/environ":           "LANG=C\x00PATH=/usr/bin\x00",
		"/proc/700/cgroup":            "0::/system.slice/containerd.service\n",
	})
}

// tuningOf runs the check on a containerd that reports a statsCollectPeriod, given as JSON.
func tuningOf(t *testing.T, host files, period string) (result Result, found bool) {
	t.Helper()
	m, runtime := host.machine(t), newRuntime()
	if period != "" {
		runtime.info["config"] = strings.Replace(infoV2, "{", `{"statsCollectPeriod":`+period+",", 1)
	}
	m.Runtime = func(string, string) (Runtime, error) { return runtime, nil }
	results := Run(t.Context(), m, defaultConfig())
	i := slices.IndexFunc(results, func(r Result) bool { return r.Name == "tuning" })
	if i < 0 {
		return Result{}, false
	}
	return results[i], true
}

func TestTuningIsOnlyANote(t *testing.T) {
	result, _ := tuningOf(t, untunedHost(), `""`)
	require.Equal(t, []string{"ok tuning: on a small machine, nodelet setup --tune saves idle CPU, memory and disk writes"}, lines(result))
	require.Empty(t, result.Changes)
	var changed []string
	for _, tuning := range result.Tunings {
		for _, c := range tuning.Changes {
			changed = append(changed, c.File)
		}
	}
	require.Equal(t, []string{containerdFile, hugePagesMode, hugePagesFile, runtimeDirFile, quietMountsFile}, changed)

	tuned := untunedHost().with(files{hugePagesMode: "always [madvise] never\n", "/proc/700/environ": "XDG_RUNTIME_DIR=/run\x00"})
	_, found := tuningOf(t, tuned, `"1m"`)
	require.False(t, found)
}

func TestWhichTuningsApply(t *testing.T) {
	const cpu, memory, writes = "idle CPU", "memory", "disk writes"
	const alwaysStays = "transparent huge pages stay in the mode always, because "
	for name, tt := range map[string]struct {
		period string
		host   files
		want   []string
	}{
		"containerd 1.x, where the key concerns snapshots": {period: `10`, want: []string{memory, writes}},
		"containerd 2.0 to 2.2":                            {want: []string{memory, writes}},
		"containerd 2.3":                                   {period: `""`, want: []string{cpu, memory, writes}},
		"own period": {
			period: `"1s"`, want: []string{`stats_collect_period stays at "1s", because containerd's configuration sets it`, memory, writes},
		},
		"no huge pages":       {host: files{hugePagesMode: "always madvise [never]\n"}, want: []string{writes}},
		"kernel without them": {host: files{hugePagesMode: ""}, want: []string{writes}},
		"comment on them":     {host: files{"/etc/sysfs.conf": "# transparent_hugepage/enabled = always\n"}, want: []string{memory, writes}},
		"kernel's command line": {
			host: files{"/proc/cmdline": "quiet transparent_hugepage=always\n"}, want: []string{alwaysStays + "/proc/cmdline sets it", writes},
		},
		"own tmpfiles": {
			host: files{"/etc/tmpfiles.d/thp.conf": "w " + hugePagesMode + " - - - - always\n"},
			want: []string{alwaysStays + "/etc/tmpfiles.d/thp.conf sets it", writes},
		},
		"tuned": {
			host: files{"/etc/tuned/active_profile": "virtual-guest\n"},
			want: []string{alwaysStays + "the profile of tuned decides the mode", writes},
		},
		"not the kernel's default": {
			host: files{"/boot/config-6.1.0-18-amd64": "# CONFIG_TRANSPARENT_HUGEPAGE_ALWAYS is not set\n"},
			want: []string{alwaysStays + "somebody has changed the kernel's default", writes},
		},
		"set back after the tuning": {
			host: files{hugePagesFile: hugePagesText}, want: []string{alwaysStays + "something has overridden " + hugePagesFile, writes},
		},
		"/tmp in memory": {
			host: files{"/proc/self/mountinfo": mountsTmpOnDisk + "25 22 0:23 / /tmp rw - tmpfs none rw\n"}, want: []string{memory},
		},
		"TMPDIR in memory": {host: files{"/proc/700/environ": "TMPDIR=/run/tmp\x00"}, want: []string{memory}},
		"TMPDIR on a disk": {host: files{"/proc/700/environ": "TMPDIR=/runner\x00"}, want: []string{memory, writes}},
		"own runtime directory": {
			host: files{"/proc/700/environ": "XDG_RUNTIME_DIR=/srv\x00"},
			want: []string{memory, `XDG_RUNTIME_DIR stays at "/srv", because containerd's environment sets it`},
		},
		"no systemd": {
			host: files{"/run/systemd/system/": "", "/proc/700/cgroup": "0::/\n"},
			want: []string{
				"to save memory without systemd, add transparent_hugepage=madvise to the kernel's command line",
				"to save disk writes without containerd.service, start containerd with XDG_RUNTIME_DIR=/run",
			},
		},
	} {
		t.Run(name, func(t *testing.T) {
			result, _ := tuningOf(t, untunedHost().with(tt.host), tt.period)
			var got []string
			for _, tuning := range result.Tunings {
				got = append(got, tuning.Saves+tuning.Skipped)
				require.Equal(t, tuning.Skipped == "", len(tuning.Changes) > 0)
			}
			require.Equal(t, tt.want, got)
		})
	}
}

// A script may overwrite the configuration while containerd keeps running with the earlier period.
func TestStatsPeriodIsReadFromTheFiles(t *testing.T) {
	for configured, want := range map[string]string{"": "idle CPU", "1m": "", "30s": `stays at "30s"`} {
		m := healthyHost().machine(t)
		m.Config = func(context.Context, int, string) string {
			return "[plugins.'io.containerd.cri.v1.images']\nstats_collect_period = 10\n" +
				"[plugins.'io.containerd.cri.v1.runtime']\nstats_collect_period = '" + configured + "'\n"
		}
		r := runtimeInfo{config: criinfo.Config{StatsCollectPeriod: []byte(`"1m"`)}}
		tunings := r.tuneStatsPeriod(t.Context(), m)
		if want == "" {
			require.Empty(t, tunings)
			continue
		}
		require.Len(t, tunings, 1)
		require.Contains(t, tunings[0].Saves+tunings[0].Skipped, want)
	}
}

// containerd does not start if the duration is in the CRI table of version 2, where it expects a number.
func TestStatsPeriodGoesIntoTheRuntimeTable(t *testing.T) {
	const table, line = "[plugins.\"io.containerd.cri.v1.runtime\"]\n", "  stats_collect_period = '1m'\n"
	const version2 = "version = 2\n[plugins.\"io.containerd.grpc.v1.cri\"]\n  stats_collect_period = 10\n"
	result, _ := tuningOf(t, untunedHost(), `""`)
	for before, want := range map[string]string{
		"":       "version = 3\n\n" + table + line,
		version2: version2 + "\n" + table + line,
		"version = 4\n" + table + "  stats_collect_period = ''\n": "version = 4\n" + table + line,
	} {
		after, err := result.Tunings[0].Changes[0].Edit(before)
		require.NoError(t, err)
		require.Equal(t, want, after)
		require.Equal(t, strings.TrimSuffix(want, line), WithoutTuning(after))
	}
}
