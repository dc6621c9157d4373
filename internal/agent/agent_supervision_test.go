package agent

import (
	"io"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"k8s.io/klog/v2"

	"nodelet.dev/nodelet/internal/test/needs"
	"nodelet.dev/nodelet/runtime/fakecri"
)

// The status line tracks the agent's state and queries the runtime at most six times a minute. A runtime outage is
// logged once a minute.
func TestStatusLine(t *testing.T) {
	withAgent(t, fakecri.Options{}, fileSource, func(s *testAgent) {
		var log logBuffer
		klog.LogToStderr(false)
		klog.SetOutput(io.Discard)
		klog.SetOutputBySeverity("INFO", &log) // INFO receives every severity exactly once
		defer klog.SetOutput(io.Discard)
		n := s.a.NewStatusLine()
		line := func() string {
			text := n.Text(s.Context())
			klog.Flush()
			return text
		}
		require.Equal(s, "0 pods, runtime ready", line())
		s.send("file", newPod("a"))
		require.Equal(s, "1 pod, runtime ready", line())
		s.send("file", newPod("a"), newPod("b"))
		require.Equal(s, "2 pods, runtime ready", line())

		before := len(s.calls("Status", ""))
		for range 30 {
			s.advance(2 * time.Second)
			require.Equal(s, "2 pods, runtime ready", line())
		}
		require.LessOrEqual(s, len(s.calls("Status", ""))-before, 6)

		s.cri.SetReady(true, false, "no CNI configuration")
		s.advance(10 * time.Second)
		require.Equal(s, "2 pods, runtime ready, network not ready: no CNI configuration", line())
		s.cri.SetReady(false, false, "starting")
		s.advance(10 * time.Second)
		require.Equal(s, "2 pods, runtime not ready: starting", line())
		s.cri.SetReady(true, true, "")
		require.NotContains(s, log.String(), "Waiting for")

		for _, mode := range []fakecri.Mode{fakecri.FailBefore, fakecri.HangBefore} {
			remove := s.cri.Inject(fakecri.Fault{Times: -1, Mode: mode})
			s.advance(10 * time.Second)
			for range 150 {
				require.Equal(s, "waiting for runtime at memory", line())
				s.advance(time.Second)
			}
			logLines := strings.Count(log.String(), "Waiting for the container runtime")
			require.GreaterOrEqual(s, logLines, 3, log.String())
			require.Contains(s, log.String(), `endpoint="memory"`)
			remove()
			s.advance(3 * time.Minute) // the hung calls time out
			require.Equal(s, "2 pods, runtime ready", line())
			require.Equal(s, 1, strings.Count(log.String(), "The container runtime is reachable again"))
			if mode == fakecri.FailBefore {
				require.Equal(s, 3, logLines, log.String())
			}
			log.Reset()
		}
	})
}

// logBuffer is a log buffer that is safe for concurrent use.
type logBuffer struct {
	mu   sync.Mutex // guards text
	text strings.Builder
}

func (l *logBuffer) Write(p []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.text.Write(p)
}

func (l *logBuffer) String() string {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.text.String()
}

func (l *logBuffer) Reset() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.text.Reset()
}

// A loop counts as stalled only if it stops iterating, not if the node is idle or the runtime is hung or unavailable.
func TestStalled(t *testing.T) {
	needs.Long(t)
	withAgent(t, fakecri.Options{}, fileSource, func(s *testAgent) {
		alive := func(why string) {
			s.Helper()
			loop, since := s.a.Stalled()
			require.Empty(s, loop, "%s: %s", why, since)
		}
		s.send("file", newPod("a"))
		s.advance(time.Hour)
		alive("an idle node")
		for _, mode := range []fakecri.Mode{fakecri.HangBefore, fakecri.FailBefore} {
			remove := s.cri.Inject(fakecri.Fault{Times: -1, Mode: mode})
			for range 100 {
				s.advance(10 * time.Second)
				alive("an unresponsive runtime")
			}
			remove()
		}
		s.advance(10 * time.Minute)
		alive("a recovered runtime")

		require.NoError(s, s.a.controlLoops.stop()) // stops all loops
		s.advance(100 * time.Second)
		alive("a long iteration")
		s.advance(time.Minute)
		loop, since := s.a.Stalled()
		require.Equal(s, "syncLoop", loop)
		require.Greater(s, since, 2*time.Minute)
		s.a.RecordHeartbeat()
		loop, since = s.a.Stalled()
		require.Equal(s, "pleg", loop)
		require.Greater(s, since, 2*time.Minute)
	})
}
