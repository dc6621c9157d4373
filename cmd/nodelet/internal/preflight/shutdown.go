package preflight

import (
	"context"
	"fmt"
	"maps"
	"path/filepath"
	"regexp"
	"slices"
	"time"

	"nodelet.dev/nodelet/internal/host/systemd"
)

// checkShutdown checks that systemd-logind delays a shutdown for as long as the pods need, or will once the agent runs.
func checkShutdown(ctx context.Context, m Machine, need time.Duration, agentRuns bool) Result {
	const name = "shutdown"
	if need == 0 {
		return ok(name, "shutdownGracePeriod is 0s: pods are not stopped gracefully at shutdown")
	}
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	delay, err := m.ShutdownDelay(ctx)
	switch {
	case err != nil:
		return warn(name, "install and start dbus and systemd-logind; without them run nodelet drain before a shutdown, and set "+
			"shutdownGracePeriod to 0s",
			"%v: pods are not stopped gracefully at shutdown", err)
	case delay >= need:
		return ok(name, "systemd-logind waits %s for pods, which need %s", delay, need)
	}
	tooShort := fmt.Sprintf("systemd-logind waits only %s for pods, which need %s", delay, need)
	if file := overridingLogindDropIn(m); file != "" {
		return warn(name, "remove InhibitDelayMaxSec from that file, and restart nodelet", "%s: %s overrides nodelet's drop-in", tooShort, file)
	}
	if agentRuns {
		return warn(name, "restart nodelet; if that does not help, raise InhibitDelayMaxSec in the last file that sets it "+
			"(systemd-analyze cat-config systemd/logind.conf), and reboot", "%s: the running agent has not raised the delay", tooShort)
	}
	return ok(name, "systemd-logind waits %s for pods; nodelet run raises this to the %s that they need", delay, need)
}

var inhibitDelaySetting = regexp.MustCompile(`(?m)^\s*InhibitDelayMaxSec\s*=`)

// overridingLogindDropIn returns the last drop-in that sets the delay, if logind reads it after nodelet's drop-in.
func overridingLogindDropIn(m Machine) (path string) {
	byName := map[string]string{}
	for _, dir := range []string{"/usr/lib", "/usr/local/lib", "/run", "/etc"} { // a later directory masks files of the same name
		for _, file := range m.glob(dir + "/systemd/logind.conf.d/*.conf") {
			byName[filepath.Base(file)] = file
		}
	}
	for _, name := range slices.Sorted(maps.Keys(byName)) {
		if name > systemd.LogindDropIn && inhibitDelaySetting.MatchString(m.readFile(byName[name])) {
			path = byName[name]
		}
	}
	return path
}
