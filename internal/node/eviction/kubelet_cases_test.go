package eviction_test

import (
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"nodelet.dev/nodelet/internal/node/eviction"
)

// TestRankingMatchesKubelet covers the kubelet's ranking cases.
func TestRankingMatchesKubelet(t *testing.T) {
	memory := func(name string, priority int32, requested string, used int64) eviction.Pod {
		return withUsage(newPod(name, priority, requested, ""), used*mi, 0, 0, 0, 0)
	}
	disk := func(name string, priority int32, requested string, rootfs, logs, volume int64) eviction.Pod {
		return withUsage(newPod(name, priority, "", requested), 0, 0, rootfs*mi, logs*mi, volume*mi)
	}
	inodes := func(name string, priority int32, requested string, n int64) eviction.Pod {
		return disk(name, priority, requested, 0, 0, n)
	}
	processes := func(name string, priority int32, n int64) eviction.Pod {
		return withUsage(newPod(name, priority, "", ""), 0, n, 0, 0, 0)
	}
	for _, tt := range []struct {
		name   string
		s      eviction.Signal
		ranked []eviction.Pod // in eviction order
	}{
		{"memory beyond requests", eviction.Memory, []eviction.Pod{
			memory("best-effort-high", 0, "", 500), memory("best-effort-low", 0, "", 300), memory("burstable-high", 0, "600Mi", 800),
			memory("burstable-low", 0, "10Mi", 110), memory("guaranteed-high", 0, "900Mi", 800), memory("guaranteed-low", 0, "900Mi", 200),
		}},
		{"memory and priority", eviction.Memory, []eviction.Pod{
			memory("above-low-high", 1, "", 500), memory("above-low-low", 1, "", 50), memory("above-high-high", 9, "100Mi", 600), memory("above-high-low", 9, "100Mi", 150),
			memory("below-low-high", 1, "1Gi", 800), memory("below-low-low", 1, "1Gi", 200), memory("below-high-high", 9, "1Gi", 800), memory("below-high-low", 9, "1Gi", 200),
		}},
		{"usage equal to the request does not exceed it", eviction.Memory, []eviction.Pod{memory("over", 9, "", 1), memory("at", 1, "100Mi", 100)}},
		{"disk usage above requests, not total usage", eviction.NodeFS, []eviction.Pod{
			disk("best-effort-high", 0, "", 50, 100, 150), disk("burstable-high", 0, "100Mi", 150, 150, 50), disk("best-effort-low", 0, "", 25, 25, 50),
			disk("burstable-low", 0, "100Mi", 25, 35, 50), disk("guaranteed-high", 0, "400Mi", 225, 100, 50), disk("guaranteed-low", 0, "400Mi", 25, 45, 50),
		}},
		{"disk and priority", eviction.NodeFS, []eviction.Pod{
			disk("above-low-high", 1, "", 200, 100, 200), disk("above-low-low", 1, "", 10, 10, 30), disk("above-high-high", 9, "100Mi", 200, 150, 250), disk("above-high-low", 9, "100Mi", 90, 50, 10),
			disk("below-low-high", 1, "1Gi", 500, 200, 100), disk("below-low-low", 1, "1Gi", 50, 100, 50), disk("below-high-high", 9, "1Gi", 250, 500, 50), disk("below-high-low", 9, "1Gi", 100, 60, 40),
		}},
		{"imagefs usage above requests", eviction.ImageFS, []eviction.Pod{disk("less-over-more", 0, "", 200, 0, 0), disk("more-over-less", 0, "300Mi", 400, 0, 0)}},
		{"inodes ignore requests", eviction.NodeFSInodes, []eviction.Pod{inodes("many", 0, "1Gi", 900), inodes("some", 0, "", 400), inodes("few", 0, "", 100)}},
		{"inodes and priority", eviction.ImageFSInodes, []eviction.Pod{inodes("low-many", 1, "", 900), inodes("low-few", 1, "", 100), inodes("high-many", 9, "", 900), inodes("high-few", 9, "", 100)}},
		{"processes and priority", eviction.PIDs, []eviction.Pod{processes("low-many", 1, 50), processes("low-few", 1, 20), processes("high-many", 9, 900), processes("high-few", 9, 1)}},
		{"negative priorities before none", eviction.PIDs, []eviction.Pod{processes("less", -7, 1), processes("none", 0, 900)}},
	} {
		t.Run(tt.name, func(t *testing.T) {
			var want []string
			for _, p := range tt.ranked {
				want = append(want, p.Pod.Name)
			}
			pods := slices.Clone(tt.ranked)
			slices.Reverse(pods)
			require.Equal(t, want, order(tt.s, false, pods))
		})
	}
}

