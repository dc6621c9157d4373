package source

import (
	"cmp"
	"maps"
	"slices"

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

// AppSuffix is the file name suffix of a manifest installed with `nodelet apply --name`. No other applied file gets
// this suffix, so --name cannot match an unrelated file.
const AppSuffix = ".app.yaml"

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
