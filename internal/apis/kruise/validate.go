package kruise

import (
	"iter"
	"regexp"
	"slices"

	"k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/validation"
	"k8s.io/apimachinery/pkg/util/validation/field"
)

// nameMax is the maximum length of a set or container name.
const nameMax = 63

// Validate checks the SidecarSet-specific fields of a defaulted set. Package apis validates its containers and
// volumes by the rules for pods.
func Validate(s *SidecarSet) field.ErrorList {
	var all field.ErrorList
	name := field.NewPath("metadata", "name")
	if !regexp.MustCompile(`^[a-zA-Z0-9-]+$`).MatchString(s.Name) {
		all = append(all, field.Invalid(name, s.Name, "must consist of letters, digits and '-'"))
	}
	if len(s.Name) > nameMax {
		all = append(all, field.TooLong(name, s.Name, nameMax))
	}
	spec := field.NewPath("spec")
	if s.Spec.Selector == nil {
		all = append(all, field.Required(spec.Child("selector"), "must select the pods to inject into"))
	}
	all = append(all, validateSelector(s.Spec.Selector, spec.Child("selector"))...)
	all = append(all, validateSelector(s.Spec.NamespaceSelector, spec.Child("namespaceSelector"))...)
	if len(s.Spec.Containers)+len(s.Spec.InitContainers) == 0 {
		all = append(all, field.Required(spec.Child("containers"), "must have at least one container"))
	}
	for i := range s.Spec.Containers {
		all = append(all, validateContainer(&s.Spec.Containers[i], spec.Child("containers").Index(i), true)...)
	}
	for i := range s.Spec.InitContainers {
		all = append(all, validateContainer(&s.Spec.InitContainers[i], spec.Child("initContainers").Index(i), false)...)
	}
	all = append(all, validateHotUpgradeNames(&s.Spec, spec)...)
	all = append(all, validateCanary(s)...)
	extension, errs := readExtension(s)
	all = append(all, errs...)
	all = append(all, validateUpdateStrategy(&s.Spec, extension.Scope, spec.Child("updateStrategy"))...)
	all = append(all, validateRevision(s.Spec.InjectionStrategy.Revision, spec.Child("injectionStrategy", "revision"))...)
	all = append(all, validatePatches(s.Spec.PatchPodMetadata, spec.Child("patchPodMetadata"))...)
	if n := s.Spec.RevisionHistoryLimit; n != nil && *n < 0 {
		all = append(all, field.Invalid(spec.Child("revisionHistoryLimit"), *n, "must not be negative"))
	}
	return all
}

// validateSelector validates an optional selector, which must not be empty.
func validateSelector(s *metav1.LabelSelector, path *field.Path) field.ErrorList {
	if s == nil {
		return nil
	}
	all := validation.ValidateLabelSelector(s, validation.LabelSelectorValidationOptions{}, path)
	if len(s.MatchLabels)+len(s.MatchExpressions) == 0 {
		all = append(all, field.Required(path, "an empty selector would select everything"))
	}
	return all
}

func validateContainer(c *Container, path *field.Path, isRegular bool) field.ErrorList {
	var all field.ErrorList
	all = append(all, oneOf(path.Child("podInjectPolicy"), c.PodInjectPolicy, BeforeApp, AfterApp)...)
	upgrade := path.Child("upgradeStrategy")
	all = append(all, oneOf(upgrade.Child("upgradeType"), c.UpgradeStrategy.UpgradeType, ColdUpgrade, HotUpgrade)...)
	if c.UpgradeStrategy.UpgradeType == HotUpgrade && c.UpgradeStrategy.HotUpgradeEmptyImage == "" {
		all = append(all, field.Required(upgrade.Child("hotUpgradeEmptyImage"), "the standby slot needs an image"))
	}
	all = append(all, oneOf(path.Child("shareVolumePolicy", "type"), c.ShareVolumePolicy.Type, ShareEnabled, ShareDisabled)...)
	if d := c.ShareVolumeDevicePolicy; d != nil {
		all = append(all, oneOf(path.Child("shareVolumeDevicePolicy", "type"), d.Type, ShareEnabled, ShareDisabled)...)
	}
	for i := range c.TransferEnv {
		all = append(all, validateTransferEnv(&c.TransferEnv[i], path.Child("transferEnv").Index(i))...)
	}
	if c.ResourcesPolicy != nil {
		if !isRegular && !IsNative(*c) {
			all = append(all, field.Forbidden(path.Child("resourcesPolicy"), "may not be set on a regular init container"))
		}
		if len(c.Resources.Limits)+len(c.Resources.Requests) > 0 {
			all = append(all, field.Forbidden(path.Child("resourcesPolicy"), "may not be used together with resources"))
		}
		all = append(all, validateResourcesPolicy(c.ResourcesPolicy, path.Child("resourcesPolicy"))...)
	}
	return all
}

