package release

import (
	"maps"

	"nodelet.dev/nodelet/internal/apis"
	"nodelet.dev/nodelet/internal/apis/objects"
)

// keptHooksMax limits the hooks that an application keeps after its manifest has dropped them, because a chart may give its hooks
// new names in every release.
const keptHooksMax = 1000

// dropExcessHooks returns the kept objects of an origin without the upgrade hooks beyond keptHooksMax, and counts those hooks for
// [Stage.TakeExcessHooks]. Install hooks do not accumulate, and the policy keep always holds.
func (s *Stage) dropExcessHooks(origin string, kept []objects.Object) (remaining []objects.Object) {
	upgradeHooks := 0
	for _, o := range kept {
		isExempt := apis.HasKeepPolicy(o.GetAnnotations()) || apis.IsInstallHook(o.GetAnnotations())
		switch {
		case isExempt:
			remaining = append(remaining, o)
		case upgradeHooks < keptHooksMax:
			remaining = append(remaining, o)
			upgradeHooks++
		default:
			s.excessHooks[origin]++
		}
	}
	return remaining
}

// TakeExcessHooks returns how many hooks of each origin have been deleted since the last call, because of keptHooksMax.
func (s *Stage) TakeExcessHooks() map[string]int {
	defer clear(s.excessHooks)
	return maps.Clone(s.excessHooks)
}
