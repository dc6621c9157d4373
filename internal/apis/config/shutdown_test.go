package config_test

import (
	"math"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"nodelet.dev/nodelet/internal/apis/config"
)

// TestShutdown: what the fields of a graceful shutdown amount to, and what of them
// means nothing.
func TestShutdown(t *testing.T) {
	two := func(ordinary, critical time.Duration) []config.ShutdownLevel {
		return []config.ShutdownLevel{{Below: 2_000_000_000, Grace: ordinary}, {Below: math.MaxInt64, Grace: critical}}
	}
	const s = time.Second
	for name, tc := range map[string]struct {
		text  string
		want  []config.ShutdownLevel
		fault string
	}{
		"nothing":                    {head, two(20*s, 10*s), ""},
		"zeros of a kubelet":         {kubeletHead + "shutdownGracePeriod: 0s\nshutdownGracePeriodCriticalPods: 0s\n", two(20*s, 10*s), ""},
		"off":                        {head + "shutdownGracePeriod: 0s\n", nil, ""},
		"both":                       {kubeletHead + "shutdownGracePeriod: 1m\nshutdownGracePeriodCriticalPods: 15s\n", two(45*s, 15*s), ""},
		"all of it for the critical": {head + "shutdownGracePeriod: 20s\nshutdownGracePeriodCriticalPods: 20s\n", two(s, 20*s), ""},
		"nothing for the critical":   {head + "shutdownGracePeriod: 20s\nshutdownGracePeriodCriticalPods: 0s\n", two(20*s, s), ""},
		"parts of seconds":           {head + "shutdownGracePeriod: 10500ms\n", two(7*s, 3*s), ""},
		"by priority, in any order": {
			kubeletHead + "shutdownGracePeriodByPodPriority:\n- {priority: 1000, shutdownGracePeriodSeconds: 5}\n- {priority: -10, shutdownGracePeriodSeconds: 30}\n- {priority: 2000000000, shutdownGracePeriodSeconds: 0}\n",
			[]config.ShutdownLevel{{Below: 1000, Grace: 30 * s}, {Below: 2_000_000_000, Grace: 5 * s}, {Below: math.MaxInt64, Grace: s}},
			"",
		},
		"those below the least, and above the most": {
			head + "shutdownGracePeriodByPodPriority: [{priority: 1, shutdownGracePeriodSeconds: 10}, {priority: 2, shutdownGracePeriodSeconds: 20}, {priority: 3, shutdownGracePeriodSeconds: 30}, {priority: 4, shutdownGracePeriodSeconds: 40}]\n",
			[]config.ShutdownLevel{{Below: 2, Grace: 10 * s}, {Below: 3, Grace: 20 * s}, {Below: 4, Grace: 30 * s}, {Below: math.MaxInt64, Grace: 40 * s}},
			"",
		},
		"one priority":        {head + "shutdownGracePeriodByPodPriority: [{priority: 0, shutdownGracePeriodSeconds: 9}]\n", []config.ShutdownLevel{{Below: math.MaxInt64, Grace: 9 * s}}, ""},
		"a list and zeros":    {kubeletHead + "shutdownGracePeriod: 0s\nshutdownGracePeriodByPodPriority: [{priority: 0, shutdownGracePeriodSeconds: 9}]\n", []config.ShutdownLevel{{Below: math.MaxInt64, Grace: 9 * s}}, ""},
		"less than nothing":   {head + "shutdownGracePeriod: -1s\n", nil, "shutdownGracePeriod: -1s is neither 0s nor a second at least"},
		"too little":          {head + "shutdownGracePeriod: 900ms\n", nil, "shutdownGracePeriod: 900ms is neither 0s nor a second at least"},
		"too little for some": {head + "shutdownGracePeriodCriticalPods: 900ms\n", nil, "shutdownGracePeriodCriticalPods: 900ms is neither 0s nor a second at least"},
		"more than the whole": {head + "shutdownGracePeriodCriticalPods: 31s\n", nil, "shutdownGracePeriodCriticalPods: 31s is more than shutdownGracePeriod, which is 30s and includes it"},
		"off, but not for some": {
			head + "shutdownGracePeriod: 0s\nshutdownGracePeriodCriticalPods: 5s\n", nil, "shutdownGracePeriodCriticalPods: 5s is more than shutdownGracePeriod, which is 0s and includes it",
		},
		"both kinds":           {head + "shutdownGracePeriod: 9s\nshutdownGracePeriodByPodPriority: [{priority: 0, shutdownGracePeriodSeconds: 9}]\n", nil, "shutdownGracePeriodByPodPriority: it takes the place of shutdownGracePeriod: give one of them"},
		"both kinds, critical": {head + "shutdownGracePeriodCriticalPods: 9s\nshutdownGracePeriodByPodPriority: [{priority: 0, shutdownGracePeriodSeconds: 9}]\n", nil, "shutdownGracePeriodByPodPriority: it takes the place of shutdownGracePeriodCriticalPods: give one of them"},
		"a priority twice":     {head + "shutdownGracePeriodByPodPriority: [{priority: 7, shutdownGracePeriodSeconds: 9}, {priority: 7, shutdownGracePeriodSeconds: 8}]\n", nil, "shutdownGracePeriodByPodPriority[1].priority: 7 is that of shutdownGracePeriodByPodPriority[0] too"},
		"a negative time":      {head + "shutdownGracePeriodByPodPriority: [{priority: 7, shutdownGracePeriodSeconds: -9}]\n", nil, "shutdownGracePeriodByPodPriority[0].shutdownGracePeriodSeconds: -9 is less than zero"},
		"no such field":        {head + "shutdownGracePeriodByPodPriority: [{prio: 7}]\n", nil, `unknown field "shutdownGracePeriodByPodPriority[0].prio"`},
		"no list of those":     {head + "shutdownGracePeriodByPodPriority: [7]\n", nil, "shutdownGracePeriodByPodPriority[0]"},
	} {
		t.Run(name, func(t *testing.T) {
			dir := place(t, map[string]string{"config.yaml": tc.text})
			l, err := config.Load(config.Sources{File: filepath.Join(dir, "config.yaml"), FileRequired: true})
			if tc.fault != "" {
				require.ErrorContains(t, err, tc.fault)
				return
			}
			require.NoError(t, err)
			require.Equal(t, tc.want, l.Config.ShutdownLevels())
			_, err = l.YAML(true, true)
			require.NoError(t, err)
		})
	}
}