func validateTransferEnv(t *TransferEnv, path *field.Path) field.ErrorList {
	var all field.ErrorList
	switch from := t.SourceContainerNameFrom; {
	case t.SourceContainerName == "" && from == nil:
		all = append(all, field.Required(path.Child("sourceContainerName"), "must name the container to copy from"))
	case t.SourceContainerName != "" && from != nil:
		all = append(all, field.Forbidden(path.Child("sourceContainerNameFrom"), "may not be used together with sourceContainerName"))
	case from != nil && (from.FieldRef == nil || !PodField().MatchString(from.FieldRef.FieldPath)):
		all = append(all, field.Invalid(path.Child("sourceContainerNameFrom", "fieldRef", "fieldPath"), from.FieldRef,
			"must be metadata.labels['KEY'] or metadata.annotations['KEY']"))
	}
	if t.EnvName == "" && len(t.EnvNames) == 0 {
		all = append(all, field.Required(path.Child("envName"), "must name at least one variable"))
	}
	return all
}

func validateResourcesPolicy(r *ResourcesPolicy, path *field.Path) field.ErrorList {
	all := oneOf(path.Child("targetContainersMode"), r.TargetContainersMode, ModeSum, ModeMax)
	if _, err := regexp.Compile(r.TargetContainersNameRegex); err != nil {
		all = append(all, field.Invalid(path.Child("targetContainersNameRegex"), r.TargetContainersNameRegex, err.Error()))
	}
	exprPath := path.Child("resourcesExpr")
	if r.ResourcesExpr.Limits == nil && r.ResourcesExpr.Requests == nil {
		all = append(all, field.Required(exprPath, "must have limits or requests"))
	}
	for _, section := range []struct {
		name string
		*Expressions
	}{{"limits", r.ResourcesExpr.Limits}, {"requests", r.ResourcesExpr.Requests}} {
		if section.Expressions == nil {
			continue
		}
		all = append(all, validateExpression(exprPath.Child(section.name, "cpu"), section.CPU, "cpu")...)
		all = append(all, validateExpression(exprPath.Child(section.name, "memory"), section.Memory, "memory")...)
	}
	return all
}

// validateExpression validates an expression by evaluating it with a value at which no sensible expression fails.
func validateExpression(path *field.Path, expression, variable string) field.ErrorList {
	if expression == "" {
		return nil
	}
	if _, err := parseExpression(expression, variable, resource.MustParse("1Ti")); err != nil {
		return field.ErrorList{field.Invalid(path, expression, err.Error())}
	}
	return nil
}

// validateHotUpgradeNames checks that the two containers of each hot-upgrade sidecar, <name>-1 and <name>-2, have unique
// names that are not too long.
func validateHotUpgradeNames(spec *Spec, path *field.Path) field.ErrorList {
	usedNames := map[string]bool{}
	for _, c := range slices.Concat(spec.Containers, spec.InitContainers) {
		usedNames[c.Name] = true
	}
	all := hotUpgradeNameErrors(spec.Containers, usedNames, path.Child("containers"))
	return append(all, hotUpgradeNameErrors(spec.InitContainers, usedNames, path.Child("initContainers"))...)
}

