package source

import (
	"context"
	"fmt"
	"net/http"
	"net/http/httptest"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func TestHTTPMasksCredentials(t *testing.T) {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Location", "/%zz?"+r.URL.RawQuery)
		w.WriteHeader(http.StatusFound)
	}))
	defer server.Close()
	h := &HTTP{URL: server.URL + "/?token=SECRET"}
	ctx, cancel := context.WithCancel(t.Context())
	done := make(chan error, 1)
	go func() { done <- h.Run(ctx, nil) }()
	require.Eventually(t, func() bool { return len(h.Problems()) > 0 }, time.Minute, time.Millisecond)
	cancel()
	require.NoError(t, <-done)
	require.NotContains(t, fmt.Sprint(h.Problems()), "SECRET")
}
