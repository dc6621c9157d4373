package source

import (
	"fmt"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"
	apiequality "k8s.io/apimachinery/pkg/api/equality"
	"k8s.io/apimachinery/pkg/runtime"

	"nodelet.dev/nodelet/internal/apis"
	"nodelet.dev/nodelet/internal/apis/objects"
)

// skippedUpgradeHook explains when an upgrade-only Helm hook runs.
const skippedUpgradeHook = "Helm upgrade hook: skipped at first install, applied once a pod template in the manifest changes"

func (it item) isUpgradeHook() bool {
	o, ok := it.value.(objects.Object)
	return ok && apis.IsUpgradeHook(o.GetAnnotations())
}

func (it item) isInstallHook() bool {
	o, ok := it.value.(objects.Object)
	return ok && apis.IsInstallHook(o.GetAnnotations())
}

// AppSuffix ends the file name of a named application. apply gives no other input such a name, so --name never selects
// a file by coincidence.
const AppSuffix = ".app.yaml"

// pinInstallHooks reverts the changes to install-only hooks in next, and returns a note for each. Named applications
// are exempt: apply has pinned their hooks, and unlike the agent it can distinguish an upgrade from a reinstall.
func (o *origin) pinInstallHooks(name string, next map[id]item) (notes []objects.Problem) {
	if !strings.Contains(name, "://") && strings.HasSuffix(name, AppSuffix) {
		return nil
	}
	for i, it := range next {
		if old := o.items[i]; old.isInstallHook() && it.isInstallHook() && old.value != it.value {
			next[i] = old
			notes = append(notes, objects.Problem{Origin: name, Line: it.line, Reason: apis.ReasonSkipped, Message: fmt.Sprintf(
				"%s: %s: a Helm install hook keeps its first version; to change it, remove it and add it again", name, i)})
		}
	}
	slices.SortFunc(notes, compareProblems)
	return notes[:min(len(notes), problemsMax)]
}

// activeUpgradeHooks returns the upgrade-only hooks that are in force. A hook that was delivered once is stored
// like any object, so the decision survives a restart without extra state.
func (o *origin) activeUpgradeHooks(content *parsedManifest) []item {
	if len(content.upgradeHooks) == 0 {
		return nil
	}
	upgraded := slices.ContainsFunc(content.items, func(it item) bool {
		old, exists := o.items[it.id]
		return exists && !apiequality.Semantic.DeepEqual(podTemplate(old.value), podTemplate(it.value))
	})
	return slices.DeleteFunc(slices.Clone(content.upgradeHooks), func(hook item) bool {
		return !upgraded && !o.items[hook.id].isUpgradeHook()
	})
}

// podTemplate returns the template of a workload, the spec of a pod, or nil.
func podTemplate(object runtime.Object) *corev1.PodTemplateSpec {
	if p, ok := object.(*corev1.Pod); ok {
		return &corev1.PodTemplateSpec{Spec: p.Spec}
	}
	return apis.TemplateOf(object)
}
