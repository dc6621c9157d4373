package sidecarset_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/apimachinery/pkg/util/intstr"
	"pgregory.net/rapid"

	"nodelet.dev/nodelet/internal/apis/kruise"
	"nodelet.dev/nodelet/internal/controller/sidecarset"
)

var startTime = time.Date(2026, 1, 2, 3, 4, 5, 0, time.UTC)

// outdatedPods returns n ready, updatable pods at the old revision, sorted by name.
func outdatedPods(n int) []sidecarset.RolloutPod {
	out := make([]sidecarset.RolloutPod, n)
	for i := range out {
		out[i] = sidecarset.RolloutPod{
			Key: types.NamespacedName{Namespace: "shop", Name: fmt.Sprintf("p%04d", i)}, Updatable: true, CurrentVerified: true, TargetVerified: true, Available: true,
			Phase: corev1.PodRunning, Created: startTime, ReadySince: startTime, Labels: map[string]string{},
		}
	}
	return out
}

// names formats the picked pods by number.
func names(keys []types.NamespacedName) string {
	var out []string
	for _, k := range keys {
		out = append(out, strings.TrimLeft(strings.TrimPrefix(k.Name, "p"), "0"))
	}
	return strings.Join(out, " ")
}

func intOrPercent(text string) *intstr.IntOrString {
	if text == "" {
		return nil
	}
	v := intstr.Parse(text)
	return &v
}

// TestPartition and TestMaxUnavailable check the rounding against fixed tables, for each number of pods.
func TestPartition(t *testing.T) {
	for form, want := range map[string]map[int]int{
		"":     {1: 0, 2: 0, 3: 0, 4: 0, 5: 0, 100: 0},
		"0":    {1: 0, 2: 0, 3: 0, 4: 0, 5: 0, 100: 0},
		"1":    {1: 1, 2: 1, 3: 1, 4: 1, 5: 1, 100: 1},
		"3":    {1: 3, 2: 3, 3: 3, 4: 3, 5: 3, 100: 3},
		"0%":   {1: 0, 2: 0, 3: 0, 4: 0, 5: 0, 100: 0},
		"1%":   {1: 1, 2: 1, 3: 1, 4: 1, 5: 1, 100: 1},
		"50%":  {1: 1, 2: 1, 3: 2, 4: 2, 5: 3, 100: 50},
		"99%":  {1: 1, 2: 1, 3: 2, 4: 3, 5: 4, 100: 99},
		"100%": {1: 1, 2: 2, 3: 3, 4: 4, 5: 5, 100: 100},
	} {
		for n, keep := range want {
			require.Equal(t, keep, sidecarset.Partition(intOrPercent(form), n), "%q of %d", form, n)
		}
	}
}

func TestMaxUnavailable(t *testing.T) {
	for form, want := range map[string]map[int]int{
		"":     {1: 1, 2: 1, 3: 1, 4: 1, 5: 1, 100: 1},
		"0":    {1: 0, 5: 0, 100: 0},
		"2":    {1: 2, 5: 2, 100: 2},
		"0%":   {1: 0, 5: 0, 100: 0},
		"5%":   {1: 1, 2: 1, 3: 1, 4: 1, 5: 1, 100: 5},
		"34%":  {1: 1, 2: 1, 3: 2, 4: 2, 5: 2, 100: 34},
		"50%":  {1: 1, 2: 1, 3: 2, 4: 2, 5: 3, 100: 50},
		"100%": {1: 1, 2: 2, 3: 3, 4: 4, 5: 5, 100: 100},
	} {
		for n, budget := range want {
			require.Equal(t, budget, sidecarset.MaxUnavailable(intOrPercent(form), n), "%q of %d", form, n)
		}
	}
}

// TestSelectAmongManyPods uses 1000 pods, of which 800 are updated and 760 of those are ready.
func TestSelectAmongManyPods(t *testing.T) {
	pods := outdatedPods(1000)
	for i := range 800 {
		pods[i].Updated, pods[i].Available = true, i < 760
	}
	for partition, want := range map[string]int{"180": 20, "18%": 20, "10%": 60, "200": 0, "": 60} {
		got := sidecarset.SelectPodsToUpdate(&kruise.UpdateStrategy{Partition: intOrPercent(partition), MaxUnavailable: intOrPercent("100")}, pods)
		require.Len(t, got, want, partition)
	}
	for partition, want := range map[string]int{"99%": 1, "1%": 4, "100%": 0} {
		got := sidecarset.SelectPodsToUpdate(&kruise.UpdateStrategy{Partition: intOrPercent(partition), MaxUnavailable: intOrPercent("100%")}, outdatedPods(5))
		require.Len(t, got, want, partition)
	}
}

