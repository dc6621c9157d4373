package agent

import (
	"encoding/json"
	"net/http"
	"regexp"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/stretchr/testify/require"

	"nodelet.dev/nodelet/internal/agent/notify"
	"nodelet.dev/nodelet/internal/apis/agentapi"
	"nodelet.dev/nodelet/internal/apis/apps"
)

func problemNames(list []agentapi.Problem) string {
	var names []string
	for _, p := range list {
		names = append(names, p.Kind+" "+p.Object)
	}
	return strings.Join(names, ", ")
}

func (s *testAgent) problems() string { return problemNames(s.a.Status(s.Context()).ActiveProblems) }

// cause returns the cause of the only problem of a kind.
func (s *testAgent) cause(kind string) string {
	s.Helper()
	list := slices.DeleteFunc(s.a.Problems(), func(p agentapi.Problem) bool { return p.Kind != kind })
	require.Len(s, list, 1, s.problems())
	return list[0].Cause
}

// announcements returns each list that a receiver would get within a time, beginning with the present list.
func (s *testAgent) announcements(within time.Duration) (lists []string) {
	for range within / monitorPeriod {
		var confirmed []agentapi.Problem
		for _, n := range s.a.Notices() {
			confirmed = append(confirmed, n.Confirmed)
		}
		lists = append(lists, problemNames(confirmed))
		s.advance(monitorPeriod)
	}
	return slices.Compact(lists)
}

// expectNoProblem lists the problems every second, so that it sees each step of a start.
func (s *testAgent) expectNoProblem(period time.Duration) {
	s.Helper()
	for range period / time.Second {
		require.Empty(s, s.a.Problems())
		s.advance(time.Second)
	}
}

// failedRelease returns the problem ReleaseFailed.
func (s *testAgent) failedRelease() agentapi.Problem {
	s.Helper()
	for _, p := range s.a.Problems() {
		if p.Kind == apps.ProblemReleaseFailed {
			return p
		}
	}
	require.FailNow(s, "no release has failed")
	return agentapi.Problem{}
}

// inbox receives notifications and heartbeats. It refuses every request to the host "gone".
type inbox struct {
	mu    sync.Mutex
	texts map[string][]string // by host
}

func (b *inbox) RoundTrip(r *http.Request) (*http.Response, error) {
	var m notify.Message
	if err := json.NewDecoder(r.Body).Decode(&m); err != nil {
		return nil, err
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	b.texts[r.Host] = append(b.texts[r.Host], m.Text)
	if r.Host == "gone" {
		return &http.Response{StatusCode: http.StatusNotFound, Body: http.NoBody}, nil
	}
	return &http.Response{StatusCode: http.StatusOK, Body: http.NoBody}, nil
}

var clockTime = regexp.MustCompile(`\d\d:\d\d:\d\d`)

// take returns the texts that a host has received since the last call, without clock times. The first retry is due at about the time of
// the first message, so a crash in a retry is worded like the crashes before it.
func (b *inbox) take(host string) (texts []string) {
	b.mu.Lock()
	defer b.mu.Unlock()
	for _, text := range b.texts[host] {
		text = strings.Replace(text, "exited in a retry, with", "exited 3 times, last with", 1)
		texts = append(texts, clockTime.ReplaceAllString(text, "TIME"))
	}
	delete(b.texts, host)
	return texts
}

// openInbox restarts the agent with notifications to the host "chat", and installs web.
func (r *rolloutFixture) openInbox() *inbox {
	b := &inbox{texts: map[string][]string{}}
	r.httpTransport, r.cfg.NotificationURL = b, "http://chat/TOKEN"
	r.restart()
	r.applyFor(time.Minute)
	require.Equal(r, []string{"edge has no problems"}, b.take("chat"))
	return b
}

// headlines returns the first line of each text.
func headlines(texts []string) (lines []string) {
	for _, text := range texts {
		line, _, _ := strings.Cut(text, "\n")
		lines = append(lines, line)
	}
	return lines
}
