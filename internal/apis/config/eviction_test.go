package config_test

import (
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"

	"nodelet.dev/nodelet/internal/apis/config"
	"nodelet.dev/nodelet/internal/pod"
)

func quantity(n int64) pod.EvictionAmount  { return pod.EvictionAmount{Quantity: n} }
func percent(p float64) pod.EvictionAmount { return pod.EvictionAmount{Percent: p} }
func hard(signal string, below pod.EvictionAmount) config.EvictionThreshold {
	return config.EvictionThreshold{Signal: signal, Hard: true, Below: below}
}

func TestEvictionThresholds(t *testing.T) {
	nearlyFull := pod.EvictionAmount{Percent: 5, Max: 5 << 30}
	standard := []config.EvictionThreshold{
		hard("memory.available", quantity(100<<20)), hard("nodefs.available", nearlyFull), hard("nodefs.inodesFree", percent(5)),
		hard("imagefs.available", nearlyFull), hard("imagefs.inodesFree", percent(5)),
	}
	for _, c := range []struct {
		name, text string
		want       []config.EvictionThreshold
	}{
		{"defaults", "", standard},
		{"the kubelet's defaults in a cluster", "kubeconfig: /kubeconfig\n", []config.EvictionThreshold{
			standard[0], hard("nodefs.available", percent(10)), standard[2], hard("imagefs.available", percent(15)), standard[4],
		}},
		{"empty map disables eviction", "evictionHard: {}\n", nil},
		{"one signal disables the defaults", "evictionHard: {memory.available: 1Gi}\n", []config.EvictionThreshold{hard("memory.available", quantity(1<<30))}},
		{"merged with the defaults", "evictionHard: {memory.available: 1Gi}\nmergeDefaultEvictionSettings: true\n", append([]config.EvictionThreshold{hard("memory.available", quantity(1<<30))}, standard[1:]...)},
		{"0 and 100% disable a signal", "evictionHard: {memory.available: \"0\", nodefs.available: 0%, imagefs.available: 100%}\n", nil},
		{"fractional percentage", "evictionHard: {pid.available: 0.5%}\n", []config.EvictionThreshold{hard("pid.available", percent(0.5))}},
		{"inode count and percentage", "evictionHard: {nodefs.inodesFree: 150Ki, imagefs.inodesFree: 10%}\n", []config.EvictionThreshold{
			hard("nodefs.inodesFree", quantity(150<<10)), hard("imagefs.inodesFree", percent(10)),
		}},
		{"decimal units", "evictionHard: {nodefs.available: 5G}\n", []config.EvictionThreshold{hard("nodefs.available", quantity(5e9))}},
		{
			"soft and hard of one signal", "evictionHard: {nodefs.available: 5%}\nevictionSoft: {nodefs.available: 10%}\nevictionSoftGracePeriod: {nodefs.available: 1m30s}\n" +
				"evictionMinimumReclaim: {nodefs.available: 2%}\n",
			[]config.EvictionThreshold{
				{Signal: "nodefs.available", Hard: true, Below: percent(5), Reclaim: percent(2)},
				{Signal: "nodefs.available", Below: percent(10), Grace: 90 * time.Second, Reclaim: percent(2)},
			},
		},
		{
			"soft with the defaults", "evictionSoft: {memory.available: 1Gi}\nevictionSoftGracePeriod: {memory.available: 0s}\n",
			append([]config.EvictionThreshold{standard[0], {Signal: "memory.available", Below: quantity(1 << 30)}}, standard[1:]...),
		},
	} {
		t.Run(c.name, func(t *testing.T) {
			cfg, err := load(t, head+c.text)
			require.NoError(t, err)
			require.Equal(t, c.want, cfg.EvictionThresholds())
		})
	}
}