func TestSelectPodsToUpdate(t *testing.T) {
	one := intOrPercent("1")
	for name, c := range map[string]struct {
		strategy kruise.UpdateStrategy
		change   func(p []sidecarset.RolloutPod)
		want     string
	}{
		"one at a time": {kruise.UpdateStrategy{}, func([]sidecarset.RolloutPod) {}, "1"},
		"none while an update is in progress": {kruise.UpdateStrategy{}, func(p []sidecarset.RolloutPod) {
			p[2].Updated, p[2].Available = true, false
		}, ""},
		"unready pods come first and use no budget": {kruise.UpdateStrategy{MaxUnavailable: one}, func(p []sidecarset.RolloutPod) {
			p[3].Available, p[4].Available = false, false
		}, "4 5 1"},
		"a bad image stops at the budget, and a fix repairs those pods": {kruise.UpdateStrategy{MaxUnavailable: intOrPercent("2")}, func(p []sidecarset.RolloutPod) {
			p[0].Available, p[1].Available = false, false
		}, "1 2 3 4"},
		"only unready pods with maxUnavailable 0": {kruise.UpdateStrategy{MaxUnavailable: intOrPercent("0")}, func(p []sidecarset.RolloutPod) {
			p[3].Available = false
		}, "4"},
		"only updatable pods": {kruise.UpdateStrategy{MaxUnavailable: intOrPercent("9")}, func(p []sidecarset.RolloutPod) {
			p[0].Updatable, p[3].Updatable = false, false
		}, "2 3 5"},
		"only selected pods": {
			kruise.UpdateStrategy{MaxUnavailable: intOrPercent("9"), Selector: &metav1.LabelSelector{MatchLabels: map[string]string{"canary": "yes"}}},
			func(p []sidecarset.RolloutPod) { p[3].Labels = map[string]string{"canary": "yes"} }, "4",
		},
		"ordered by phase, ready time, restarts and age": {kruise.UpdateStrategy{MaxUnavailable: intOrPercent("9")}, func(p []sidecarset.RolloutPod) {
			p[1].Created = startTime.Add(time.Second)
			p[2].Restarts = 3
			p[3].ReadySince = startTime.Add(time.Minute)
			p[4].Phase, p[4].Available = corev1.PodPending, false
		}, "5 4 3 2 1"},
		"by weight": {
			kruise.UpdateStrategy{MaxUnavailable: intOrPercent("9"), PriorityStrategy: &kruise.PriorityStrategy{WeightPriority: []kruise.WeightTerm{
				{Weight: 20, MatchSelector: metav1.LabelSelector{MatchLabels: map[string]string{"tier": "test"}}},
				{Weight: 30, MatchSelector: metav1.LabelSelector{MatchLabels: map[string]string{"canary": "yes"}}},
			}}},
			func(p []sidecarset.RolloutPod) {
				p[2].Labels = map[string]string{"tier": "test"}
				p[3].Labels = map[string]string{"canary": "yes"}
				p[4].Labels = map[string]string{"tier": "test", "canary": "yes"}
			}, "5 4 3 1 2",
		},
		"by key: pods without it first, then descending": {
			kruise.UpdateStrategy{MaxUnavailable: intOrPercent("9"), PriorityStrategy: &kruise.PriorityStrategy{OrderPriority: []kruise.OrderTerm{{OrderedKey: "first"}, {OrderedKey: "then"}}}},
			func(p []sidecarset.RolloutPod) {
				p[0].Labels = map[string]string{"then": "b-9"}
				p[1].Labels = map[string]string{"first": "a-2"}
				p[2].Labels = map[string]string{"first": "a-10", "then": "b-1"}
				p[3].Labels = map[string]string{"first": "none"}
			}, "5 3 2 4 1",
		},
		"scattered": {
			kruise.UpdateStrategy{MaxUnavailable: intOrPercent("9"), ScatterStrategy: []kruise.ScatterTerm{{Key: "rack", Value: "a"}}},
			func(p []sidecarset.RolloutPod) {
				p[0].Labels, p[1].Labels = map[string]string{"rack": "a"}, map[string]string{"rack": "a"}
			}, "1 3 4 5 2",
		},
		"scattered by every value": {
			kruise.UpdateStrategy{MaxUnavailable: intOrPercent("9"), ScatterStrategy: []kruise.ScatterTerm{{Key: "rack", Value: "*"}}},
			func(p []sidecarset.RolloutPod) {
				for i, rack := range []string{"a", "a", "b", "b", "b"} {
					p[i].Labels = map[string]string{"rack": rack}
				}
			}, "1 3 4 5 2",
		},
	} {
		t.Run(name, func(t *testing.T) {
			pods := outdatedPods(6)[1:]
			c.change(pods)
			require.Equal(t, c.want, names(sidecarset.SelectPodsToUpdate(&c.strategy, pods)))
		})
	}
}

