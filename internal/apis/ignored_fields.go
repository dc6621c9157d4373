package apis

import (
	"strings"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/util/validation/field"

	"nodelet.dev/nodelet/internal/apis/kruise"
	"nodelet.dev/nodelet/internal/apis/podspec"
	"nodelet.dev/nodelet/internal/apis/support"
)

// SidecarSetNoEffectMessages returns a message for each field or variable of a SidecarSet that has no effect on a single node.
func SidecarSetNoEffectMessages(set *kruise.SidecarSet) []string {
	return append(support.NoEffectMessages(set), podspec.EnvVarsWithoutEffect(SidecarSetAsPod(set))...)
}

// IgnoredFields returns what to report when a manifest is read. Harmless fields of pods, pod templates
// and SidecarSets are left out: the agent reports those when it uses them.
func IgnoredFields(object runtime.Object) []support.IgnoredField {
	var out []support.IgnoredField
	k := kindNamed(KindOf(object))
	support.Walk(object, func(path *field.Path, r support.Rule) {
		switch at := path.String(); {
		case r.Level != support.Ignored:
		case r.Warns:
			out = append(out, needsCluster(at, r.Reason))
		case k.name != KindPod && k.name != KindSidecarSet && !strings.HasPrefix(at, k.template+"."):
			out = append(out, support.IgnoredField{Field: at, Reason: support.ReasonWithoutEffect, Message: at + " has no effect: " + r.Reason})
		}
	})
	if s, ok := object.(*corev1.Service); ok {
		out = append(out, ignoredServiceFields(s)...)
	}
	if set, ok := object.(*kruise.SidecarSet); ok {
		for _, key := range kruise.UnknownAnnotations(set) {
			out = append(out, podspec.IgnoredAnnotation(nil, key, " on a SidecarSet; see nodelet help sidecars"))
		}
	}
	return append(out, ignoredAnnotations(object)...)
}

func needsCluster(path, why string) support.IgnoredField {
	return support.IgnoredField{Field: path, Reason: ReasonNeedsCluster, Message: path + " is ignored and needs a cluster: " + why}
}
