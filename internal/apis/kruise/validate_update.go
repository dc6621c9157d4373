package kruise

import (
	"fmt"
	"slices"

	"k8s.io/apimachinery/pkg/util/validation/field"
)

// ValidateUpdate validates an update of a set: a container's upgrade type and a canary's base are immutable. Unlike in
// OpenKruise, containers can be added.
func ValidateUpdate(before, after *SidecarSet) field.ErrorList {
	var all field.ErrorList
	if base := BaseOf(before); base != "" && BaseOf(after) != base {
		all = append(all, field.Forbidden(field.NewPath("metadata", "annotations").Key(BaseAnnotation),
			fmt.Sprintf("the base of a canary is immutable, and must remain %s", base)))
	}
	for i := range after.Spec.Containers {
		c := &after.Spec.Containers[i]
		path := field.NewPath("spec", "containers").Index(i)
		at := slices.IndexFunc(before.Spec.Containers, func(o Container) bool { return o.Name == c.Name })
		if at < 0 {
			continue
		}
		if was := before.Spec.Containers[at].UpgradeStrategy.UpgradeType; was != c.UpgradeStrategy.UpgradeType {
			all = append(all, field.Forbidden(path.Child("upgradeStrategy", "upgradeType"),
				fmt.Sprintf("field is immutable, and must remain %s", was)))
		}
	}
	return all
}

// BaseOf returns the name of a canary's base set, or "" if set is not a canary.
func BaseOf(set *SidecarSet) string {
	if set.Annotations[CanaryAnnotation] != "true" {
		return ""
	}
	return set.Annotations[BaseAnnotation]
}
