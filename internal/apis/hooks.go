package apis

import (
	"strconv"
	"strings"
)

// helmHookAnnotation lists the events at which Helm creates an object. `helm template` prints all hooks.
const helmHookAnnotation = "helm.sh/hook"

// helmHookEvents reports whether an object with this value of helmHookAnnotation is created at an install and at
// an upgrade.
func helmHookEvents(value string) (install, upgrade bool) {
	if value == "" {
		return true, true
	}
	for event := range strings.SplitSeq(strings.ToLower(value), ",") {
		switch strings.TrimSpace(event) {
		case "pre-install", "post-install", "crd-install":
			install = true
		case "pre-upgrade", "post-upgrade":
			upgrade = true
		}
	}
	return install, upgrade
}

// IsUpgradeHook reports whether annotations mark a Helm hook that runs at upgrades but not at the first install.
func IsUpgradeHook(annotations map[string]string) bool {
	install, upgrade := helmHookEvents(annotations[helmHookAnnotation])
	return upgrade && !install
}

// IsInstallHook reports whether annotations mark a Helm hook that runs at the first install but not at upgrades.
func IsInstallHook(annotations map[string]string) bool {
	install, upgrade := helmHookEvents(annotations[helmHookAnnotation])
	return install && !upgrade
}

// IsInstalled reports whether Helm creates an object with these annotations at the first install.
func IsInstalled(annotations map[string]string) bool {
	install, _ := helmHookEvents(annotations[helmHookAnnotation])
	return install
}

// PreHook says when Helm runs a hook before it applies the other objects of a chart.
type PreHook struct {
	Install, Upgrade bool
	// Weight orders the hooks, lowest first.
	Weight int
}

// PreHookOf returns the events of a pre-install or pre-upgrade hook. isHook is false for any other object.
func PreHookOf(annotations map[string]string) (hook PreHook, isHook bool) {
	for event := range strings.SplitSeq(strings.ToLower(annotations[helmHookAnnotation]), ",") {
		hook.Install = hook.Install || strings.TrimSpace(event) == "pre-install"
		hook.Upgrade = hook.Upgrade || strings.TrimSpace(event) == "pre-upgrade"
	}
	if weight := annotations["helm.sh/hook-weight"]; weight != "" {
		hook.Weight, _ = strconv.Atoi(weight) // Helm takes a malformed weight as 0 too
	}
	return hook, hook.Install || hook.Upgrade
}

// SurvivesUpgrade reports whether an object stays when the next version of its chart omits it. Charts render a generated
// Secret only while it does not exist, and rely on Helm deleting neither hooks nor objects with the policy keep.
func SurvivesUpgrade(kind string, annotations map[string]string) bool {
	holdsData := kind == KindSecret || kind == KindConfigMap || kind == KindPersistentVolumeClaim
	return annotations["helm.sh/resource-policy"] == "keep" || IsInstallHook(annotations) || holdsData && annotations[helmHookAnnotation] != ""
}
