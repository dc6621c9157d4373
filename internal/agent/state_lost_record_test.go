package agent

import (
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"nodelet.dev/nodelet/runtime/fakecri"
)

// A container that vanishes without an exit status is reported once, in its status and in an event.
func TestUnknownExitStatus(t *testing.T) {
	withAgent(t, fakecri.Options{}, fileSource, func(s *testAgent) {
		s.send("file", newPod("a"))
		s.cri.Reboot()
		require.NoError(s, s.cri.Resume())
		s.advance(time.Minute)
		s.restart()
		s.advance(time.Minute)
		const why = "The container exited while the container runtime was down; its exit code is not known"
		last := s.getPod("a").Status.ContainerStatuses[0].LastTerminationState.Terminated
		require.Equal(s, "ContainerStatusUnknown", last.Reason)
		require.Equal(s, why, last.Message)
		require.Contains(s, s.events("a"), "ContainerStatusUnknown "+why)
		require.Equal(s, 1, s.eventCounts("a")["ContainerStatusUnknown"])
	})
}

// A pod keeps its host port even if the agent crashed before it stored the pod's start.
func TestHostPortSurvivesLostRecord(t *testing.T) {
	withAgent(t, fakecri.Options{}, fileSource, func(s *testAgent) {
		first, second := editedPod(newPod("first"), withPort), editedPod(newPod("second"), withPort)
		s.send("file", first)
		s.send("file", first, second)
		require.Equal(s, []string{"first main"}, s.running())
		path := filepath.Join(s.cfg.RootDirectory, stateFile)
		state, err := os.ReadFile(path)
		require.NoError(s, err)
		s.stop()
		require.NoError(s, os.WriteFile(path, state, 0o600))
		s.start()
		s.send("file", second, first)
		s.advance(time.Minute)
		require.Equal(s, []string{"first main"}, s.running())
		require.Contains(s, s.getPod("second").Status.Message, "shop/first holds it")
		s.send("file", second)
		s.advance(time.Minute)
		require.Equal(s, []string{"second main"}, s.running())
	})
}

// Cleaning up one pod during the initial relist must not prevent the adoption of another whose stored state was lost in
// a crash.
func TestAdoptionAfterEarlyCleanup(t *testing.T) {
	withAgent(t, fakecri.Options{}, fileSource, func(s *testAgent) {
		s.send("file", newPod("old"))
		s.advance(time.Minute)
		path := filepath.Join(s.cfg.RootDirectory, stateFile)
		state, err := os.ReadFile(path)
		require.NoError(s, err)
		s.send("file", newPod("old"), newPod("web"))
		uid, container := s.uid("web"), s.containerID("web", "main")
		s.stop()
		require.NoError(s, os.WriteFile(path, state, 0o600))

		s.cri.Inject(fakecri.Fault{RPC: "ContainerStatus", UID: string(uid), Mode: fakecri.Slow, Delay: 10 * time.Second, Times: 2})
		s.start()
		s.advance(time.Second)
		s.send("file", newPod("web"))
		s.advance(time.Minute)
		require.Equal(s, []string{"web main"}, s.running())
		require.Equal(s, uid, s.uid("web"))
		require.Equal(s, container, s.containerID("web", "main"))
	})
}

// A running pod that is missing from the state file takes precedence over a stored pod with the same name (INV-4).
func TestOutdatedRecordIsDropped(t *testing.T) {
	withAgent(t, fakecri.Options{}, fileSource, func(s *testAgent) {
		s.send("file", newPod("web"))
		s.advance(time.Minute)
		path := filepath.Join(s.cfg.RootDirectory, stateFile)
		backup, err := os.ReadFile(path)
		require.NoError(s, err)
		s.send("file")
		s.advance(time.Minute)
		s.send("file", newPod("web"))
		running := s.uid("web")
		s.stop()
		require.NoError(s, os.WriteFile(path, backup, 0o600))
		s.start()
		s.send("file", newPod("web"))
		s.advance(time.Minute)
		require.Equal(s, []string{"web main"}, s.running())
		require.Equal(s, running, s.uid("web"))
	})
}

// A pod that terminates during the initial relist releases its host port, although the relist still includes it.
func TestHostPortFreedDuringInitialList(t *testing.T) {
	withAgent(t, fakecri.Options{}, fileSource, func(s *testAgent) {
		first, stuck := editedPod(newPod("first"), withPort), newPod("stuck")
		s.send("file", first, stuck)
		uid := string(s.uid("stuck"))
		s.stop()
		remove := s.cri.Inject(fakecri.Fault{RPC: "ContainerStatus", UID: uid, Mode: fakecri.HangBefore, Times: -1})
		s.start()
		s.send("file", stuck)
		s.advance(5 * time.Second)
		require.Equal(s, []string{"stuck main"}, s.running())
		s.send("file", stuck, editedPod(newPod("second"), withPort))
		require.Equal(s, "RuntimeNotReady", s.getPod("second").Status.Reason)
		s.advance(time.Minute)
		remove()
		require.Equal(s, []string{"second main", "stuck main"}, s.running())
		require.Zero(s, s.eventCounts("second")["FailedCreatePodSandBox"])
	})
}