// Each error names the field and the valid values.
func TestInvalidEvictionSettings(t *testing.T) {
	for _, c := range []struct{ text, want string }{
		{"evictionHard: {memory.availble: 1Gi}\n", `evictionHard["memory.availble"]: "memory.availble" is not one of memory.available, nodefs.available`},
		{"evictionHard: {containerfs.available: 1Gi}\n", `evictionHard["containerfs.available"]: thresholds of containerfs are taken from imagefs`},
		{"evictionHard: {allocatableMemory.available: 1Gi}\n", `is not one of memory.available`},
		{"evictionHard: {memory.available: much}\n", `evictionHard["memory.available"]: "much" is neither a quantity, such as 500Mi, nor a percentage, such as 10%`},
		{"evictionHard: {memory.available: -1Gi}\n", `"-1Gi" is neither a quantity`},
		{"evictionHard: {memory.available: \"\"}\n", `"" is neither a quantity`},
		{"evictionHard: {memory.available: 101%}\n", `"101%" is not a percentage between 0% and 100%`},
		{"evictionHard: {memory.available: -1%}\n", `"-1%" is not a percentage`},
		{"evictionHard: {memory.available: NaN%}\n", `"NaN%" is not a percentage`},
		{"evictionHard: {memory.available: abc%}\n", `"abc%" is not a percentage`},
		{"evictionSoft: {memory.available: 1Gi}\n", `evictionSoft["memory.available"]: requires an entry in evictionSoftGracePeriod`},
		{"evictionSoftGracePeriod: {memory.available: soon}\n", `evictionSoftGracePeriod["memory.available"]: "soon" is not a duration, such as 1m30s`},
		{"evictionSoftGracePeriod: {memory.available: -1m}\n", `"-1m" is not a duration`},
		{"evictionSoftGracePeriod: {memory: 1m}\n", `evictionSoftGracePeriod.memory: "memory" is not one of`},
		{"evictionMinimumReclaim: {memory.available: \"-1\"}\n", `evictionMinimumReclaim["memory.available"]: `},
		{"evictionMinimumReclaim: {memory.available: x}\n", `evictionMinimumReclaim["memory.available"]: "x" is neither`},
		{"evictionMinimumReclaim: {memory: 1Gi}\n", `evictionMinimumReclaim.memory: "memory" is not one of`},
		{"evictionMinimumReclaim: {memory.available: \"\"}\n", `evictionMinimumReclaim["memory.available"]: "" is neither a quantity`},
		{"evictionMinimumReclaim: {memory.available: -15%}\n", `"-15%" is not a percentage`},
		{"evictionMinimumReclaim: {memory.available: 10..5%}\n", `"10..5%" is not a percentage`},
		{"evictionSoft: {memory.available: -1Mi}\nevictionSoftGracePeriod: {memory.available: 1m}\n", `evictionSoft["memory.available"]: "-1Mi" is neither a quantity`},
		{"evictionHard: {memory.available: 1Gi, mem.available: 1Gi}\n", `evictionHard["mem.available"]`},
		{"evictionMaxPodGracePeriod: -1\n", `evictionMaxPodGracePeriod: -1 is less than zero`},
		{"evictionPressureTransitionPeriod: -1s\n", `evictionPressureTransitionPeriod: -1s is less than zero`},
	} {
		t.Run(strings.TrimSpace(c.text), func(t *testing.T) {
			_, err := load(t, head+c.text)
			require.ErrorContains(t, err, c.want)
		})
	}
}

// Hard thresholds reduce node allocatable.
func TestEvictionReserve(t *testing.T) {
	c, err := load(t, head+"evictionHard: {memory.available: 10%, nodefs.available: 1Gi, imagefs.available: 1Gi}\nevictionSoft: {memory.available: 50%}\nevictionSoftGracePeriod: {memory.available: 1m}\n")
	require.NoError(t, err)
	got := c.EvictionReserve(corev1.ResourceList{
		corev1.ResourceCPU: resource.MustParse("2"), corev1.ResourceMemory: resource.MustParse("10Gi"), corev1.ResourceEphemeralStorage: resource.MustParse("20Gi"),
	})
	require.Len(t, got, 2)
	require.Equal(t, int64(1<<30), got.Memory().Value())
	require.Equal(t, int64(1<<30), got.StorageEphemeral().Value())
}

func TestDiskIsLowAtTwiceItsThreshold(t *testing.T) {
	for _, tt := range []struct {
		text                       string
		capacityGi, evictGi, lowGi int64
	}{
		{"", 20, 1, 2},
		{"", 500, 5, 10},
		{"evictionHard: {nodefs.available: 20Gi}", 500, 20, 40},
		{"evictionHard: {nodefs.available: 10%}", 500, 50, 75},
		{"evictionHard: {imagefs.available: 50%}", 500, 250, 250},
		{"evictionSoft: {nodefs.available: 8Gi}\nevictionSoftGracePeriod: {nodefs.available: 1m}", 500, 8, 16},
		{"evictionHard: {}", 500, 0, 0},
		{"kubeconfig: /kubeconfig", 500, 75, 0},
	} {
		c, err := load(t, head+tt.text)
		require.NoError(t, err)
		require.Equal(t, tt.evictGi<<30, c.EvictionBytes(tt.capacityGi<<30, config.SignalNodeFS, config.SignalImageFS), tt.text)
		require.Equal(t, tt.lowGi<<30, c.LowDiskBytes(tt.capacityGi<<30, config.SignalNodeFS, config.SignalImageFS), tt.text)
	}
}
