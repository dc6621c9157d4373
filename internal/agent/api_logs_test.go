package agent

import (
	"context"
	"fmt"
	"net/http"
	"os"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/apis/agentapi"
	"nodelet.dev/nodelet/runtime/fakecri"
)

func following(q *agentapi.LogRequest)      { q.Options.Follow = true }
func followRestarts(q *agentapi.LogRequest) { q.Options.Follow, q.FollowRestarts = true, true }

func TestLogRequestErrors(t *testing.T) {
	withAgent(t, fakecri.Options{LogFiles: true, Latency: map[string]time.Duration{"PullImage": time.Hour}}, fileSource, func(s *testAgent) {
		s.requireLogError(http.StatusNotFound, `pod "a" does not exist in namespace "shop"`, logRequest("a"))
		s.send("file", newPod("a"))
		s.requireLogError(http.StatusBadRequest, `container "main" in pod "a" is waiting to start: ContainerCreating`, logRequest("a"))
		s.requireLogError(http.StatusBadRequest, `container "main" in pod "a" is waiting to start: ContainerCreating`, logRequest("a", following))
		s.requireLogError(http.StatusBadRequest, `previous terminated container "main" in pod "a" not found`, logRequest("a", previous))
		s.requireLogError(http.StatusNotFound, `container "side" not found in pod "a"`, logRequest("a", func(q *agentapi.LogRequest) { q.Container = "side" }))
	})
}

func TestCurrentAndPreviousLogs(t *testing.T) {
	withAgent(t, fakecri.Options{LogFiles: true}, fileSource, func(s *testAgent) {
		s.send("file", editedPod(newPod("a"), withScript("echo began; sleep 300; echo ended; exit 1")))
		s.advance(10 * time.Second)
		text, err := s.log(logRequest("a"))
		require.NoError(s, err)
		require.Equal(s, "began\n", text)
		s.requireLogError(http.StatusBadRequest, `previous terminated container "main" in pod "a" not found`, logRequest("a", previous))
		s.restart()
		text, err = s.log(logRequest("a"))
		require.NoError(s, err)
		require.Equal(s, "began\n", text, "logs are served before any source has sent an update")
		s.send("file", editedPod(newPod("a"), withScript("echo began; sleep 300; echo ended; exit 1")))

		s.advance(305 * time.Second)
		require.EqualValues(s, 1, s.getPod("a").Status.ContainerStatuses[0].RestartCount)
		text, err = s.log(logRequest("a"))
		require.NoError(s, err)
		require.Equal(s, "began\n", text)
		text, err = s.log(logRequest("a", previous))
		require.NoError(s, err)
		require.Equal(s, "began\nended\n", text)

		// During back-off, the current and the previous log both belong to the last exited container, as in Kubernetes.
		for range 310 {
			if s.getPod("a").Status.ContainerStatuses[0].State.Waiting != nil {
				break
			}
			s.advance(time.Second)
		}
		require.NotNil(s, s.getPod("a").Status.ContainerStatuses[0].State.Waiting)
		for _, q := range []agentapi.LogRequest{logRequest("a"), logRequest("a", previous)} {
			text, err = s.log(q)
			require.NoError(s, err)
			require.Equal(s, "began\nended\n", text)
		}
		require.NoError(s, os.RemoveAll(s.logDir("a")))
		s.requireLogError(http.StatusBadRequest, `the log of container "main" in pod "a" has been removed`, logRequest("a"))
	})
}

// Logs stay readable after a pod has finished, even if the runtime has removed its containers.
func TestLogsOfFinishedPods(t *testing.T) {
	withAgent(t, fakecri.Options{LogFiles: true}, fileSource, func(s *testAgent) {
		s.send("file", editedPod(newPod("a"), func(p *corev1.Pod) {
			withScript("echo done; sleep 1")(p)
			p.Spec.RestartPolicy = corev1.RestartPolicyNever
		}))
		s.advance(10 * time.Second)
		require.Equal(s, corev1.PodSucceeded, s.getPod("a").Status.Phase)
		for _, q := range []agentapi.LogRequest{logRequest("a"), logRequest("a", following), logRequest("a", followRestarts)} {
			text, err := s.log(q)
			require.NoError(s, err)
			require.Equal(s, "done\n", text)
		}
		for _, c := range s.cri.Snapshot().Containers {
			require.NoError(s, s.a.components.Client.RemoveContainer(s.Context(), c.ID))
		}
		s.advance(5 * time.Minute)
		text, err := s.log(logRequest("a"))
		require.NoError(s, err)
		require.Equal(s, "done\n", text)
	})
}

// As in the kubelet, a followed log ends when the container exits. With Restarts, it continues until the pod is
// removed.
func TestFollow(t *testing.T) {
	withAgent(t, fakecri.Options{LogFiles: true, Programs: map[string]fakecri.Program{"main": func(ctx context.Context, p *fakecri.Process) int {
		p.Stdout(fmt.Sprintf("instance %d\n", p.Attempt))
		select {
		case <-time.After(30 * time.Second):
		case <-ctx.Done():
		case <-p.Terminated():
		}
		p.Stdout("ends\n")
		return 1
	}}}, fileSource, func(s *testAgent) {
		s.send("file", newPod("a"))
		type response struct {
			text string
			err  error
		}
		request := func(q agentapi.LogRequest) <-chan response {
			out := make(chan response, 1)
			stream, err := s.a.Logs(q)
			require.NoError(s, err)
			go func() {
				b := &syncBuffer{}
				err := stream(s.Context(), b, func() error { return nil })
				out <- response{b.String(), err}
			}()
			return out
		}
		one, all := request(logRequest("a", following)), request(logRequest("a", followRestarts))
		got := <-one
		require.NoError(s, got.err)
		require.Equal(s, "instance 0\nends\n", got.text)
		s.advance(3 * time.Minute)
		restarts := s.getPod("a").Status.ContainerStatuses[0].RestartCount
		require.GreaterOrEqual(s, restarts, int32(3))
		s.send("file")
		got = <-all
		require.NoError(s, got.err)
		var want strings.Builder
		for n := range restarts + 1 {
			fmt.Fprintf(&want, "instance %d\nends\n", n)
		}
		require.Equal(s, want.String(), got.text)
	})
}

// syncBuffer is a buffer that is safe for concurrent use.
type syncBuffer struct {
	mu sync.Mutex // guards b
	b  strings.Builder
}

func (t *syncBuffer) Write(p []byte) (int, error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.b.Write(p)
}

func (t *syncBuffer) String() string {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.b.String()
}
