package objects

import (
	"cmp"
	"slices"

	"k8s.io/apimachinery/pkg/util/sets"

	"nodelet.dev/nodelet/internal/apis"
)

// Upgrade is the replacement of an application's objects by a new manifest. [Upgrade.Decide] is the only definition of Helm's two
// rules for that: an upgrade neither adds nor changes an install hook, and it does not delete hooks and objects with the policy keep.
//
// The release stage applies the result to every manifest, and T is then an object. apply also shows the result and writes it to the
// file, so that the manifest directory has every Secret. T is then a YAML document.
type Upgrade[T any] struct {
	Installed, Next []Member[T]
	// IsInstalling means that the first install has not succeeded yet, so that install hooks may still be added.
	IsInstalling bool
	// Equal reports whether two versions of an object have the same content.
	Equal func(a, b T) bool
}

// Member is an object of an application.
type Member[T any] struct {
	Ref
	Annotations map[string]string
	// IsPending marks an installed hook that has not succeeded. It may be corrected or removed.
	IsPending bool
	// IsUnused marks an installed hook that nothing depends on yet, because the first install has not succeeded. It may be corrected.
	// It stays if the new manifest lacks it, because a chart may omit a Secret that its lookup finds.
	IsUnused bool
	Value    T
}

// Upgraded is the result of an upgrade.
type Upgraded[T any] struct {
	// Declared has the objects of the new manifest that count, each install hook in its installed version.
	Declared []T
	// Kept has the installed objects that stay although the new manifest lacks them.
	Kept []T
	// Ignored has the install hooks whose addition or change has no effect.
	Ignored []T
}

// Decide returns the objects that the application has after the upgrade.
func (u Upgrade[T]) Decide() (out Upgraded[T]) {
	declared, upgradeHooks := sets.New[Ref](), sets.New[Ref]()
	for _, m := range u.Next {
		declared.Insert(m.Ref)
		if apis.IsUpgradeHook(m.Annotations) {
			upgradeHooks.Insert(m.Ref)
		}
	}
	installed := map[Ref]Member[T]{}
	for _, m := range u.Installed {
		if _, hasTwin := installed[m.Ref]; !hasTwin || !apis.IsUpgradeHook(m.Annotations) {
			installed[m.Ref] = m
		}
		if !declared.Has(m.Ref) && !m.IsPending && apis.SurvivesUpgrade(m.Kind, m.Annotations) {
			out.Kept = append(out.Kept, m.Value)
		}
	}
	skipped := u.skippedAdditions(installed, declared)
	for _, m := range u.Next {
		old, isInstalled := installed[m.Ref]
		// An install hook may share its name with an upgrade hook, which replaces it at the first upgrade.
		yieldsToTwin := upgradeHooks.Has(m.Ref) && apis.IsUpgradeHook(old.Annotations)
		switch {
		case !apis.IsInstallHook(m.Annotations), old.IsPending, old.IsUnused, yieldsToTwin:
			out.Declared = append(out.Declared, m.Value)
		case skipped.Has(m.Ref), apis.RunsAtUpgrades(old.Kind, old.Annotations): // such an installed version would run again
			out.Ignored = append(out.Ignored, m.Value)
		case isInstalled && !u.Equal(old.Value, m.Value):
			out.Declared, out.Ignored = append(out.Declared, old.Value), append(out.Ignored, m.Value)
		default:
			out.Declared = append(out.Declared, m.Value)
		}
	}
	return out
}

// skippedAdditions returns the install hooks of the new manifest that are not installed, and must not be created.
func (u Upgrade[T]) skippedAdditions(installed map[Ref]Member[T], declared sets.Set[Ref]) sets.Set[Ref] {
	added := slices.DeleteFunc(slices.Clone(u.Next), func(m Member[T]) bool {
		_, isInstalled := installed[m.Ref]
		return isInstalled || !apis.IsInstallHook(m.Annotations)
	})
	if len(added) == 0 || MovesNamespace(u.ownRefs(), declared.UnsortedList()) {
		return nil
	}
	// The correction of a failed install may also rename the hooks that have succeeded. Hooks with the same events and weight run in
	// the order of their names, so the first new names stand for those hooks.
	succeeded := map[apis.Hook]int{}
	for _, m := range u.Installed {
		if !declared.Has(m.Ref) && !m.IsPending && apis.IsTask(m.Kind) {
			hook, _ := apis.HookOf(m.Annotations)
			succeeded[hook]++
		}
	}
	slices.SortStableFunc(added, func(a, b Member[T]) int { return cmp.Compare(a.Name, b.Name) })
	skipped := sets.New[Ref]()
	for _, m := range added {
		hook, _ := apis.HookOf(m.Annotations)
		if isRenamed := apis.IsTask(m.Kind) && succeeded[hook] > 0; isRenamed || !u.IsInstalling {
			succeeded[hook]--
			skipped.Insert(m.Ref)
		}
	}
	return skipped
}

// ownRefs returns the installed objects that show the application's namespaces. A kept object may be left from an earlier move.
func (u Upgrade[T]) ownRefs() (refs []Ref) {
	for _, m := range u.Installed {
		if !apis.SurvivesUpgrade(m.Kind, m.Annotations) && m.Kind != apis.KindNamespace {
			refs = append(refs, m.Ref)
		}
	}
	return refs
}

// MovesNamespace reports whether a manifest uses none of the installed namespaces, or moves a workload out of a namespace that it no
// longer uses. For Helm that is another install, because one release name may exist in several namespaces.
func MovesNamespace(installed, next []Ref) bool {
	used := sets.New[string]()
	for _, r := range installed {
		used.Insert(r.Namespace)
	}
	vacated := used.Delete("").Clone()
	for _, r := range next {
		vacated.Delete(r.Namespace)
	}
	isMoved := func(old Ref) bool {
		isSuccessor := func(r Ref) bool { return r.Kind == old.Kind && r.Name == old.Name && !slices.Contains(installed, r) }
		return vacated.Has(old.Namespace) && apis.WorkloadKind(old.Kind) != "" && slices.ContainsFunc(next, isSuccessor)
	}
	return len(used) > 0 && len(vacated) == len(used) || slices.ContainsFunc(installed, isMoved)
}
