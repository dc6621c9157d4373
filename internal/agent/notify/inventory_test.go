package notify

import (
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"nodelet.dev/nodelet/internal/apis/agentapi"
	"nodelet.dev/nodelet/internal/apis/apps"
)

func TestChangeOfTheInventoryBringsTheHeartbeatForward(t *testing.T) {
	withSender(t, HeartbeatPeriod, func(t *testing.T, r *receiver) {
		t.Helper()
		outcome := apps.RolloutProgressing
		r.Inventory = func() agentapi.Inventory {
			r.mu.Lock()
			defer r.mu.Unlock()
			return agentapi.Inventory{Git: &agentapi.GitState{Fetched: time.Now()}, Applications: []agentapi.ApplicationState{{Outcome: outcome}}}
		}
		require.Equal(t, "0:0", r.after(100*time.Second, func() { r.to.URL = secretURL }))
		require.Empty(t, r.after(10*time.Second, func() {}), "a fetch is no change")
		require.Equal(t, "110:0", r.after(10*time.Second, func() { outcome = apps.RolloutComplete }))
		require.Equal(t, "140:0 440:0", r.after(380*time.Second, func() { outcome = apps.ReasonRolledBack }))
		require.Equal(t, "740:0", r.after(300*time.Second, func() { r.status, r.retryAfter = http.StatusTooManyRequests, "1000" }))
		require.Empty(t, r.after(300*time.Second, func() { outcome = apps.RolloutComplete }), "the receiver has asked for a pause")
	})
}

func TestInventoryKeepsTheBodyShortAndOmitsNoFailure(t *testing.T) {
	all := agentapi.Inventory{Version: "v1.0.0", Git: &agentapi.GitState{URL: "https://private.example/site.git", Ref: "stable"}}
	for i := range 1000 {
		all.Applications = append(all.Applications, agentapi.ApplicationState{
			Name: fmt.Sprint("@app-", i), Release: 1, Time: began, Commit: strings.Repeat("a", 40), Outcome: apps.RolloutComplete, Rejected: i == 999,
		})
	}
	m := newMessage("edge", news{}, began)
	m = m.withInventory(&all)
	body, err := m.encode()
	require.NoError(t, err)
	require.Less(t, len(body), 32<<10)
	require.NotRegexp(t, "@|private", string(body))
	require.True(t, m.Inventory.Applications[0].Rejected)
	require.Greater(t, len(m.Inventory.Applications), 200)
	require.Equal(t, 1000, len(m.Inventory.Applications)+m.Inventory.Omitted)
}
