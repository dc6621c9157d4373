package kruise

import (
	"slices"
	"strconv"

	"k8s.io/apimachinery/pkg/util/intstr"
	"k8s.io/apimachinery/pkg/util/validation/field"
)

// validateUpdateStrategy validates the update strategy. Fields other than the type are checked only for RollingUpdate.
func validateUpdateStrategy(spec *Spec, scope string, path *field.Path) field.ErrorList {
	u := &spec.UpdateStrategy
	all := oneOf(path.Child("type"), u.Type, RollingUpdate, NotUpdate)
	if u.Type != RollingUpdate {
		return all
	}
	if scope != ScopeContainer && slices.ContainsFunc(spec.InitContainers, IsNative) {
		all = append(all, field.Invalid(path.Child("type"), u.Type,
			"native sidecars are updated in place only with the annotation "+AnnotationUpdateScope+": "+ScopeContainer+"; else use NotUpdate"))
	}
	all = append(all, validateSelector(u.Selector, path.Child("selector"))...)
	all = append(all, validateIntOrPercent(u.Partition, path.Child("partition"))...)
	all = append(all, validateIntOrPercent(u.MaxUnavailable, path.Child("maxUnavailable"))...)
	if u.Selector != nil && u.Partition != nil && u.Partition.String() != "0" && u.Partition.String() != "0%" {
		all = append(all, field.Forbidden(path.Child("partition"), "may not be used together with selector"))
	}
	all = append(all, validatePriorities(u.PriorityStrategy, path.Child("priorityStrategy"))...)
	return append(all, validateScatterTerms(u.ScatterStrategy, path.Child("scatterStrategy"))...)
}

// validateIntOrPercent validates a number or a percentage.
func validateIntOrPercent(v *intstr.IntOrString, path *field.Path) field.ErrorList {
	if v == nil {
		return nil
	}
	n, err := intstr.GetScaledValueFromIntOrPercent(v, 100, true)
	switch {
	case err != nil:
		return field.ErrorList{field.Invalid(path, v.String(), "must be a number or a percent, such as 3 or 25%")}
	case n < 0:
		return field.ErrorList{field.Invalid(path, v.String(), "must not be negative")}
	case v.Type == intstr.String && n > 100:
		return field.ErrorList{field.Invalid(path, v.String(), "must not be more than 100%")}
	}
	return nil
}

func validatePriorities(p *PriorityStrategy, path *field.Path) field.ErrorList {
	if p == nil {
		return nil
	}
	var all field.ErrorList
	if len(p.WeightPriority) > 0 && len(p.OrderPriority) > 0 {
		all = append(all, field.Forbidden(path.Child("orderPriority"), "may not be used together with weightPriority"))
	}
	for i := range p.WeightPriority {
		t := &p.WeightPriority[i]
		at := path.Child("weightPriority").Index(i)
		if t.Weight < 0 || t.Weight > 100 {
			all = append(all, field.Invalid(at.Child("weight"), t.Weight, "must be from 0 to 100"))
		}
		all = append(all, validateSelector(&t.MatchSelector, at.Child("matchSelector"))...)
	}
	for i, t := range p.OrderPriority {
		if t.OrderedKey == "" {
			all = append(all, field.Required(path.Child("orderPriority").Index(i).Child("orderedKey"), "the key of a label"))
		}
	}
	return all
}

func validateScatterTerms(terms []ScatterTerm, path *field.Path) field.ErrorList {
	var all field.ErrorList
	seen := map[ScatterTerm]bool{}
	for i, t := range terms {
		if t.Key == "" {
			all = append(all, field.Required(path.Index(i).Child("key"), "the key of a label"))
		}
		if seen[t] {
			all = append(all, field.Duplicate(path.Index(i), t.Key+"="+strconv.Quote(t.Value)))
		}
		seen[t] = true
	}
	return all
}
