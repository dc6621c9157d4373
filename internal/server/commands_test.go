package server_test

import (
	"net/http"
	"net/http/httptest"
	"testing"

	"github.com/stretchr/testify/require"

	"nodelet.dev/nodelet/internal/server"
)

// Stop, start and drain requests reach the agent, and its errors reach the client.
func TestStopStartAndDrain(t *testing.T) {
	a := &fakeAgent{}
	for _, c := range []struct {
		method, path string
		code         int
		body         string
	}{
		{http.MethodPost, "/stop/shop/web", http.StatusOK, "{}"},
		{http.MethodPost, "/stop/shop/web?graceSeconds=5", http.StatusOK, "{}"},
		{http.MethodPost, "/stop/shop/web?graceSeconds=-1", http.StatusBadRequest, `invalid graceSeconds "-1": must be a non-negative integer`},
		{http.MethodGet, "/stop/shop/web", http.StatusMethodNotAllowed, "Method Not Allowed"},
		{http.MethodPost, "/start/shop/web", http.StatusOK, "{}"},
		{http.MethodPost, "/start/shop/nope", http.StatusConflict, "it is not stopped"},
		{http.MethodPost, "/drain", http.StatusOK, "{}"},
		{http.MethodGet, "/drain", http.StatusOK, `"left":["shop/web"]`},
		{http.MethodPost, "/undrain", http.StatusOK, "{}"},
	} {
		w := httptest.NewRecorder()
		server.Handler(a).ServeHTTP(w, httptest.NewRequestWithContext(t.Context(), c.method, c.path, http.NoBody))
		require.Equal(t, c.code, w.Code, c.path)
		require.Contains(t, w.Body.String(), c.body, c.path)
	}
	require.Equal(t, []string{"stop shop/web", "stop shop/web in 5s", "start shop/web", "drain", "undrain"}, a.calls)
}
