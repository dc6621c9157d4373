package agent

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"nodelet.dev/nodelet/internal/apis/agentapi"
	"nodelet.dev/nodelet/internal/apis/apps"
	"nodelet.dev/nodelet/internal/apis/objects"
	"nodelet.dev/nodelet/runtime/fakecri"
)

func TestFinishedJobIsRememberedForSevenDays(t *testing.T) {
	withAgent(t, fakecri.Options{}, fileSource, func(s *testAgent) {
		const day = 24 * time.Hour
		job := jobOf("fill", "app:1")
		applyAndCountRuns := func() int {
			s.sendSet(objects.Set{Source: "file", Workloads: []apps.Object{job}})
			s.advance(time.Minute)
			return len(s.calls("CreateContainer", ""))
		}
		removeManifestFor := func(d time.Duration) {
			s.send("file")
			s.stop()
			s.advance(d)
			s.start()
			s.send("file")
		}
		forget := func() agentapi.ForgottenWorkload {
			response, err := s.a.ForgetWorkload(s.Context(), apps.KeyOf(job))
			require.NoError(s, err)
			return response
		}
		require.Equal(s, 1, applyAndCountRuns())
		s.send("file") // removes the Job for half a second
		require.Equal(s, 1, applyAndCountRuns())
		for range 2 { // each absence is timed separately
			removeManifestFor(7*day - time.Hour)
			require.Equal(s, 1, applyAndCountRuns())
		}
		removeManifestFor(7 * day)
		require.Equal(s, 2, applyAndCountRuns())

		require.Equal(s, agentapi.ForgottenWorkload{Declared: true}, forget())
		require.Equal(s, 2, applyAndCountRuns())
		s.send("file")
		require.Equal(s, agentapi.ForgottenWorkload{Forgotten: true}, forget())
		require.Equal(s, 3, applyAndCountRuns())

		s.stop()
		forgotten, err := ForgetStoredWorkload(s.cfg.RootDirectory, apps.KeyOf(job))
		require.NoError(s, err)
		require.True(s, forgotten)
		s.start()
		require.Equal(s, 4, applyAndCountRuns())
	})
}
