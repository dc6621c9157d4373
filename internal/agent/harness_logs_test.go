package agent

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/apis/agentapi"
	"nodelet.dev/nodelet/internal/node/logs/logfile"
)

// logRequest returns a log request for the container "main".
func logRequest(name string, change ...func(*agentapi.LogRequest)) agentapi.LogRequest {
	q := agentapi.LogRequest{Namespace: "shop", Pod: name, Container: "main"}
	for _, c := range change {
		c(&q)
	}
	return q
}

func previous(q *agentapi.LogRequest) { q.Options.Previous = true }

// log returns the response to a log request.
func (s *testAgent) log(q agentapi.LogRequest) (string, error) {
	stream, err := s.a.Logs(q)
	if err != nil {
		return "", err
	}
	var b strings.Builder
	err = stream(context.Background(), &b, func() error { return nil })
	return b.String(), err
}

func (s *testAgent) requireLogError(code int, text string, q agentapi.LogRequest) {
	s.Helper()
	_, err := s.log(q)
	statusErr, ok := errors.AsType[*agentapi.StatusError](err)
	require.True(s, ok, err)
	require.Equal(s, text, statusErr.Message)
	require.Equal(s, code, statusErr.Code)
}

var headingTimes = regexp.MustCompile(`, (started|ended) [^ ,]+`)

// logHistory returns the history of the logs of a pod, without the times of its headings, or else the error.
func (s *testAgent) logHistory(name string, edit ...func(*corev1.PodLogOptions)) string {
	q := agentapi.LogHistoryRequest{Namespace: "shop", Name: name}
	for _, f := range edit {
		f(&q.Options)
	}
	stream, err := s.a.LogHistory(q)
	if err != nil {
		return err.Error()
	}
	var b strings.Builder
	require.NoError(s, stream(context.Background(), &b, nil))
	return headingTimes.ReplaceAllString(b.String(), "")
}

// logDir returns the log directory of a pod's container.
func (s *testAgent) logDir(name string) string {
	s.Helper()
	p := s.getPod(name)
	return filepath.Join(s.cfg.PodLogsDir, fmt.Sprintf("%s_%s_%s", p.Namespace, p.Name, p.UID), "main")
}

// countLogLines counts the log lines of a container attempt, and requires consecutive numbers.
func (s *testAgent) countLogLines(name string, attempt uint32) (lines int) {
	s.Helper()
	var b strings.Builder
	require.NoError(s, logfile.Read(logfile.NewOutput(&b, nil, logfile.Options{LimitBytes: -1}), logfile.Path(s.logDir(name), attempt), -1))
	for line := range strings.Lines(b.String()) {
		require.Equal(s, fmt.Sprintf("%05d", lines), line[:5])
		lines++
	}
	return lines
}

func (s *testAgent) logFiles(name string) []string {
	s.Helper()
	entries, err := os.ReadDir(s.logDir(name))
	require.NoError(s, err)
	var out []string
	for _, e := range entries {
		out = append(out, e.Name())
	}
	return out
}
