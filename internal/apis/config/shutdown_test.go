package config_test

import (
	"math"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"nodelet.dev/nodelet/internal/apis/config"
)

func TestShutdown(t *testing.T) {
	twoLevels := func(ordinary, critical time.Duration) []config.ShutdownGroup {
		return []config.ShutdownGroup{{Below: 2_000_000_000, Grace: ordinary}, {Below: math.MaxInt64, Grace: critical}}
	}
	const s = time.Second
	for name, tc := range map[string]struct {
		text    string
		want    []config.ShutdownGroup
		message string
	}{
		"defaults":                       {head, twoLevels(20*s, 10*s), ""},
		"kubelet zero values":            {kubeletHead + "shutdownGracePeriod: 0s\nshutdownGracePeriodCriticalPods: 0s\n", twoLevels(20*s, 10*s), ""},
		"off":                            {head + "shutdownGracePeriod: 0s\n", nil, ""},
		"total and critical periods":     {kubeletHead + "shutdownGracePeriod: 1m\nshutdownGracePeriodCriticalPods: 15s\n", twoLevels(45*s, 15*s), ""},
		"whole period for critical pods": {head + "shutdownGracePeriod: 20s\nshutdownGracePeriodCriticalPods: 20s\n", twoLevels(s, 20*s), ""},
		"zero critical period":           {head + "shutdownGracePeriod: 20s\nshutdownGracePeriodCriticalPods: 0s\n", twoLevels(20*s, s), ""},
		"fractional seconds":             {head + "shutdownGracePeriod: 10500ms\n", twoLevels(7*s, 3*s), ""},
		"by priority, in any order": {
			kubeletHead + "shutdownGracePeriodByPodPriority:\n- {priority: 1000, shutdownGracePeriodSeconds: 5}\n- {priority: -10, shutdownGracePeriodSeconds: 30}\n- {priority: 2000000000, shutdownGracePeriodSeconds: 0}\n",
			[]config.ShutdownGroup{{Below: 1000, Grace: 30 * s}, {Below: 2_000_000_000, Grace: 5 * s}, {Below: math.MaxInt64, Grace: s}},
			"",
		},
		"consecutive priorities": {
			head + "shutdownGracePeriodByPodPriority: [{priority: 1, shutdownGracePeriodSeconds: 10}, {priority: 2, shutdownGracePeriodSeconds: 20}, {priority: 3, shutdownGracePeriodSeconds: 30}, {priority: 4, shutdownGracePeriodSeconds: 40}]\n",
			[]config.ShutdownGroup{{Below: 2, Grace: 10 * s}, {Below: 3, Grace: 20 * s}, {Below: 4, Grace: 30 * s}, {Below: math.MaxInt64, Grace: 40 * s}},
			"",
		},
		"one priority":                  {head + "shutdownGracePeriodByPodPriority: [{priority: 0, shutdownGracePeriodSeconds: 9}]\n", []config.ShutdownGroup{{Below: math.MaxInt64, Grace: 9 * s}}, ""},
		"priority list and zero period": {kubeletHead + "shutdownGracePeriod: 0s\nshutdownGracePeriodByPodPriority: [{priority: 0, shutdownGracePeriodSeconds: 9}]\n", []config.ShutdownGroup{{Below: math.MaxInt64, Grace: 9 * s}}, ""},
		"negative period":               {head + "shutdownGracePeriod: -1s\n", nil, "shutdownGracePeriod: -1s is neither 0s nor at least 1s"},
		"period too short":              {head + "shutdownGracePeriod: 900ms\n", nil, "shutdownGracePeriod: 900ms is neither 0s nor at least 1s"},
		"critical period too short":     {head + "shutdownGracePeriodCriticalPods: 900ms\n", nil, "shutdownGracePeriodCriticalPods: 900ms is neither 0s nor at least 1s"},
		"critical period exceeds total": {head + "shutdownGracePeriodCriticalPods: 31s\n", nil, "shutdownGracePeriodCriticalPods: 31s is more than shutdownGracePeriod, which is 30s and includes it"},
		"critical period while disabled": {
			head + "shutdownGracePeriod: 0s\nshutdownGracePeriodCriticalPods: 5s\n", nil, "shutdownGracePeriodCriticalPods: 5s is more than shutdownGracePeriod, which is 0s and includes it",
		},
		"list and period":             {head + "shutdownGracePeriod: 9s\nshutdownGracePeriodByPodPriority: [{priority: 0, shutdownGracePeriodSeconds: 9}]\n", nil, "shutdownGracePeriodByPodPriority: cannot be combined with shutdownGracePeriod; set only one"},
		"list and critical period":    {head + "shutdownGracePeriodCriticalPods: 9s\nshutdownGracePeriodByPodPriority: [{priority: 0, shutdownGracePeriodSeconds: 9}]\n", nil, "shutdownGracePeriodByPodPriority: cannot be combined with shutdownGracePeriodCriticalPods; set only one"},
		"duplicate priority":          {head + "shutdownGracePeriodByPodPriority: [{priority: 7, shutdownGracePeriodSeconds: 9}, {priority: 7, shutdownGracePeriodSeconds: 8}]\n", nil, "shutdownGracePeriodByPodPriority[1].priority: 7 is that of shutdownGracePeriodByPodPriority[0] too"},
		"negative period in the list": {head + "shutdownGracePeriodByPodPriority: [{priority: 7, shutdownGracePeriodSeconds: -9}]\n", nil, "shutdownGracePeriodByPodPriority[0].shutdownGracePeriodSeconds: -9 is less than zero"},
		"no such field":               {head + "shutdownGracePeriodByPodPriority: [{prio: 7}]\n", nil, `unknown field "shutdownGracePeriodByPodPriority[0].prio"`},
		"wrong list type":             {head + "shutdownGracePeriodByPodPriority: [7]\n", nil, "shutdownGracePeriodByPodPriority[0]"},
	} {
		t.Run(name, func(t *testing.T) {
			dir := writeFiles(t, map[string]string{"config.yaml": tc.text})
			l, err := config.Load(config.Sources{File: filepath.Join(dir, "config.yaml"), FileRequired: true})
			if tc.message != "" {
				require.ErrorContains(t, err, tc.message)
				return
			}
			require.NoError(t, err)
			require.Equal(t, tc.want, l.Config.ShutdownGroups())
			_, err = l.YAML(true, true)
			require.NoError(t, err)
		})
	}
}
