package config

import (
	"fmt"
	"strings"

	"k8s.io/apimachinery/pkg/api/resource"
)

// minSizeBytes is the smallest positive size that is taken literally. A smaller size has the wrong unit or none: 500m is 500 megabytes
// for Docker, but half a byte as a Kubernetes quantity.
const minSizeBytes = 1000

// dropTinySizes returns a warning for each size below minSizeBytes, and removes it from the explicit settings so that its default
// applies. An error instead would keep all pods down after the next boot. A cluster node keeps the value, as the kubelet does.
func dropTinySizes(explicit *value) (warnings []string) {
	joinsCluster := explicit.field("kubeconfig").text() != ""
	check := func(parent *value, path string, names ...string) {
		for _, name := range names {
			size := parent.field(name)
			q, err := resource.ParseQuantity(size.text())
			if err != nil || q.Sign() <= 0 || q.CmpInt64(minSizeBytes) >= 0 {
				continue
			}
			outcome := ""
			if !joinsCluster {
				outcome = ", so the default applies"
				if path == "evictionHard" {
					mergeEvictionDefaults(explicit, size.origin)
				}
				delete(parent.fields, name)
			}
			warnings = append(warnings, fmt.Sprintf("%s: %s: %q means less than a kilobyte%s; did you mean %sMi?",
				size.origin, join(path, name), size.text(), outcome, strings.TrimRight(size.text(), "numkKMGTi")))
		}
	}
	check(explicit, "", "containerLogMaxSize", "keptLogsMaxSize")
	for _, name := range []string{"kubeReserved", "systemReserved"} {
		check(explicit.field(name), name, "memory", "ephemeral-storage")
	}
	for _, name := range []string{"evictionHard", "evictionSoft", "evictionMinimumReclaim"} {
		check(explicit.field(name), name, signalMemory, SignalNodeFS, SignalImageFS)
	}
	for i, class := range explicit.field("runtimeClasses").list {
		check(class.field("overhead").field("podFixed"), fmt.Sprintf("runtimeClasses[%d].overhead.podFixed", i), "memory")
	}
	return warnings
}

// mergeEvictionDefaults rewrites evictionHard so that removing a signal restores its default, instead of disabling the signal. The
// signals that the user has omitted stay disabled.
func mergeEvictionDefaults(explicit *value, origin Origin) {
	const setting = "mergeDefaultEvictionSettings"
	if merges, _ := explicit.field(setting).scalar.(bool); merges {
		return
	}
	explicit.set(setting, &value{origin: origin, scalar: true})
	hard := explicit.field("evictionHard")
	for _, signal := range evictionSignals() {
		if hard.fields[signal] == nil {
			hard.fields[signal] = &value{origin: hard.origin, scalar: "0"}
		}
	}
}
