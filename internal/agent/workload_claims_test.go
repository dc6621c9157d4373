package agent

import (
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/apis"
	"nodelet.dev/nodelet/internal/apis/agentapi"
	"nodelet.dev/nodelet/internal/apis/objects"
	"nodelet.dev/nodelet/internal/test/needs"
	"nodelet.dev/nodelet/runtime/fakecri"
)

func claimStates(s *testAgent) map[string]string {
	s.Helper()
	list, err := s.a.Claims(s.Context(), false)
	require.NoError(s, err)
	states := map[string]string{}
	for _, c := range list.Items {
		states[c.Name] = c.State
	}
	return states
}

// Housekeeping must not delete a claim's data after any of these user mistakes (INV-25, INV-31).
func TestOnlyCommandDeletesClaims(t *testing.T) {
	needs.Long(t)
	withAgent(t, fakecri.Options{}, fileSource, func(s *testAgent) {
		// A backup is restored before its manifest exists, next to other copies of the data.
		files := []string{writeClaimFile(s, "data/rows"), writeClaimFile(s, "data.bak/rows"), writeClaimFile(s, "data.tgz")}
		broken := objects.Problem{Origin: "/file/data", Kind: apis.KindPersistentVolumeClaim, Object: dataKey, Reason: "Invalid"}
		for _, set := range []objects.Set{
			{},
			{Pods: podAndClaimManifests("data").Pods},
			podAndClaimManifests("renamed"),
			{Problems: []objects.Problem{broken}},
			{Problems: []objects.Problem{{Origin: "/file", Reason: objects.ReasonMissing}}},
			{IncompleteOrigins: []string{"/file/data"}},
			{},
		} {
			set.Source = "file"
			s.sendSet(set)
			s.advance(time.Minute)
			s.restart()
			s.advance(time.Minute)
			s.sendSet(set)
			s.advance(time.Minute)
			require.Equal(s, agentapi.ClaimReleased, claimStates(s)["data"])
			s.sendSet(podAndClaimManifests("data"))
			s.advance(time.Minute)
			require.Equal(s, []string{"a main"}, s.running())
			require.Equal(s, agentapi.ClaimBound, claimStates(s)["data"])
			require.FileExists(s, files[0])
		}
		require.NotContains(s, s.eventCounts("edge"), "StateLost")
		require.ErrorContains(s, s.a.DeleteClaim(s.Context(), dataKey), "in use by pod a")
		s.send("file")
		s.advance(time.Minute)
		require.NoError(s, s.a.DeleteClaim(s.Context(), dataKey))
		s.advance(time.Minute)
		require.NoFileExists(s, files[0])
		require.FileExists(s, files[1])
		require.FileExists(s, files[2])
		require.Equal(s, map[string]string{"data.bak": agentapi.ClaimReleased, "renamed": agentapi.ClaimReleased}, claimStates(s))
	})
}

func TestClaimsSurviveStateLoss(t *testing.T) {
	for name, damage := range map[string]func(string) error{
		"deleted":   os.Remove,
		"emptied":   func(path string) error { return os.Truncate(path, 0) },
		"truncated": func(path string) error { return os.Truncate(path, 5000) },
	} {
		t.Run(name, func(t *testing.T) {
			withAgent(t, fakecri.Options{}, fileSource, func(s *testAgent) {
				s.sendSet(podAndClaimManifests("data"))
				dataFile := writeClaimFile(s, "data/rows")
				s.stop()
				require.NoError(s, damage(filepath.Join(s.cfg.RootDirectory, stateFile)))
				s.start()
				require.ErrorContains(s, s.a.DeleteClaim(s.Context(), dataKey), "has not identified all running pods")
				s.send("file")
				s.advance(time.Minute)
				require.FileExists(s, dataFile)
				require.Equal(s, 1, s.eventCounts("edge")["StateLost"])
			})
		})
	}
}

func TestPendingClaimUsesRestoredDirectory(t *testing.T) {
	withAgent(t, fakecri.Options{}, fileSource, func(s *testAgent) {
		set := podAndClaimManifests("data")
		objects.OfType[*corev1.PersistentVolumeClaim](set.Objects)[0].Spec.VolumeName = "disk"
		s.sendSet(set)
		s.restart() // the stored claim gets no directory either
		s.advance(time.Minute)
		s.sendSet(set)
		require.Empty(s, s.running())
		require.Equal(s, agentapi.ClaimPending, claimStates(s)["data"])
		writeClaimFile(s, "data/rows")
		s.advance(11 * time.Second)
		require.Equal(s, []string{"a main"}, s.running())
		require.Contains(s, s.eventCounts("data"), "VolumeMismatch")
	})
}
