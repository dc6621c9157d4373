package problems

import (
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"
	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"nodelet.dev/nodelet/internal/apis/agentapi"
	"nodelet.dev/nodelet/internal/apis/apps"
	"nodelet.dev/nodelet/internal/controller/workload"
	"nodelet.dev/nodelet/internal/images"
	"nodelet.dev/nodelet/internal/pod"
)

// stateWithApplications has applications with a Deployment, a ready pod and a Service. listings counts the calls of State.Services.
func stateWithApplications(n int) (s *State, listings *int) {
	s, listings = &State{}, new(int)
	var list []*corev1.Service
	s.Initialized, s.Services = true, func() []*corev1.Service { *listings++; return list }
	for i := range n {
		name := fmt.Sprint("app", i)
		meta := metav1.ObjectMeta{Name: name, Labels: map[string]string{"app": name}, Annotations: map[string]string{pod.OriginAnnotation: name}}
		deployment := &appsv1.Deployment{ObjectMeta: meta, Spec: appsv1.DeploymentSpec{Template: corev1.PodTemplateSpec{ObjectMeta: meta}}}
		s.Workloads = append(s.Workloads, workload.Progress{
			Key: apps.KeyOf(deployment), Object: deployment, Status: apps.Status{Replicas: 1, Updated: 1, Reason: apps.ReasonAvailable},
		})
		list = append(list, &corev1.Service{ObjectMeta: meta, Spec: corev1.ServiceSpec{Selector: meta.Labels}})
		meta.Annotations = map[string]string{apps.Annotation: "Deployment/" + name}
		s.Pods = append(s.Pods, corev1.Pod{ObjectMeta: meta, Status: corev1.PodStatus{
			Phase: corev1.PodRunning, Conditions: []corev1.PodCondition{{Type: corev1.PodReady, Status: corev1.ConditionTrue}},
		}})
	}
	return s, listings
}

func TestHealthyNodeNeedsNoServices(t *testing.T) {
	s, listings := stateWithApplications(3)
	require.Empty(t, Find(s))
	require.Zero(t, *listings)
}

// A rule that visits the whole node for each application makes the check of a large node expensive.
func TestWorkGrowsNoFasterThanTheNode(t *testing.T) {
	for name, check := range map[string]func(t *testing.T, s *State){
		"each lacks a pod and an image": func(t *testing.T, s *State) {
			t.Helper()
			s.RefusedPulls = nil
			for i := range s.Workloads {
				s.Workloads[i].Status.Replicas, s.RefusedPulls = 2, append(s.RefusedPulls, images.Refusal{Owner: s.Workloads[i].Key})
			}
			require.Len(t, Find(s), 2*len(s.Workloads))
		},
		"each serves": func(t *testing.T, s *State) {
			t.Helper()
			describe := Unfinished(s)
			for i := range s.Workloads {
				key := s.Workloads[i].Key
				r := agentapi.Rollout{Kind: key.Kind, Namespace: key.Namespace, Name: key.Name}
				describe(&r)
				require.Contains(t, r.Serving.Effect, "is serving")
			}
		},
		"each has recovered": func(t *testing.T, s *State) {
			t.Helper()
			undecided := Undecided(s)
			for i := range s.Workloads {
				require.Nil(t, undecided(agentapi.Problem{Kind: apps.ProblemReleaseFailed, Object: s.Workloads[i].Key.String()}))
			}
		},
	} {
		t.Run(name, func(t *testing.T) {
			allocations := func(n int) float64 {
				s, listings := stateWithApplications(n)
				check(t, s)
				require.LessOrEqual(t, *listings, 1, "the Services are matched once for all workloads")
				return testing.AllocsPerRun(3, func() { check(t, s) })
			}
			require.Less(t, allocations(200), 11*allocations(20))
		})
	}
}
