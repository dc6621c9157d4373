package apis

import (
	"strconv"
	"strings"
)

// helmHookAnnotation lists the events at which Helm creates an object. `helm template` prints all hooks.
const helmHookAnnotation = "helm.sh/hook"

// Hook says when Helm creates a hook.
type Hook struct {
	PreInstall, PostInstall, PreUpgrade, PostUpgrade bool
	// Weight orders the hooks of one event, lowest first.
	Weight int
}

// IsHook reports whether an object is a Helm hook.
func IsHook(annotations map[string]string) bool { return annotations[helmHookAnnotation] != "" }

// HookOf returns the events of a Helm hook. isHook is false for any other object.
func HookOf(annotations map[string]string) (hook Hook, isHook bool) {
	events := annotations[helmHookAnnotation]
	if events == "" {
		return hook, false
	}
	for event := range strings.SplitSeq(strings.ToLower(events), ",") {
		switch strings.TrimSpace(event) {
		case "pre-install":
			hook.PreInstall = true
		case "post-install", "crd-install":
			hook.PostInstall = true
		case "pre-upgrade":
			hook.PreUpgrade = true
		case "post-upgrade":
			hook.PostUpgrade = true
		}
	}
	hook.Weight, _ = strconv.Atoi(annotations["helm.sh/hook-weight"]) // Helm takes a malformed weight as 0 too
	return hook, true
}

// IsPre reports whether the hook precedes the other objects at some event.
func (h Hook) IsPre() bool { return h.PreInstall || h.PreUpgrade }

// AtUpgrade reports whether the hook runs at upgrades.
func (h Hook) AtUpgrade() bool { return h.PreUpgrade || h.PostUpgrade }

// helmHookEvents reports whether an object with this value of helmHookAnnotation is created at an install and at
// an upgrade.
func helmHookEvents(value string) (install, upgrade bool) {
	hook, isHook := HookOf(map[string]string{helmHookAnnotation: value})
	return !isHook || hook.PreInstall || hook.PostInstall, !isHook || hook.AtUpgrade()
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

// YieldsToRegular reports whether an object is a hook that a regular object of the same name replaces. Charts render a ConfigMap or
// Secret twice, because Helm creates the regular object only after the hook Job that reads it.
func YieldsToRegular(kind string, annotations map[string]string) bool {
	return IsHook(annotations) && (kind == KindConfigMap || kind == KindSecret)
}

// argoHookAnnotation lists the phases in which Argo CD creates an object.
const argoHookAnnotation = "argocd.argoproj.io/hook"

// isSkippedArgoHook reports whether a value of argoHookAnnotation names only phases that are no part of a successful sync.
func isSkippedArgoHook(phases string) (isSkipped bool) {
	for phase := range strings.SplitSeq(strings.ToLower(phases), ",") {
		switch strings.TrimSpace(phase) {
		case "presync", "sync", "postsync":
			return false
		case "predelete", "postdelete", "syncfail", "skip":
			isSkipped = true
		}
	}
	return isSkipped
}

// helmCoversArgoHook reports whether a Helm hook is also marked for the phases of an ordinary sync only. Charts that support both
// tools have such hooks, and Helm's annotation then gives the intended order.
func helmCoversArgoHook(annotations map[string]string) bool {
	for phase := range strings.SplitSeq(annotations[argoHookAnnotation], ",") {
		if phase = strings.TrimSpace(phase); phase != "PreSync" && phase != "Sync" && phase != "PostSync" {
			return false
		}
	}
	return IsHook(annotations)
}

// SurvivesUpgrade reports whether an object stays when the next version of its chart omits it. Charts render a generated
// Secret only while it does not exist, and rely on Helm deleting neither hooks nor objects with the policy keep.
// The Jobs and Pods of upgrades do not stay, because many have a new name each time, and they would run again.
func SurvivesUpgrade(kind string, annotations map[string]string) bool {
	staysAsHook := IsInstallHook(annotations) || IsHook(annotations) && !IsTask(kind)
	return (HasKeepPolicy(annotations) || staysAsHook) && !RunsAtUpgrades(kind, annotations)
}

// HasKeepPolicy reports whether annotations forbid Helm to delete an object at an upgrade.
func HasKeepPolicy(annotations map[string]string) bool {
	return annotations["helm.sh/resource-policy"] == "keep"
}

// IsTask reports whether Helm waits for a hook of this kind to complete.
func IsTask(kind string) bool { return kind == "Job" || kind == KindPod }

// RunsAtUpgrades reports whether an object is a Job or a Pod that runs as a hook at every upgrade.
func RunsAtUpgrades(kind string, annotations map[string]string) bool {
	hook, _ := HookOf(annotations)
	return hook.AtUpgrade() && IsTask(kind)
}
