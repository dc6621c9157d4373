package target

import (
	"encoding/json"
	"fmt"
	"slices"

	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/apis/agentapi"
	"nodelet.dev/nodelet/internal/apis/kruise"
	"nodelet.dev/nodelet/internal/injection"
	"nodelet.dev/nodelet/internal/pod"
)

// selectSidecarSet selects a SidecarSet and the pods that it is injected into, in all namespaces unless one was given.
func (t *Target) selectSidecarSet(in Objects) error {
	t.SidecarSets = filter(in.SidecarSets, func(s *agentapi.SidecarSetState) bool { return s.Name == t.Name })
	t.Rollouts = filter(in.Rollouts, func(r *agentapi.Rollout) bool { return r.Kind == t.Kind && r.Name == t.Name })
	if len(t.SidecarSets) == 0 {
		if len(t.Rollouts) > 0 {
			return notFound("SidecarSet %q was rejected: %s", t.Name, t.Rollouts[0].Message)
		}
		return notFound("SidecarSet %q not found", t.Name)
	}
	inScope := func(namespace string) bool { return t.Namespace == "" || t.Namespace == namespace }
	set := &t.SidecarSets[0]
	set.Pods = filter(set.Pods, func(p *agentapi.SidecarPodState) bool { return inScope(p.Namespace) })
	t.Pods = filter(in.Pods, func(p *corev1.Pod) bool {
		_, injected := injection.InjectedSidecars(p, t.Name)
		return injected && inScope(p.Namespace) && !pod.FromCluster(p)
	})
	return nil
}

// Sidecars returns the active containers that the target's SidecarSet injected into a pod, or its init containers if
// there are no others. With all, it returns both, and the idle hot-upgrade containers too.
func (t *Target) Sidecars(p *corev1.Pod, all bool) ([]string, error) {
	sidecars, _ := injection.InjectedSidecars(p, t.Name)
	var names []string
	for _, name := range sidecars {
		active, hotUpgradePair := injection.ServingContainer(p, name), kruise.SlotNames(name)
		names = append(names, active)
		if all && active != name {
			names = append(names, hotUpgradePair[:]...)
		}
	}
	if all || len(names) == 0 {
		var set kruise.SidecarSet
		if err := json.Unmarshal(t.SidecarSets[0].Object, &set); err != nil {
			return nil, fmt.Errorf("cannot decode SidecarSet %s from the agent: %w", t.Name, err)
		}
		for i := range set.Spec.InitContainers {
			names = append(names, set.Spec.InitContainers[i].Name)
		}
	}
	return slices.DeleteFunc(Containers(p), func(name string) bool { return !slices.Contains(names, name) }), nil
}
