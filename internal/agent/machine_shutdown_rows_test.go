package agent

import (
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/apis/config"
)

// levelsAt builds shutdown levels from pairs of priority and grace seconds.
func levelsAt(pairs ...int32) (levels []config.ShutdownPriority) {
	for i := 0; i < len(pairs); i += 2 {
		levels = append(levels, config.ShutdownPriority{Priority: pairs[i], ShutdownGracePeriodSeconds: pairs[i+1]})
	}
	return levels
}

// TestShutdownRows checks the kubelet's shutdown order and grace periods. Each pod's expectation is "seconds since the
// shutdown began, grace period".
func TestShutdownRows(t *testing.T) {
	byPriority := func(pairs ...int32) func(*config.Configuration) {
		return func(c *config.Configuration) { c.ShutdownGracePeriodByPodPriority = levelsAt(pairs...) }
	}
	stubbornOf := func(name, class string) *corev1.Pod {
		return changed(stubborn(name, 0), func(p *corev1.Pod) { p.Spec.Priority, p.Spec.PriorityClassName = nil, class })
	}
	brief := func(name string, priority int32, grace int64) *corev1.Pod {
		return changed(stubborn(name, priority), func(p *corev1.Pod) { p.Spec.TerminationGracePeriodSeconds = &grace })
	}
	willing := func(name string, priority int32) *corev1.Pod {
		return changed(newPod(name), func(p *corev1.Pod) { p.Spec.Priority = &priority })
	}
	const critical = 2_000_000_000
	for _, tt := range []struct {
		name   string
		by     func(*config.Configuration)
		within time.Duration // logind's maximum delay; 0 means unlimited
		pods   []*corev1.Pod
		want   map[string]string
		over   int // seconds until the inhibitor lock is released
	}{
		{name: "no pods", by: periods(30*time.Second, 10*time.Second), want: map[string]string{}, over: 0},
		{
			name: "ordinary ones and critical ones", by: periods(30*time.Second, 10*time.Second),
			pods: []*corev1.Pod{stubborn("a", 0), stubborn("b", critical)},
			want: map[string]string{"a": "0, 20", "b": "20, 10"}, over: 30,
		},
		{
			name: "ordinary ones alone", by: periods(30*time.Second, 10*time.Second),
			pods: []*corev1.Pod{stubborn("a", 0), stubborn("b", critical-1), stubborn("c", -5)},
			want: map[string]string{"a": "0, 20", "b": "0, 20", "c": "0, 20"}, over: 20,
		},
		{
			name: "critical ones alone wait for nobody", by: periods(30*time.Second, 10*time.Second),
			pods: []*corev1.Pod{stubborn("a", critical), stubborn("b", critical+1000)},
			want: map[string]string{"a": "0, 10", "b": "0, 10"}, over: 10,
		},
		{
			name: "less than their level has", by: periods(30*time.Second, 10*time.Second),
			pods: []*corev1.Pod{brief("a", 0, 10), brief("b", critical, 5)},
			want: map[string]string{"a": "0, 10", "b": "10, 5"}, over: 15,
		},
		{
			name: "who ends at once makes nobody wait", by: periods(30*time.Second, 10*time.Second),
			pods: []*corev1.Pod{willing("a", 0), willing("b", critical)},
			want: map[string]string{"a": "0, 20", "b": "0, 10"}, over: 0,
		},
		{
			name: "one slow among the quick", by: periods(30*time.Second, 10*time.Second),
			pods: []*corev1.Pod{willing("a", 0), brief("b", 0, 7), willing("c", critical)},
			want: map[string]string{"a": "0, 20", "b": "0, 7", "c": "7, 10"}, over: 7,
		},
		{
			name: "all the time for the critical ones", by: periods(30*time.Second, 30*time.Second),
			pods: []*corev1.Pod{stubborn("a", 0), stubborn("b", critical)},
			want: map[string]string{"a": "0, 2", "b": "1, 30"}, over: 31,
		},
		{
			name: "as it is without a word", by: func(*config.Configuration) {},
			pods: []*corev1.Pod{stubborn("a", 0), stubborn("b", critical)},
			want: map[string]string{"a": "0, 20", "b": "20, 10"}, over: 30,
		},
		{
			name: "by their class, where there is no number", by: periods(30*time.Second, 10*time.Second),
			pods: []*corev1.Pod{stubborn("a", 0), stubbornOf("b", "system-cluster-critical"), stubbornOf("c", "system-node-critical")},
			want: map[string]string{"a": "0, 20", "b": "20, 10", "c": "20, 10"}, over: 30,
		},
		{
			name: "four levels, one of them of nobody", by: byPriority(1, 10, 2, 20, 3, 30, 4, 40),
			pods: []*corev1.Pod{stubborn("a", 0), stubborn("b", 1), stubborn("c", 2), stubborn("d", 5)},
			want: map[string]string{"a": "0, 10", "b": "0, 10", "c": "10, 20", "d": "30, 40"}, over: 70,
		},
		{
			name: "one level for all", by: byPriority(0, 9),
			pods: []*corev1.Pod{stubborn("a", -9), stubborn("b", critical)},
			want: map[string]string{"a": "0, 9", "b": "0, 9"}, over: 9,
		},
		{
			name: "the machine waits for half of it", by: periods(30*time.Second, 10*time.Second), within: 17 * time.Second,
			pods: []*corev1.Pod{stubborn("a", 0), stubborn("b", critical)},
			want: map[string]string{"a": "0, 10", "b": "10, 5"}, over: 15,
		},
	} {
		t.Run(tt.name, func(t *testing.T) {
			onPower(t, tt.by, func(s *stage, power *fakePower) {
				s.send("file", tt.pods...)
				require.Len(t, s.running(), len(tt.pods))
				power.down(tt.within)
				s.settle()
				got, over := map[string]string{}, -1
				for second := 0; second < 120 && over < 0; second++ {
					for _, p := range tt.pods {
						if graces := s.graces(p.Name); len(graces) > 0 && got[p.Name] == "" {
							got[p.Name] = fmt.Sprintf("%d, %d", second, graces[0])
						}
					}
					if power.released.Load() > 0 {
						over = second
						break
					}
					s.after(time.Second)
				}
				require.Equal(t, tt.want, got)
				require.InDelta(t, tt.over, over, 1, "allow for runtime latency")
				require.Empty(t, s.running())
			})
		})
	}
}
