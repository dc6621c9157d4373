package main

import (
	"context"
	"net/http"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"k8s.io/apimachinery/pkg/types"

	"nodelet.dev/nodelet/cmd/nodelet/internal/client"
	"nodelet.dev/nodelet/internal/apis/agentapi"
	"nodelet.dev/nodelet/internal/apis/apps"
)

func TestAwaitRequestDistinguishesTimeoutFromInterrupt(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		pending := func(context.Context) (bool, string, error) { return false, "one pod", nil }
		require.EqualError(t, awaitRequest(t.Context(), time.Minute, "it", pending), "timed out waiting for it, still in progress: one pod")
		ctx, cancel := context.WithCancel(t.Context())
		later, stop := context.WithTimeout(t.Context(), time.Hour)
		defer stop()
		context.AfterFunc(later, cancel)
		require.Equal(t, exitInterrupted, exitCode(awaitRequest(ctx, 0, "it", pending)))
	})
}

func TestNewRoutesNameAnOlderAgent(t *testing.T) {
	dir := t.TempDir()
	serveFakeAgent(t, dir, http.NotFound)
	c, key := client.New(dir), types.NamespacedName{Namespace: "default", Name: "web"}
	_, err := c.RunCronJob(t.Context(), key, "")
	require.ErrorIs(t, err, client.ErrOlderAgent)
	_, err = c.RunCommand(t.Context(), apps.Key{Kind: "Deployment", NamespacedName: key}, agentapi.CommandRequest{})
	require.ErrorIs(t, err, client.ErrOlderAgent)
	_, err = c.ShortenGrace(t.Context(), agentapi.ShortenGraceRequest{})
	require.ErrorIs(t, err, client.ErrOlderAgent)
	_, err = c.RestartState(t.Context(), key)
	require.ErrorIs(t, err, client.ErrOlderAgent)
}
