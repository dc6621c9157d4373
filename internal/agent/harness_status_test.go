package agent

import (
	"bufio"
	"context"
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"slices"
	"strconv"
	"strings"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"

	"nodelet.dev/nodelet/internal/apis/agentapi"
	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/podsync/diagnosis"
	"nodelet.dev/nodelet/internal/server"
)

// check returns the result of the named readyz check.
func (s *testAgent) check(name string) error {
	s.Helper()
	checks := s.a.Checks(s.Context())
	i := slices.IndexFunc(checks, func(c server.Check) bool { return c.Name == name })
	require.GreaterOrEqual(s, i, 0)
	return checks[i].Err
}

// uid returns the UID that the agent reports for the named pod.
func (s *testAgent) uid(name string) types.UID {
	s.Helper()
	return s.getPod(name).UID
}

func (s *testAgent) getPod(name string) *corev1.Pod {
	s.Helper()
	var found []*corev1.Pod
	list := s.a.Pods(s.Context())
	for i := range list.Items {
		if list.Items[i].Name == name {
			found = append(found, &list.Items[i])
		}
	}
	require.Len(s, found, 1, "pods called %s", name)
	return found[0]
}

func (s *testAgent) waitingReason(name string) string {
	s.Helper()
	waiting := s.getPod(name).Status.ContainerStatuses[0].State.Waiting
	require.NotNil(s, waiting)
	return waiting.Reason
}

// why returns the reason of the only pod, as the commands show it.
func (s *testAgent) why() string {
	return diagnosis.RowOf(&socketAgent{s.a}.Pods(s.Context()).Items[0]).Why
}

func apiGet[T any](s *testAgent, api http.Handler, path string) (out T) {
	s.Helper()
	w := httptest.NewRecorder()
	api.ServeHTTP(w, httptest.NewRequest(http.MethodGet, path, nil))
	require.Equal(s, http.StatusOK, w.Code, w.Body.String())
	require.NoError(s, json.Unmarshal(w.Body.Bytes(), &out))
	return out
}

// scrape returns the samples of a scrape, by series.
func (s *testAgent) scrape() map[string]float64 {
	s.Helper()
	return s.scrapeHandler(s.a.Metrics())
}

func (s *testAgent) scrapeHandler(h http.Handler) map[string]float64 {
	s.Helper()
	w := httptest.NewRecorder()
	h.ServeHTTP(w, httptest.NewRequestWithContext(s.Context(), http.MethodGet, "/metrics", http.NoBody))
	require.Equal(s, http.StatusOK, w.Code)
	out := map[string]float64{}
	for lines := bufio.NewScanner(w.Body); lines.Scan(); {
		if series, value, ok := strings.Cut(lines.Text(), " "); ok && series != "#" {
			if i := strings.LastIndex(lines.Text(), " "); i > len(series) {
				series, value = lines.Text()[:i], lines.Text()[i+1:]
			}
			n, err := strconv.ParseFloat(value, 64)
			require.NoError(s, err, lines.Text())
			out[series] = n
		}
	}
	return out
}

// notReady returns the failing readiness checks.
func (s *testAgent) notReady() []string {
	var list []string
	for _, c := range s.a.Checks(context.Background()) {
		if c.Err != nil {
			list = append(list, c.Name+": "+c.Err.Error())
		}
	}
	return list
}

// priorityOf returns a pod's priority fields. The value is -1 if unset.
func (s *testAgent) priorityOf(name string) (class string, value int32, policy corev1.PreemptionPolicy) {
	s.Helper()
	spec := s.getPod(name).Spec
	if spec.Priority == nil {
		return spec.PriorityClassName, -1, ""
	}
	if spec.PreemptionPolicy == nil {
		return spec.PriorityClassName, *spec.Priority, ""
	}
	return spec.PriorityClassName, *spec.Priority, *spec.PreemptionPolicy
}

// requirePriority asserts a pod's priority class and value.
func (s *testAgent) requirePriority(name, class string, value int32) {
	s.Helper()
	gotClass, gotValue, policy := s.priorityOf(name)
	require.Equal(s, class, gotClass, name)
	require.Equal(s, value, gotValue, name)
	require.Equal(s, corev1.PreemptLowerPriority, policy, name)
}

func (s *testAgent) ready(name string) bool {
	s.Helper()
	for _, c := range s.getPod(name).Status.Conditions {
		if c.Type == corev1.PodReady {
			return c.Status == corev1.ConditionTrue
		}
	}
	return false
}

// declaredImages returns the images in the spec of each pod.
func (s *testAgent) declaredImages() map[string][]string {
	out := map[string][]string{}
	for _, p := range s.a.Pods(s.Context()).Items {
		for _, c := range p.Spec.Containers {
			out[p.Name] = append(out[p.Name], c.Image)
		}
	}
	return out
}

// statusResources returns the actual and allocated resources in the status of a pod's first container.
func (s *testAgent) statusResources(name string) (actual, allocated string) {
	s.Helper()
	st := s.getPod(name).Status.ContainerStatuses[0]
	require.NotNil(s, st.Resources)
	return pod.ResourcesOf(st.Resources).String(), pod.ResourcesOf(&corev1.ResourceRequirements{Requests: st.AllocatedResources}).String()
}

func (s *testAgent) condition(name string, kind corev1.PodConditionType) *corev1.PodCondition {
	s.Helper()
	list := s.getPod(name).Status.Conditions
	i := slices.IndexFunc(list, func(c corev1.PodCondition) bool { return c.Type == kind })
	if i < 0 {
		return nil
	}
	return &list[i]
}

func (s *testAgent) rollout(name string) agentapi.Rollout {
	s.Helper()
	list, err := s.a.Rollouts(s.Context(), true)
	require.NoError(s, err)
	i := slices.IndexFunc(list.Items, func(r agentapi.Rollout) bool { return r.Name == name })
	require.NotEqual(s, -1, i, "%s is not in %+v", name, list)
	return list.Items[i]
}
