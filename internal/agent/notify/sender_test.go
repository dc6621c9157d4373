package notify

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"nodelet.dev/nodelet/internal/agent/problems"
	"nodelet.dev/nodelet/internal/apis/agentapi"
	"nodelet.dev/nodelet/internal/apis/apps"
)

// receiver records the requests of a Sender as "SECONDS:TOTAL", and answers with a status. 0 is a failed connection.
type receiver struct {
	*Sender
	started time.Time

	mu         sync.Mutex
	to         Receiver
	list       []agentapi.Problem
	status     int
	retryAfter string
	requests   []string
	header     http.Header
}

func (r *receiver) RoundTrip(request *http.Request) (*http.Response, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	var m Message
	if err := json.NewDecoder(request.Body).Decode(&m); err != nil {
		return nil, err
	}
	r.requests, r.header = append(r.requests, fmt.Sprintf("%.0f:%d", time.Since(r.started).Seconds(), m.Total)), request.Header
	if r.status == 0 {
		return nil, errors.New("connection refused")
	}
	return &http.Response{StatusCode: r.status, Header: http.Header{"Retry-After": {r.retryAfter}, "Location": {"/other"}}, Body: http.NoBody}, nil
}

// after changes something, waits, and returns the requests of that time.
func (r *receiver) after(wait time.Duration, change func()) string {
	r.mu.Lock()
	change()
	r.requests = nil
	r.mu.Unlock()
	r.Changed <- struct{}{}
	time.Sleep(wait)
	synctest.Wait()
	r.mu.Lock()
	defer r.mu.Unlock()
	return strings.Join(r.requests, " ")
}

func (r *receiver) add() {
	r.list = append(r.list, agentapi.Problem{Kind: apps.ProblemJobFailed, Object: fmt.Sprint("job/", len(r.list))})
}

func withSender(t *testing.T, period time.Duration, test func(t *testing.T, r *receiver)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		r := &receiver{started: time.Now(), status: http.StatusOK}
		r.Sender = &Sender{
			Setting: "notificationURL", Period: period, Changed: make(chan struct{}), Transport: r,
			Receiver: func() Receiver { r.mu.Lock(); defer r.mu.Unlock(); return r.to },
			Problems: func() []problems.Notice { r.mu.Lock(); defer r.mu.Unlock(); return confirmed(r.list...) },
		}
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		go func() { _ = r.Run(ctx) }()
		test(t, r)
	})
}

const secretURL = "https://chat.example/hooks/TOKEN"

func TestSendsTheListWhenItChanges(t *testing.T) {
	withSender(t, 0, func(t *testing.T, r *receiver) {
		t.Helper()
		require.Empty(t, r.after(100*time.Second, func() {}), "no URL is set")
		require.Equal(t, "100:0", r.after(10*time.Second, func() { r.to = Receiver{secretURL, http.Header{"x-key": {"k"}}} }))
		require.Equal(t, "k", r.header.Get("X-Key"))
		require.Empty(t, r.after(10*time.Second, r.add))
		require.Equal(t, "130:2", r.after(80*time.Second, r.add), "two changes within 30 seconds")
		require.Empty(t, r.after(800*time.Second, func() { r.list[0].Cause = "another text" }))
		require.Equal(t, "1000:0", r.after(time.Hour, func() { r.list = nil }))
	})
}

func TestSendsOnlyTheCurrentListAfterAnOutage(t *testing.T) {
	for _, status := range []int{0, http.StatusFound, http.StatusInternalServerError} {
		withSender(t, 0, func(t *testing.T, r *receiver) {
			t.Helper()
			require.Equal(t, "0:0 30:0 90:0 210:0 450:0 750:0", r.after(800*time.Second, func() { r.to.URL, r.status = secretURL, status }))
			require.Contains(t, r.Delivery().Failure, "(https://chat.example)")
			require.NotContains(t, r.Delivery().Failure, "TOKEN")
			require.Empty(t, r.after(time.Second, r.add))
			require.Equal(t, "1050:2", r.after(time.Hour, func() { r.add(); r.status = http.StatusNoContent }))
			require.Empty(t, r.Delivery().Failure)
		})
	}
}

func TestHonoursRetryAfter(t *testing.T) {
	for value, want := range map[string]string{"1000": "0:0 1000:0", "Sat, 01 Jan 2000 00:16:40 GMT": "0:0 1000:0", "99999999": "0:0"} {
		withSender(t, 0, func(t *testing.T, r *receiver) {
			t.Helper()
			require.Equal(t, want, r.after(1020*time.Second, func() { r.to.URL, r.status, r.retryAfter = secretURL, http.StatusTooManyRequests, value }))
		})
	}
}

func TestHeartbeatKeepsItsPeriod(t *testing.T) {
	withSender(t, HeartbeatPeriod, func(t *testing.T, r *receiver) {
		t.Helper()
		require.Equal(t, "0:0 300:0", r.after(400*time.Second, func() { r.to.URL = secretURL }))
		require.Equal(t, "600:1 900:1", r.after(600*time.Second, r.add))
		require.Empty(t, r.after(time.Hour, func() { r.to.URL = "" }))
	})
}

func TestRepeatsTheListOnceADayWhileProblemsRemain(t *testing.T) {
	withSender(t, 0, func(t *testing.T, r *receiver) {
		t.Helper()
		require.Equal(t, "0:0", r.after(50*time.Hour, func() { r.to.URL = secretURL }))
		require.Equal(t, "180000:1 266400:1 352800:1", r.after(50*time.Hour, r.add))
		require.Equal(t, "360000:0", r.after(50*time.Hour, func() { r.list = nil }))
	})
}

func TestCountsRefusalsInARow(t *testing.T) {
	withSender(t, 0, func(t *testing.T, r *receiver) {
		t.Helper()
		r.after(100*time.Second, func() { r.to.URL, r.status = secretURL, http.StatusForbidden })
		require.Equal(t, 3, r.Delivery().Refusals)
		r.after(2*time.Minute, func() { r.status = http.StatusBadGateway })
		require.Zero(t, r.Delivery().Refusals)
		require.Contains(t, r.Delivery().Failure, "502 Bad Gateway")
	})
}

func TestFailureQuotesNoHeader(t *testing.T) {
	for _, header := range []http.Header{{"Authorization Bearer TOKEN": {"x"}}, {"Authorization": {"Bearer\nTOKEN"}}} {
		_, err := new(Sender).post(t.Context(), Receiver{"http://127.0.0.1:1/TOKEN", header}, Message{})
		require.ErrorContains(t, err, "header")
		require.NotContains(t, err.Error(), "TOKEN")
	}
}
