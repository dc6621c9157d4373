package agent

import (
	"context"
	"errors"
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

// asks returns a log request for the container "main".
func asks(name string, change ...func(*agentapi.LogRequest)) agentapi.LogRequest {
	q := agentapi.LogRequest{Namespace: "shop", Pod: name, Container: "main"}
	for _, c := range change {
		c(&q)
	}
	return q
}

func previous(q *agentapi.LogRequest)   { q.Options.Previous = true }
func following(q *agentapi.LogRequest)  { q.Options.Follow = true }
func restarting(q *agentapi.LogRequest) { q.Options.Follow, q.Restarts = true, true }

// log returns the response to a log request.
func (s *stage) log(q agentapi.LogRequest) (string, error) {
	stream, err := s.a.Logs(q)
	if err != nil {
		return "", err
	}
	var b strings.Builder
	err = stream(context.Background(), &b, func() error { return nil })
	return b.String(), err
}

func (s *stage) refuses(code int, text string, q agentapi.LogRequest) {
	s.Helper()
	_, err := s.log(q)
	refusal, ok := errors.AsType[*agentapi.StatusError](err)
	require.True(s, ok, err)
	require.Equal(s, text, refusal.Message)
	require.Equal(s, code, refusal.Code)
}

func runs(script string) func(*corev1.Pod) {
	return func(p *corev1.Pod) { p.Spec.Containers[0].Command = []string{"sh", "-c", script} }
}

func TestLogsRefused(t *testing.T) {
	onStage(t, fakecri.Options{LogFiles: true, Latency: map[string]time.Duration{"PullImage": time.Hour}}, file, func(s *stage) {
		s.refuses(http.StatusNotFound, `pod "a" does not exist in namespace "shop"`, asks("a"))
		s.send("file", newPod("a"))
		s.refuses(http.StatusBadRequest, `container "main" in pod "a" is waiting to start: ContainerCreating`, asks("a"))
		s.refuses(http.StatusBadRequest, `container "main" in pod "a" is waiting to start: ContainerCreating`, asks("a", following))
		s.refuses(http.StatusBadRequest, `previous terminated container "main" in pod "a" not found`, asks("a", previous))
		s.refuses(http.StatusNotFound, `container "side" not found in pod "a"`, asks("a", func(q *agentapi.LogRequest) { q.Container = "side" }))
	})
}

func TestLogsOfInstances(t *testing.T) {
	onStage(t, fakecri.Options{LogFiles: true}, file, func(s *stage) {
		s.send("file", changed(newPod("a"), runs("echo began; sleep 300; echo ended; exit 1")))
		s.after(10 * time.Second)
		text, err := s.log(asks("a"))
		require.NoError(s, err)
		require.Equal(s, "began\n", text)
		s.refuses(http.StatusBadRequest, `previous terminated container "main" in pod "a" not found`, asks("a", previous))
		s.restart()
		text, err = s.log(asks("a"))
		require.NoError(s, err)
		require.Equal(s, "began\n", text, "before anybody has spoken")
		s.send("file", changed(newPod("a"), runs("echo began; sleep 300; echo ended; exit 1")))

		s.after(305 * time.Second)
		require.EqualValues(s, 1, s.shown("a").Status.ContainerStatuses[0].RestartCount)
		text, err = s.log(asks("a"))
		require.NoError(s, err)
		require.Equal(s, "began\n", text)
		text, err = s.log(asks("a", previous))
		require.NoError(s, err)
		require.Equal(s, "began\nended\n", text)

		// During back-off, the current and the previous log both belong to the last exited container, as in Kubernetes.
		for range 310 {
			if s.shown("a").Status.ContainerStatuses[0].State.Waiting != nil {
				break
			}
			s.after(time.Second)
		}
		require.NotNil(s, s.shown("a").Status.ContainerStatuses[0].State.Waiting)
		for _, q := range []agentapi.LogRequest{asks("a"), asks("a", previous)} {
			text, err = s.log(q)
			require.NoError(s, err)
			require.Equal(s, "began\nended\n", text)
		}
		require.NoError(s, os.RemoveAll(s.logDir("a")))
		s.refuses(http.StatusBadRequest, `the log of container "main" in pod "a" is not there any more`, asks("a"))
	})
}

// Logs stay readable after a pod has finished, even if the runtime has removed its containers.
func TestLogsOfFinishedPods(t *testing.T) {
	onStage(t, fakecri.Options{LogFiles: true}, file, func(s *stage) {
		s.send("file", changed(newPod("a"), func(p *corev1.Pod) {
			runs("echo done; sleep 1")(p)
			p.Spec.RestartPolicy = corev1.RestartPolicyNever
		}))
		s.after(10 * time.Second)
		require.Equal(s, corev1.PodSucceeded, s.shown("a").Status.Phase)
		for _, q := range []agentapi.LogRequest{asks("a"), asks("a", following), asks("a", restarting)} {
			text, err := s.log(q)
			require.NoError(s, err)
			require.Equal(s, "done\n", text)
		}
		for _, c := range s.cri.Snapshot().Containers {
			require.NoError(s, s.a.components.Client.RemoveContainer(s.Context(), c.ID))
		}
		s.after(5 * time.Minute)
		text, err := s.log(asks("a"))
		require.NoError(s, err)
		require.Equal(s, "done\n", text)
	})
}

// As in the kubelet, a followed log ends when the container exits. With Restarts, it continues until the pod is
// removed.
func TestFollow(t *testing.T) {
	onStage(t, fakecri.Options{LogFiles: true, Programs: map[string]fakecri.Program{"main": func(ctx context.Context, p *fakecri.Process) int {
		p.Stdout(fmt.Sprintf("instance %d\n", p.Attempt))
		select {
		case <-time.After(30 * time.Second):
		case <-ctx.Done():
		case <-p.Terminated():
		}
		p.Stdout("ends\n")
		return 1
	}}}, file, func(s *stage) {
		s.send("file", newPod("a"))
		type answer struct {
			text string
			err  error
		}
		ask := func(q agentapi.LogRequest) <-chan answer {
			out := make(chan answer, 1)
			stream, err := s.a.Logs(q)
			require.NoError(s, err)
			go func() {
				b := &text{}
				err := stream(s.Context(), b, func() error { return nil })
				out <- answer{b.String(), err}
			}()
			return out
		}
		one, all := ask(asks("a", following)), ask(asks("a", restarting))
		got := <-one
		require.NoError(s, got.err)
		require.Equal(s, "instance 0\nends\n", got.text)
		s.after(3 * time.Minute)
		restarts := s.shown("a").Status.ContainerStatuses[0].RestartCount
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

// text is a buffer that is safe for concurrent use.
type text struct {
	mu sync.Mutex // guards b
	b  strings.Builder
}

func (t *text) Write(p []byte) (int, error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.b.Write(p)
}

func (t *text) String() string {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.b.String()
}
