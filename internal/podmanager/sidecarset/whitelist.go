package sidecarset

import (
	"encoding/json"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/apimachinery/pkg/util/validation/field"

	"nodelet.dev/nodelet/internal/apis/kruise"
	"nodelet.dev/nodelet/internal/pod"
)

// whitelist is what that key has, as JSON.
type whitelist struct {
	Rules []struct {
		// Selector says for which sets, by their labels; nil is all.
		Selector *metav1.LabelSelector `json:"selector,omitempty"`
		// AllowedAnnotationKeyExprs are patterns, each of which may match any part of a
		// key.
		AllowedAnnotationKeyExprs []string `json:"allowedAnnotationKeyExprs"`
	} `json:"rules"`
}

// ValidatePatches checks the annotations that a set gives to pods: none is the agent's
// own, and a rule of the whitelist allows each, if the node has that ConfigMap; nil is a
// node without it.
//
// OpenKruise allows nothing without a whitelist, since whoever may make a SidecarSet in a
// cluster need not be one who may change the pods of others. On one machine there is no
// such border: whoever writes the manifest of a set could write those of the pods.
func ValidatePatches(s *kruise.SidecarSet, config *corev1.ConfigMap) field.ErrorList {
	var all field.ErrorList
	allowed, err := allowedKeys(s, config)
	for i := range s.Spec.PatchPodMetadata {
		path := field.NewPath("spec", "patchPodMetadata").Index(i).Child("annotations")
		for _, key := range slices.Sorted(maps.Keys(s.Spec.PatchPodMetadata[i].Annotations)) {
			switch {
			case owned(key):
				all = append(all, field.Forbidden(path.Key(key), "the agent itself decides on this annotation"))
			case err != nil:
				all = append(all, field.Forbidden(path.Key(key), err.Error()))
			case !allowed(key):
				all = append(all, field.Forbidden(path.Key(key),
					fmt.Sprintf("ConfigMap %s/%s does not allow it", kruise.ConfigNamespace, kruise.ConfigName)))
			}
		}
	}
	return all
}

// allowedKeys returns what the whitelist says of a set.
func allowedKeys(s *kruise.SidecarSet, config *corev1.ConfigMap) (func(key string) bool, error) {
	if config == nil || config.Data[kruise.WhitelistKey] == "" {
		return func(string) bool { return true }, nil
	}
	fail := func(err error) (func(string) bool, error) {
		return nil, fmt.Errorf("cannot read %s of ConfigMap %s/%s: %w", kruise.WhitelistKey, kruise.ConfigNamespace, kruise.ConfigName, err)
	}
	var list whitelist
	if err := json.Unmarshal([]byte(config.Data[kruise.WhitelistKey]), &list); err != nil {
		return fail(err)
	}
	var patterns []*regexp.Regexp
	for i, rule := range list.Rules {
		if rule.Selector != nil {
			selector, err := metav1.LabelSelectorAsSelector(rule.Selector)
			if err != nil {
				return fail(fmt.Errorf("the selector of rule %d: %w", i, err))
			}
			if !selector.Matches(labels.Set(s.Labels)) {
				continue
			}
		}
		for _, text := range rule.AllowedAnnotationKeyExprs {
			pattern, err := regexp.Compile(text)
			if err != nil {
				return fail(fmt.Errorf("rule %d: %w", i, err))
			}
			patterns = append(patterns, pattern)
		}
	}
	return func(key string) bool {
		return slices.ContainsFunc(patterns, func(p *regexp.Regexp) bool { return p.MatchString(key) })
	}, nil
}

// owned reports whether an annotation of pods is the agent's: what it keeps about
// sidecars, where a pod comes from, and what the author of a pod tells it about that pod.
// A set may have no part in these; what only says how sidecars are to be treated is not
// among them, and neither are keys under these domains that others read.
func owned(key string) bool {
	domain, name, _ := strings.Cut(key, "/")
	switch {
	case key == pod.SwapOrderAnnotation, key == pod.RestartOnChangeAnnotation, key == pod.InPlaceGraceAnnotation:
		return false
	case domain == "kruise.io", strings.HasSuffix(domain, ".sidecarset.kruise.io"):
		return true
	case domain == "nodelet.dev", strings.HasSuffix(domain, ".nodelet.dev"):
		return true
	}
	return domain == "kubernetes.io" && strings.HasPrefix(name, "config.")
}
