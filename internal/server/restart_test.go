package server_test

import (
	"net/http"
	"net/http/httptest"
	"testing"

	"github.com/stretchr/testify/require"

	"nodelet.dev/nodelet/internal/server"
)

// Restart requests reach the agent, and its errors reach the client.
func TestRestart(t *testing.T) {
	a := &fakeAgent{}
	send := func(method, path string) (code int, body string) {
		w := httptest.NewRecorder()
		server.Handler(a).ServeHTTP(w, httptest.NewRequestWithContext(t.Context(), method, path, http.NoBody))
		return w.Code, w.Body.String()
	}
	code, body := send(http.MethodPost, "/restart/shop/web?container=app&container=db")
	require.Equal(t, http.StatusOK, code)
	require.JSONEq(t, `{"token": "t1"}`, body)
	require.Equal(t, []string{"shop", "web", "app", "db"}, a.restarted)
	code, body = send(http.MethodPost, "/restart/shop/nope")
	require.Equal(t, http.StatusNotFound, code)
	require.Equal(t, "no such pod\n", body)
	code, _ = send(http.MethodPost, "/restart/shop/web?container=")
	require.Equal(t, http.StatusBadRequest, code)
	code, _ = send(http.MethodGet, "/restart/shop/web")
	require.Equal(t, http.StatusMethodNotAllowed, code)
}
