package agent

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"

	"nodelet.dev/nodelet/internal/apis/config"
	"nodelet.dev/nodelet/internal/node/logs/logfile"
	"nodelet.dev/nodelet/runtime/fakecri"
)

// loggingPrograms returns a program that logs a numbered 100-byte line every 100 ms until it is stopped.
func loggingPrograms() map[string]fakecri.Program {
	return map[string]fakecri.Program{"main": func(ctx context.Context, p *fakecri.Process) int {
		for n := 0; ; n++ {
			p.Stdout(fmt.Sprintf("%05d %s\n", n, strings.Repeat("x", 60)))
			select {
			case <-ctx.Done():
				return 137
			case <-p.Terminated():
				return 0
			case <-time.After(100 * time.Millisecond):
			}
		}
	}}
}

func TestLogsAreRotated(t *testing.T) {
	withAgent(t, fakecri.Options{LogFiles: true, Programs: loggingPrograms()}, fileSource, func(s *testAgent) {
		s.reloadWith(func(c *config.Configuration) { c.ContainerLogMaxSize, c.ContainerLogMaxFiles = "5k", 100 })
		s.send("file", newPod("a"))
		s.advance(65 * time.Second)
		require.Len(s, s.logFiles("a"), 7, "the log is rotated every 10 s")
		require.Greater(s, s.countLogLines("a", 0), 600)

		s.reloadWith(func(c *config.Configuration) {
			c.ContainerLogMaxFiles, c.ContainerLogMonitorInterval.Duration = 3, 5*time.Second
		})
		s.advance(6 * time.Second)
		require.Len(s, s.logFiles("a"), 3, "the new setting applies immediately")

		s.reloadWith(func(c *config.Configuration) { c.ContainerLogMaxFiles = 100 })
		require.NoError(s, os.Remove(logfile.Path(s.logDir("a"), 0)))
		s.advance(6 * time.Second)
		require.FileExists(s, logfile.Path(s.logDir("a"), 0))

		s.reloadWith(func(c *config.Configuration) { c.ContainerLogMaxSize = "-1" })
		before := len(s.logFiles("a"))
		s.advance(time.Minute)
		require.Len(s, s.logFiles("a"), before, "a negative size disables rotation")
	})
}

func TestLogsThatCannotBeRotated(t *testing.T) {
	withAgent(t, fakecri.Options{LogFiles: true, Programs: loggingPrograms()}, fileSource, func(s *testAgent) {
		s.reloadWith(func(c *config.Configuration) { c.ContainerLogMaxSize, c.ContainerLogMaxFiles = "1k", 100 })
		s.send("file", newPod("a"))
		s.cri.Inject(fakecri.Fault{RPC: "ReopenContainerLog", Times: 10, Err: status.Error(codes.Unknown, "busy")})
		s.advance(95 * time.Second)
		require.Equal(s, []string{"0.log"}, s.logFiles("a"), "the rename is reverted")
		require.Equal(s, 1, s.eventCounts("a")["FailedLogRotation"], "reported once")
		s.advance(30 * time.Second)
		require.Greater(s, len(s.logFiles("a")), 1, "rotation is retried")
		require.Greater(s, s.countLogLines("a", 0), 1200)
	})
}

// A restarted agent completes an interrupted log rotation.
func TestInterruptedLogRotation(t *testing.T) {
	withAgent(t, fakecri.Options{LogFiles: true, Programs: loggingPrograms()}, fileSource, func(s *testAgent) {
		s.send("file", newPod("a"))
		s.advance(5 * time.Second)
		dir := s.logDir("a")
		s.stop()
		require.NoError(s, os.Rename(logfile.Path(dir, 0), logfile.Path(dir, 0)+".20200101-000000"))
		require.NoError(s, os.WriteFile(logfile.Path(dir, 0)+".20190101-000000.tmp", []byte("half"), 0o600))
		time.Sleep(5 * time.Second)
		s.start()
		s.send("file", newPod("a"))
		s.advance(15 * time.Second)
		require.Equal(s, []string{"0.log", "0.log.20200101-000000"}, s.logFiles("a"))
		require.Greater(s, s.countLogLines("a", 0), 200)
	})
}

// A pod that returns with its old UID does not reuse a log file, even if the state file and the runtime have forgotten
// it (INV-11).
func TestNoLogIsWrittenTwice(t *testing.T) {
	withAgent(t, fakecri.Options{LogFiles: true}, fileSource, func(s *testAgent) {
		p := editedPod(newPod("a"), func(p *corev1.Pod) {
			p.UID = types.UID("0b1c2d3e-0000-4000-8000-000000000001")
			p.Spec.Containers[0].Command = []string{"sh", "-c", "echo hello; sleep 5; exit 1"}
		})
		s.send("file", p)
		s.advance(30 * time.Second)
		logs := s.logFiles("a")
		require.Greater(s, len(logs), 1)
		text, err := os.ReadFile(filepath.Join(s.logDir("a"), "0.log"))
		require.NoError(s, err)
		s.stop()
		s.cri.Wipe()
		require.NoError(s, os.Remove(filepath.Join(s.cfg.RootDirectory, stateFile)))
		s.start()
		s.send("file", p)
		require.Len(s, s.logFiles("a"), len(logs)+1, "the new log uses the next attempt number")
		again, err := os.ReadFile(filepath.Join(s.logDir("a"), "0.log"))
		require.NoError(s, err)
		require.Equal(s, string(text), string(again))
		require.EqualValues(s, len(logs), s.getPod("a").Status.ContainerStatuses[0].RestartCount)
		s.advance(5 * time.Minute)
		require.LessOrEqual(s, len(s.logFiles("a")), 3, "old logs are removed with their containers")
	})
}

// The logs of nodelet's orphaned pods are removed; other logs are kept.
func TestOrphanedPodLogsAreRemoved(t *testing.T) {
	withAgent(t, fakecri.Options{LogFiles: true}, fileSource, func(s *testAgent) {
		s.send("file", newPod("a"))
		dir := filepath.Dir(s.logDir("a"))
		s.stop()
		s.cri.Wipe()
		require.NoError(s, os.Remove(filepath.Join(s.cfg.RootDirectory, stateFile)))
		foreign := filepath.Join(s.cfg.PodLogsDir, "kube-system_dns_0b1c2d3e-0000-4000-8000-000000000009")
		require.NoError(s, os.MkdirAll(foreign, 0o700))
		s.start()
		s.send("file")
		s.advance(30 * time.Second)
		require.NoDirExists(s, dir)
		require.DirExists(s, foreign)
	})
}