// Each letter is the rack of one pod. The order must not depend on how many pods one step updates.
func TestScatterSpansTheWholeRollout(t *testing.T) {
	for _, c := range []struct{ value, racks, want string }{
		{"a", "aaa.......", "a....a...a"},
		{"a", ".......aaa", "a....a...a"},
		{"a", "aaa....", "a..a..a"},
		{"a", "..aaaaa", "a.aa.aa"},
		{"a", "..a..", "..a.."},
		{"a", "aaa", "aaa"},
		{"*", "aaabbbb", "abbabba"},
	} {
		for _, batch := range []string{"1", "2", "100%"} {
			strategy := kruise.UpdateStrategy{
				MaxUnavailable: intOrPercent(batch), ScatterStrategy: []kruise.ScatterTerm{{Key: "rack", Value: c.value}},
			}
			pods, byKey := outdatedPods(len(c.racks)), map[types.NamespacedName]*sidecarset.RolloutPod{}
			for i := range pods {
				pods[i].Labels["rack"], byKey[pods[i].Key] = c.racks[i:i+1], &pods[i]
			}
			var order strings.Builder
			for range pods {
				for _, key := range sidecarset.SelectPodsToUpdate(&strategy, pods) {
					byKey[key].Updated = true
					order.WriteString(byKey[key].Labels["rack"])
				}
			}
			require.Equal(t, c.want, order.String(), "%s in steps of %s", c.racks, batch)
		}
	}
}

// For any input, SelectPodsToUpdate returns only updatable pods, each once and within the budget, regardless of their order.
func TestSelectPodsToUpdateProperties(t *testing.T) {
	forms := []string{"", "0", "1", "2", "7", "0%", "1%", "33%", "50%", "99%", "100%"}
	rapid.Check(t, func(t *rapid.T) {
		pods := outdatedPods(rapid.IntRange(0, 12).Draw(t, "n"))
		for i := range pods {
			p := &pods[i]
			p.Updated = rapid.Bool().Draw(t, "updated")
			p.Updatable, p.Available = rapid.Bool().Draw(t, "updatable"), rapid.Bool().Draw(t, "available")
			p.Labels["rack"] = rapid.SampledFrom([]string{"a", "b", "c"}).Draw(t, "rack")
		}
		s := kruise.UpdateStrategy{
			Partition: intOrPercent(rapid.SampledFrom(forms).Draw(t, "partition")), MaxUnavailable: intOrPercent(rapid.SampledFrom(forms).Draw(t, "maxUnavailable")),
		}
		if rapid.Bool().Draw(t, "scatter") {
			s.ScatterStrategy = []kruise.ScatterTerm{{Key: "rack", Value: "*"}}
		}
		picked := sidecarset.SelectPodsToUpdate(&s, pods)
		seen := map[types.NamespacedName]bool{}
		unavailable := 0
		candidates := 0
		for i := range pods {
			p := &pods[i]
			if p.Updated && !p.Available {
				unavailable++
			}
			if !p.Updated && p.Updatable {
				candidates++
			}
		}
		for _, k := range picked {
			require.False(t, seen[k])
			seen[k] = true
			for i := range pods {
				if p := &pods[i]; p.Key == k {
					require.True(t, !p.Updated && p.Updatable)
					if p.Available {
						unavailable++
						require.LessOrEqual(t, unavailable, sidecarset.MaxUnavailable(s.MaxUnavailable, len(pods)))
					}
				}
			}
		}
		require.LessOrEqual(t, len(picked), max(candidates-sidecarset.Partition(s.Partition, len(pods)), 0))
		shuffled := rapid.Permutation(pods).Draw(t, "order")
		require.Equal(t, picked, sidecarset.SelectPodsToUpdate(&s, shuffled))
	})
}
