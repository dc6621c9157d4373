package agent

import (
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/apis/config"
	"nodelet.dev/nodelet/internal/test/needs"
)

// TestShutdownOrder checks the kubelet's shutdown order and grace periods. Each pod's expectation is "seconds since the
// shutdown began, grace period".
func TestShutdownOrder(t *testing.T) {
	needs.Long(t)
	byPriority := func(pairs ...int32) func(*config.Configuration) {
		return func(c *config.Configuration) { c.ShutdownGracePeriodByPodPriority = levelsAt(pairs...) }
	}
	slowPodWithClass := func(name, class string) *corev1.Pod {
		return editedPod(slowStoppingPod(name, 0), func(p *corev1.Pod) { p.Spec.Priority, p.Spec.PriorityClassName = nil, class })
	}
	podWithGrace := func(name string, priority int32, grace int64) *corev1.Pod {
		return editedPod(slowStoppingPod(name, priority), func(p *corev1.Pod) { p.Spec.TerminationGracePeriodSeconds = &grace })
	}
	quickPod := func(name string, priority int32) *corev1.Pod {
		return editedPod(newPod(name), func(p *corev1.Pod) { p.Spec.Priority = &priority })
	}
	const critical = 2_000_000_000
	for _, tt := range []struct {
		name          string
		configure     func(*config.Configuration)
		maxDelay      time.Duration // logind's maximum delay; 0 means unlimited
		pods          []*corev1.Pod
		want          map[string]string
		releasedAfter int // seconds until the inhibitor lock is released
	}{
		{name: "no pods", configure: shutdownGracePeriods(30*time.Second, 10*time.Second), want: map[string]string{}, releasedAfter: 0},
		{
			name: "regular and critical pods", configure: shutdownGracePeriods(30*time.Second, 10*time.Second),
			pods: []*corev1.Pod{slowStoppingPod("a", 0), slowStoppingPod("b", critical)},
			want: map[string]string{"a": "0, 20", "b": "20, 10"}, releasedAfter: 30,
		},
		{
			name: "only regular pods", configure: shutdownGracePeriods(30*time.Second, 10*time.Second),
			pods: []*corev1.Pod{slowStoppingPod("a", 0), slowStoppingPod("b", critical-1), slowStoppingPod("c", -5)},
			want: map[string]string{"a": "0, 20", "b": "0, 20", "c": "0, 20"}, releasedAfter: 20,
		},
		{
			name: "only critical pods", configure: shutdownGracePeriods(30*time.Second, 10*time.Second),
			pods: []*corev1.Pod{slowStoppingPod("a", critical), slowStoppingPod("b", critical+1000)},
			want: map[string]string{"a": "0, 10", "b": "0, 10"}, releasedAfter: 10,
		},
		{
			name: "pod grace period below the level's", configure: shutdownGracePeriods(30*time.Second, 10*time.Second),
			pods: []*corev1.Pod{podWithGrace("a", 0, 10), podWithGrace("b", critical, 5)},
			want: map[string]string{"a": "0, 10", "b": "10, 5"}, releasedAfter: 15,
		},
		{
			name: "quick exit ends the level early", configure: shutdownGracePeriods(30*time.Second, 10*time.Second),
			pods: []*corev1.Pod{quickPod("a", 0), quickPod("b", critical)},
			want: map[string]string{"a": "0, 20", "b": "0, 10"}, releasedAfter: 0,
		},
		{
			name: "one slow pod", configure: shutdownGracePeriods(30*time.Second, 10*time.Second),
			pods: []*corev1.Pod{quickPod("a", 0), podWithGrace("b", 0, 7), quickPod("c", critical)},
			want: map[string]string{"a": "0, 20", "b": "0, 7", "c": "7, 10"}, releasedAfter: 7,
		},
		{
			name: "whole period reserved for critical pods", configure: shutdownGracePeriods(30*time.Second, 30*time.Second),
			pods: []*corev1.Pod{slowStoppingPod("a", 0), slowStoppingPod("b", critical)},
			want: map[string]string{"a": "0, 2", "b": "1, 30"}, releasedAfter: 31,
		},
		{
			name: "default configuration", configure: func(*config.Configuration) {},
			pods: []*corev1.Pod{slowStoppingPod("a", 0), slowStoppingPod("b", critical)},
			want: map[string]string{"a": "0, 20", "b": "20, 10"}, releasedAfter: 30,
		},
		{
			name: "priority from the class name", configure: shutdownGracePeriods(30*time.Second, 10*time.Second),
			pods: []*corev1.Pod{slowStoppingPod("a", 0), slowPodWithClass("b", "system-cluster-critical"), slowPodWithClass("c", "system-node-critical")},
			want: map[string]string{"a": "0, 20", "b": "20, 10", "c": "20, 10"}, releasedAfter: 30,
		},
		{
			name: "four levels, one empty", configure: byPriority(1, 10, 2, 20, 3, 30, 4, 40),
			pods: []*corev1.Pod{slowStoppingPod("a", 0), slowStoppingPod("b", 1), slowStoppingPod("c", 2), slowStoppingPod("d", 5)},
			want: map[string]string{"a": "0, 10", "b": "0, 10", "c": "10, 20", "d": "30, 40"}, releasedAfter: 70,
		},
		{
			name: "single level", configure: byPriority(0, 9),
			pods: []*corev1.Pod{slowStoppingPod("a", -9), slowStoppingPod("b", critical)},
			want: map[string]string{"a": "0, 9", "b": "0, 9"}, releasedAfter: 9,
		},
		{
			name: "logind allows half the period", configure: shutdownGracePeriods(30*time.Second, 10*time.Second), maxDelay: 17 * time.Second,
			pods: []*corev1.Pod{slowStoppingPod("a", 0), slowStoppingPod("b", critical)},
			want: map[string]string{"a": "0, 10", "b": "10, 5"}, releasedAfter: 15,
		},
	} {
		t.Run(tt.name, func(t *testing.T) {
			withShutdown(t, tt.configure, func(s *testAgent, logind *fakeLogind) {
				s.send("file", tt.pods...)
				require.Len(t, s.running(), len(tt.pods))
				logind.beginShutdown(tt.maxDelay)
				s.settle()
				got, releasedAfter := map[string]string{}, -1
				for second := 0; second < 120 && releasedAfter < 0; second++ {
					for _, p := range tt.pods {
						if graces := s.stopTimeouts(p.Name); len(graces) > 0 && got[p.Name] == "" {
							got[p.Name] = fmt.Sprintf("%d, %d", second, graces[0])
						}
					}
					if logind.released.Load() > 0 {
						releasedAfter = second
						break
					}
					s.advance(time.Second)
				}
				require.Equal(t, tt.want, got)
				require.InDelta(t, tt.releasedAfter, releasedAfter, 1, "allow for runtime latency")
				require.Empty(t, s.running())
			})
		})
	}
}