// TestThresholdsMatchKubelet covers the kubelet's cases for quantities, percentages and minimum reclaim.
func TestThresholdsMatchKubelet(t *testing.T) {
	const minute = time.Minute
	quantity := eviction.Threshold{Signal: eviction.Memory, Hard: true, Below: bytes(gi), Reclaim: bytes(500 * mi)}
	percentage := eviction.Threshold{Signal: eviction.Memory, Hard: true, Below: percent(20), Reclaim: percent(5)}
	disk := eviction.Threshold{Signal: eviction.NodeFS, Hard: true, Below: percent(30)}
	soft := eviction.Threshold{Signal: eviction.Memory, Below: bytes(2 * gi), Grace: minute}
	type readings = eviction.Readings
	memory := func(n int64) readings { return readings{eviction.Memory: reading(n*mi, 1000*mi)} }
	both := func(m, d int64) readings {
		return readings{eviction.Memory: reading(m*mi, 1000*mi), eviction.NodeFS: reading(d*gi, 1000*gi)}
	}
	for _, tt := range []struct {
		name       string
		thresholds []eviction.Threshold
		samples    []readings // a minute apart
		want       []eviction.Signal
	}{
		{"no thresholds", nil, []readings{memory(1)}, nil},
		{"no readings", []eviction.Threshold{quantity}, []readings{{}}, nil},
		{"met", []eviction.Threshold{quantity}, []readings{memory(500)}, []eviction.Signal{eviction.Memory}},
		{"not met", []eviction.Threshold{quantity}, []readings{memory(2048)}, nil},
		{"above the threshold, never met", []eviction.Threshold{quantity}, []readings{memory(1075)}, nil},
		{"above the threshold, below minimum reclaim", []eviction.Threshold{quantity}, []readings{memory(500), memory(1075)}, []eviction.Signal{eviction.Memory}},
		{"minimum reclaim reached", []eviction.Threshold{quantity}, []readings{memory(500), memory(2048)}, nil},
		{"both percentages met", []eviction.Threshold{percentage, disk}, []readings{both(100, 100)}, []eviction.Signal{eviction.Memory, eviction.NodeFS}},
		{"neither percentage met", []eviction.Threshold{percentage, disk}, []readings{both(300, 400)}, nil},
		{"disk percentage met", []eviction.Threshold{percentage, disk}, []readings{both(300, 100)}, []eviction.Signal{eviction.NodeFS}},
		{"memory percentage met", []eviction.Threshold{percentage, disk}, []readings{both(100, 400)}, []eviction.Signal{eviction.Memory}},
		{"percentage, below minimum reclaim", []eviction.Threshold{percentage}, []readings{memory(100), memory(225)}, []eviction.Signal{eviction.Memory}},
		{"percentage, minimum reclaim reached", []eviction.Threshold{percentage}, []readings{memory(100), memory(300)}, nil},
		{"soft, within the grace period", []eviction.Threshold{soft}, []readings{memory(1)}, nil},
		{"soft, after the grace period", []eviction.Threshold{soft}, []readings{memory(1), memory(2)}, []eviction.Signal{eviction.Memory}},
		{"soft, recovery resets the grace period", []eviction.Threshold{soft}, []readings{memory(1), memory(4000), memory(1)}, nil},
		{"soft, a missing reading does not reset the grace period", []eviction.Threshold{soft}, []readings{memory(1), {}, memory(1)}, []eviction.Signal{eviction.Memory}},
		{"hard and soft thresholds together", []eviction.Threshold{soft, quantity}, []readings{memory(1)}, []eviction.Signal{eviction.Memory}},
	} {
		t.Run(tt.name, func(t *testing.T) {
			w := &evaluator{thresholds: tt.thresholds}
			for i, r := range tt.samples {
				w.observe(time.Duration(i)*minute, r)
			}
			require.Equal(t, tt.want, signals(w.last))
		})
	}
}
