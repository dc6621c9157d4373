package source

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"nodelet.dev/nodelet/internal/apis"
	"nodelet.dev/nodelet/internal/apis/objects"
)

// skippedUpgradeHook explains when an upgrade-only Helm hook runs.
const skippedUpgradeHook = "Helm upgrade hook: runs at upgrades, but not at the first install"

// SkippedHookCopy explains why a hook for which [apis.YieldsToRegular] holds is not used.
const SkippedHookCopy = "Helm hook: the regular object of the same name is used instead"

// addHookCopies adds the ConfigMap and Secret hooks whose name no regular object has. It runs after all other objects were added.
func (p *parsedManifest) addHookCopies(origin string, hooks []candidate, seen map[id]int) {
	if len(hooks) == 0 {
		return
	}
	regular := p.named()
	for _, c := range hooks {
		if regular.Has(c.id) {
			p.skip(c.id, c.line, apis.ReasonSkipped, SkippedHookCopy)
		} else {
			p.add(origin, c, seen)
		}
	}
}

func (it item) yieldsToRegular() bool {
	o, ok := it.value.(objects.Object)
	return ok && apis.YieldsToRegular(it.Kind, o.GetAnnotations())
}

func (it item) isUpgradeHook() bool {
	o, ok := it.value.(objects.Object)
	return ok && apis.IsUpgradeHook(o.GetAnnotations())
}

func (it item) isInstallHook() bool {
	o, ok := it.value.(objects.Object)
	return ok && apis.IsInstallHook(o.GetAnnotations())
}

func (it item) isPreHook() bool {
	o, ok := it.value.(objects.Object)
	if !ok {
		return false
	}
	hook, _ := apis.HookOf(o.GetAnnotations())
	return hook.IsPre()
}

// AppSuffix is the file name suffix of a manifest installed with `nodelet apply --name`. No other applied file gets
// this suffix, so --name cannot match an unrelated file.
const AppSuffix = ".app.yaml"

// pinInstallHooks reverts changes to install-only Helm hooks in next, and returns an informational problem for each.
// Files with AppSuffix are exempt: `nodelet apply` has already done this, and unlike the agent it can distinguish an
// upgrade from a reinstall.
func (s *lastGoodStore) pinInstallHooks(name string, next map[id]item) (infos []objects.Problem) {
	if !strings.Contains(name, "://") && strings.HasSuffix(name, AppSuffix) {
		return nil
	}
	installed := s.itemsBeforeAbsence(name)
	for i, it := range next {
		runs := i.Kind == "Job" || i.Kind == apis.KindPod // it may be corrected until it has succeeded, which its controller knows
		if old := installed[i]; old.isInstallHook() && it.isInstallHook() && old.value != it.value && !runs {
			next[i] = old
			infos = append(infos, objects.Problem{Origin: name, Line: it.line, Reason: apis.ReasonSkipped, Message: fmt.Sprintf(
				"%s: %s: a Helm install hook keeps its first version; to change it, remove it and add it again", name, i)})
		}
	}
	slices.SortFunc(infos, compareProblems)
	return infos[:min(len(infos), problemsMax)]
}

// addUpgradeHooks adds the upgrade-only hooks to a set. Like any object, a name stays with the origin that had it first.
func (s *lastGoodStore) addUpgradeHooks(set *objects.Set) {
	origins := slices.Sorted(maps.Keys(s.withProblems)) // an upgrade hook has a note
	owners := map[id]string{}
	for _, name := range origins {
		for _, it := range s.origins[name].upgradeHooks {
			if owners[it.id] == "" || s.hookOwners[it.id] == name {
				owners[it.id] = name
			}
		}
	}
	s.hookOwners = owners
	for _, name := range origins {
		for _, it := range s.origins[name].upgradeHooks {
			if owner := cmp.Or(s.owner[it.id], owners[it.id]); owner == name {
				set.UpgradeHooks = append(set.UpgradeHooks, valuesOf([]item{it})...)
			} else {
				set.Problems = append(set.Problems, alreadyDefined(name, owner, it))
			}
		}
	}
}
