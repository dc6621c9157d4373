package access

import (
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/apis/objects"
	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/podsync"
	"nodelet.dev/nodelet/internal/podsync/cache"
)

func TestTokenIsRejectedAfterPodTerminates(t *testing.T) {
	m, pods := newFixture(t), cache.New()
	p := &corev1.Pod{Namespace: "shop", Name: "web", UID: "1"}
	tokenOf := func(m *fixture) string { return string(NewPodServer(m.store, pods, nil).keys.token(podUser(p))) }
	token := tokenOf(m)
	require.NoError(t, m.open().Disable())
	srv := NewPodServer(m.store, pods, objects.NewCache()) // agent restart
	require.Nil(t, srv.Issue(p, nil), "the account has no binding")

	s := httptest.NewUnstartedServer(srv.authenticate(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		_, _ = io.WriteString(w, UserOf(r.Context()).Name)
		w.(http.Flusher).Flush()
		<-r.Context().Done()
	})))
	s.Listener = limitConnections(2, nil)(s.Listener)
	s.Start()
	t.Cleanup(s.Close)
	s.Client().Timeout = time.Minute
	watch := func(token string, code int) io.Reader {
		r, err := http.NewRequestWithContext(t.Context(), http.MethodGet, s.URL, http.NoBody)
		require.NoError(t, err)
		r.Header.Set("Authorization", "Bearer "+token)
		response, err := s.Client().Do(r)
		require.NoError(t, err)
		t.Cleanup(func() { _ = response.Body.Close() })
		require.Equal(t, code, response.StatusCode)
		return response.Body
	}
	watch(token, http.StatusUnauthorized)
	pods.Put(podsync.Report{Pod: p, Record: pod.Record{Suspension: &pod.Suspension{}}})
	watch(token, http.StatusUnauthorized)
	pods.Put(podsync.Report{Pod: p, Deletion: &pod.Stop{Deadline: pod.Timestamp{Wall: time.Now().Add(-2 * deletionLeeway)}}})
	watch(token, http.StatusUnauthorized)
	pods.Put(podsync.Report{Pod: p})
	for _, bad := range []string{"", "..", token[:len(token)-1], tokenOf(newFixture(t))} {
		watch(bad, http.StatusUnauthorized)
	}
	open := watch(token, http.StatusOK)
	watch(token, http.StatusOK)
	watch(token, http.StatusTooManyRequests)

	pods.Put(podsync.Report{Pod: p, Status: &corev1.PodStatus{Phase: corev1.PodSucceeded}})
	user, err := io.ReadAll(open)
	require.NoError(t, err)
	require.Equal(t, "system:serviceaccount:shop:default", string(user))
	watch(token, http.StatusUnauthorized)
}

func TestOnlyPodAddressesAreAdmitted(t *testing.T) {
	pods := cache.New()
	srv := NewPodServer(newFixture(t).store, pods, nil)
	admitted := func() (out []string) {
		for _, ip := range []string{"198.51.100.2", "198.51.100.3", "127.0.0.1"} {
			if srv.allowsSource(netip.MustParseAddr(ip)) {
				out = append(out, ip)
			}
		}
		return out
	}
	pods.Put(podsync.Report{Pod: &corev1.Pod{}, Status: &corev1.PodStatus{PodIPs: []corev1.PodIP{{IP: "198.51.100.2"}}}})
	require.Equal(t, []string{"198.51.100.2"}, admitted())
	pods.Put(podsync.Report{Pod: &corev1.Pod{Spec: corev1.PodSpec{HostNetwork: true}}})
	require.Equal(t, []string{"127.0.0.1"}, admitted())
}

func TestOtherClientsCannotExhaustAdminConnections(t *testing.T) {
	m := newFixture(t)
	srv := m.open()
	admin, view := m.enable(srv, anyPort, false), m.enable(srv, "", true)
	require.Equal(t, addressOf(admin), srv.Address())
	var watch io.ReadCloser
	for range maxConnections {
		body, err := m.request(view, "/watch")
		require.NoError(t, err)
		t.Cleanup(func() { _ = body.Close() })
		watch = body
	}
	require.Contains(t, m.whoami(view), "TooManyRequests")

	var idle []net.Conn
	for range maxConnections + 1 {
		conn, err := new(net.Dialer).DialContext(t.Context(), "tcp", srv.Address())
		require.NoError(t, err)
		t.Cleanup(func() { _ = conn.Close() })
		idle = append(idle, conn)
	}
	require.NoError(t, idle[0].SetDeadline(time.Now().Add(5*time.Second))) // before the handshake times out
	_, err := idle[0].Read(make([]byte, 1))
	require.ErrorIs(t, err, io.EOF)
	require.Equal(t, "{nodelet-admin false}", m.whoami(admin))

	require.NoError(t, watch.Close())
	require.Eventually(t, func() bool { return m.whoami(view) == "{nodelet-view true}" }, time.Minute, 10*time.Millisecond)
	require.NoError(t, srv.Disable())
	require.Empty(t, srv.Address())
}

func FuzzToken(f *testing.F) {
	keys := podKeys{TokenKey: "key"}
	f.Add(string(keys.token(User{Pod: "a"})))
	f.Add("..")
	f.Fuzz(func(t *testing.T, token string) {
		c := unverifiedClaims(token)
		require.Equal(t, c, unverifiedClaims(string(keys.token(User{Name: c.Subject, Pod: c.Pod, Generation: c.Generation}))))
	})
}