func hotUpgradeNameErrors(list []Container, usedNames map[string]bool, path *field.Path) field.ErrorList {
	var all field.ErrorList
	for i := range list {
		c := &list[i]
		if c.UpgradeStrategy.UpgradeType != HotUpgrade {
			continue
		}
		names := SlotNames(c.Name)
		at := path.Index(i).Child("name")
		if usedNames[names[0]] || usedNames[names[1]] {
			all = append(all, field.Invalid(at, c.Name, "another container has the name of one of its two slots"))
		}
		if len(names[0]) > nameMax {
			all = append(all, field.TooLong(at, c.Name, nameMax-len(names[0])+len(c.Name)))
		}
	}
	return all
}

func validateRevision(r *InjectionRevision, path *field.Path) field.ErrorList {
	if r == nil {
		return nil
	}
	var all field.ErrorList
	if r.CustomVersion == nil && r.RevisionName == nil {
		all = append(all, field.Required(path, "one of customVersion and revisionName"))
	}
	return append(all, oneOf(path.Child("policy"), r.Policy, RevisionAlways, RevisionPartial)...)
}

func validatePatches(list []MetadataPatch, path *field.Path) field.ErrorList {
	var all field.ErrorList
	seen := map[string]bool{}
	for i := range list {
		at := path.Index(i)
		if len(list[i].Annotations) == 0 {
			all = append(all, field.Required(at.Child("annotations"), "must have at least one annotation"))
		}
		all = append(all, oneOf(at.Child("patchPolicy"), list[i].PatchPolicy, PatchRetain, PatchOverwrite, PatchMergeJSON)...)
		for key := range list[i].Annotations {
			if seen[key] {
				all = append(all, field.Duplicate(at.Child("annotations").Key(key), key))
			}
			seen[key] = true
		}
	}
	return all
}

// oneOf validates an enumerated value.
func oneOf[T ~string](path *field.Path, value T, values ...T) field.ErrorList {
	if slices.Contains(values, value) {
		return nil
	}
	return field.ErrorList{field.NotSupported(path, value, values)}
}

// validateCanary validates the canary annotations, except for rules that involve other sets.
func validateCanary(s *SidecarSet) field.ErrorList {
	path := field.NewPath("metadata", "annotations")
	switch value := s.Annotations[CanaryAnnotation]; value {
	case "", "false":
		return nil
	case "true":
	default:
		return field.ErrorList{field.NotSupported(path.Key(CanaryAnnotation), value, []string{"true", "false"})}
	}
	var all field.ErrorList
	switch base := s.Annotations[BaseAnnotation]; base {
	case "":
		all = append(all, field.Required(path.Key(BaseAnnotation), "must name the canary's base SidecarSet"))
	case s.Name:
		all = append(all, field.Invalid(path.Key(BaseAnnotation), base, "a set cannot be its own canary"))
	}
	if t := s.Spec.UpdateStrategy.Type; t != NotUpdate {
		all = append(all, field.Invalid(field.NewPath("spec", "updateStrategy", "type"), t,
			"a canary is injected and never updates pods that run: use NotUpdate"))
	}
	return all
}

// PodField returns the pattern of a field path to a label or an annotation.
func PodField() *regexp.Regexp {
	return regexp.MustCompile(`^metadata\.(labels|annotations)\['(.+)'\]$`)
}

// ContainerPaths yields the init and regular containers of a set with their field paths.
func ContainerPaths(s *SidecarSet) iter.Seq2[*field.Path, *Container] {
	return func(yield func(*field.Path, *Container) bool) {
		for i := range s.Spec.InitContainers {
			if !yield(field.NewPath("spec", "initContainers").Index(i), &s.Spec.InitContainers[i]) {
				return
			}
		}
		for i := range s.Spec.Containers {
			if !yield(field.NewPath("spec", "containers").Index(i), &s.Spec.Containers[i]) {
				return
			}
		}
	}
}
