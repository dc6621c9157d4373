package problems

import (
	"fmt"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/apis/agentapi"
	"nodelet.dev/nodelet/internal/apis/apps"
	"nodelet.dev/nodelet/internal/host/printable"
	"nodelet.dev/nodelet/internal/podmanager"
)

// addPressure adds one condition for all resources that the node is short of.
func (f *findings) addPressure(s *State) {
	var causes, conditions, details []string
	for _, p := range s.Pressures {
		conditions, details = append(conditions, p.Condition), append(details, p.Message)
	}
	if len(conditions) > 0 {
		effect := "pods may be evicted"
		if slices.ContainsFunc(s.Pods, func(p corev1.Pod) bool { return p.Status.Reason == podmanager.ReasonEvicted }) {
			effect = "pods have been evicted"
		}
		causes = append(causes, "it has "+strings.Join(conditions, " and ")+", so "+effect)
	}
	for _, d := range s.LowDisks {
		causes = append(causes, fmt.Sprintf("the disk of %s has only %s free, and pods are evicted below %s",
			d.Path, printable.Bytes(d.FreeBytes), printable.Bytes(d.EvictionBytes)))
	}
	if len(causes) == 0 {
		return
	}
	commands := "nodelet top and nodelet images"
	if len(s.LowDisks) > 0 || slices.Contains(conditions, string(corev1.NodeDiskPressure)) {
		commands = "nodelet top, nodelet images and nodelet claims"
	}
	f.add(0, agentapi.Problem{
		Kind: apps.ProblemPressure, Object: "node", Cause: printable.Sentence(causes...),
		Remedy: "free the resource; see " + commands, Detail: strings.Join(details, "; "),
	})
}
