package manifests

import (
	"fmt"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"
	apiequality "k8s.io/apimachinery/pkg/api/equality"

	"nodelet.dev/nodelet/internal/apis"
	"nodelet.dev/nodelet/internal/apis/apps"
	"nodelet.dev/nodelet/internal/apis/objects"
	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/pod/values"
)

// compareValues finds the containers that read, at their start, values which the apply changes. It sets [Plan.RestartedByValues],
// and adds a note for each workload or Pod whose containers go on with the old values.
func (p *Plan) compareValues() {
	p.RestartedByValues = map[Ref]bool{}
	declared := slices.Concat(p.Inputs, p.Kept)
	before, after := ValuesIn(p.Installed), ValuesIn(declared)
	installed := map[Ref]*corev1.Pod{}
	for _, o := range p.Installed {
		installed[refOf(o)] = LongRunningPod(o)
	}
	for _, o := range declared {
		old, next := installed[refOf(o)], LongRunningPod(o)
		if old == nil || next == nil {
			continue
		}
		var names []string
		for c := range pod.Containers(&next.Spec) {
			hash := func(from values.Objects) string { return values.Key(nil).StartupHash(next, c, from, "") }
			switch {
			case pod.KindOf(&next.Spec, c.Name) == pod.KindInit || pod.SameHash(hash(before), hash(after)):
			case slices.Contains(pod.RestartsOnChange(next), c.Name):
				p.RestartedByValues[refOf(o)] = true
			case apiequality.Semantic.DeepEqual(old, next): // a new template brings the new values
				names = append(names, c.Name)
			}
		}
		if len(names) > 0 {
			p.Notes = append(p.Notes, fmt.Sprintf("%s: the old values of variables or subPath files stay in container %s; run "+
				"nodelet restart %[1]s, or give its pods the annotation %[3]s", refOf(o), strings.Join(names, ", "), pod.RestartOnChangeAnnotation))
		}
	}
}

// ValuesIn returns the ConfigMaps and Secrets among some objects, as containers read them.
func ValuesIn(all []objects.Object) *objects.Cache {
	var list []objects.Object
	for _, o := range all {
		if kind := apis.KindOf(o); kind == apis.KindConfigMap || kind == apis.KindSecret {
			full, _ := apis.DefaultObject(o).(objects.Object)
			list = append(list, full)
		}
	}
	cache := objects.NewCache()
	cache.Replace(objects.FileSource, list...)
	return cache
}

// LongRunningPod returns a Pod or the template of a workload, unless that runs to completion or has no pods.
func LongRunningPod(o objects.Object) *corev1.Pod {
	t := apis.TemplateOf(o)
	if p, isPod := o.(*corev1.Pod); isPod {
		t = &corev1.PodTemplateSpec{Spec: p.Spec}
		t.Annotations = apps.WithoutKeys(p.Annotations, pod.OriginAnnotation)
	} else if t == nil || apps.WorkloadSizeOf(o).Pods == 0 {
		return nil
	}
	if pod.RunsToCompletion(&t.Spec) {
		return nil
	}
	p := &corev1.Pod{ObjectMeta: t.ObjectMeta, Spec: t.Spec}
	p.Namespace = o.GetNamespace()
	return p
}
