package plan_test

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"
	"pgregory.net/rapid"

	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/podsync/plan"
)

// parseResources parses the resources that the runtime reports for a container, such as cpu=100m/1,memory=-/64Mi.
func parseResources(t *testing.T, text string) *corev1.ResourceRequirements {
	t.Helper()
	if text == "nothing" {
		return nil
	}
	r := &corev1.ResourceRequirements{Requests: corev1.ResourceList{}, Limits: corev1.ResourceList{}}
	for part := range strings.SplitSeq(text, ",") {
		name, amounts, ok := strings.Cut(part, "=")
		require.True(t, ok, "resources are written cpu=100m/1, not %q", part)
		request, limit, _ := strings.Cut(amounts, "/")
		for list, amount := range map[*corev1.ResourceList]string{&r.Requests: request, &r.Limits: limit} {
			if amount != "" && amount != "-" {
				(*list)[corev1.ResourceName(name)] = resource.MustParse(amount)
			}
		}
	}
	return r
}

// applyResize updates the resources that the fake runtime reports.
func (w *fixture) applyResize(t rapid.TB, a plan.Action) {
	t.Helper()
	i := slices.IndexFunc(w.runtime.Containers, func(c pod.Container) bool { return c.ID == a.ID })
	require.GreaterOrEqual(t, i, 0, "%v targets an unknown container", a)
	c := &w.runtime.Containers[i]
	if c.Resources == nil {
		return
	}
	now := pod.ResourcesOf(c.Resources).With(a.Resource, a.Resources)
	c.Resources = &corev1.ResourceRequirements{
		Requests: corev1.ResourceList{corev1.ResourceCPU: *resource.NewMilliQuantity(now.CPURequest, resource.DecimalSI)},
		Limits: corev1.ResourceList{
			corev1.ResourceCPU:    *resource.NewMilliQuantity(now.CPULimit, resource.DecimalSI),
			corev1.ResourceMemory: *resource.NewQuantity(now.MemoryLimit, resource.BinarySI),
		},
	}
}

// appliedText prints a pod.AppliedResources in one line.
func appliedText(node any) string {
	text, err := json.Marshal(node)
	if err != nil {
		panic(err)
	}
	var g pod.AppliedResources
	if err := json.Unmarshal(text, &g); err != nil {
		panic(err)
	}
	out := fmt.Sprintf("(%s %v", g.ID, g.Resources)
	if g.Unknown {
		out = fmt.Sprintf("(%s unknown", g.ID)
	}
	if g.Intent != nil {
		out += fmt.Sprintf(", on the way to %v", g.Intent)
	}
	return out + ")"
}
