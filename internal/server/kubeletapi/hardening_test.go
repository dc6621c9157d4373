package kubeletapi

import (
	"context"
	"crypto/tls"
	"net"
	"net/http"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"nodelet.dev/nodelet/internal/apis/config"
)

func TestDebuggingHandlersCanBeDisabled(t *testing.T) {
	get := newAuthorizedClient(t, func(o *Options) {
		o.Config = config.NewCurrent(config.Configuration{EnableDebuggingHandlers: new(false)})
	})
	for _, path := range []string{
		"/exec/shop/web/app?command=sh&output=1", "/attach/shop/web/app?output=1", "/portForward/shop/web", "/containerLogs/shop/web/app",
		"/runningpods/", "/configz", "/logs/",
	} {
		code, body := get(path)
		require.Equal(t, http.StatusMethodNotAllowed, code, path)
		require.Contains(t, body, "enableDebuggingHandlers is false")
	}
	for _, path := range []string{"/pods", "/healthz/ping", "/stats/summary", "/metrics/resource"} {
		code, _ := get(path)
		require.Equal(t, http.StatusOK, code, path)
	}
}

func TestAuthorizationCachePeriodsAreConfigurable(t *testing.T) {
	c, client := newFakeAPIServer(t, "get proxy")
	short := &metav1.Duration{Duration: time.Nanosecond}
	h := newHandler(options(&fakeAgent{}, client, config.Configuration{
		Authorization: config.Authorization{Webhook: config.WebhookAuthorization{CacheAuthorizedTTL: short, CacheUnauthorizedTTL: short}},
	}))
	for _, granted := range []bool{true, false, true} {
		c.mu.Lock()
		c.granted["get proxy"] = granted
		c.mu.Unlock()
		code, _ := doRequest(t, h, "alice's", http.MethodGet, "/containerLogs/shop/web/app")
		require.Equal(t, granted, code == http.StatusOK, code)
	}
}

func TestServerCanBeDisabled(t *testing.T) {
	require.NoError(t, Run(t.Context(), options(&fakeAgent{}, nil, config.Configuration{EnableServer: new(false)})), "Run returns immediately")
}

func TestTLSSettingsRestrictHandshakes(t *testing.T) {
	const aes128, aes256 = tls.TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256, tls.TLS_ECDHE_RSA_WITH_AES_256_GCM_SHA384
	for name, c := range map[string]struct {
		server            config.Configuration
		accepted, refused *tls.Config
	}{
		"version": {config.Configuration{TLSMinVersion: "VersionTLS13"}, &tls.Config{}, &tls.Config{MaxVersion: tls.VersionTLS12}},
		"cipher": {
			config.Configuration{TLSCipherSuites: []string{tls.CipherSuiteName(aes256)}},
			&tls.Config{MaxVersion: tls.VersionTLS12, CipherSuites: []uint16{aes256}},
			&tls.Config{MaxVersion: tls.VersionTLS12, CipherSuites: []uint16{aes128}},
		},
		"curve": {
			config.Configuration{TLSCurvePreferences: []int32{int32(tls.CurveP384)}},
			&tls.Config{}, &tls.Config{CurvePreferences: []tls.CurveID{tls.X25519}},
		},
	} {
		t.Run(name, func(t *testing.T) {
			free, err := net.Listen("tcp", "127.0.0.1:0")
			require.NoError(t, err)
			require.NoError(t, free.Close())
			c.server.RootDirectory, c.server.Address, c.server.Port = t.TempDir(), "127.0.0.1", int32(free.Addr().(*net.TCPAddr).Port)
			_, client := newFakeAPIServer(t)
			ctx, stop := context.WithCancel(t.Context())
			ended := make(chan error, 1)
			go func() { ended <- Run(ctx, options(&fakeAgent{}, client, c.server)) }()
			handshake := func(settings *tls.Config) error {
				settings.InsecureSkipVerify = true
				conn, err := tls.Dial("tcp", free.Addr().String(), settings)
				if err != nil {
					return err
				}
				return conn.Close()
			}
			require.Eventually(t, func() bool { return handshake(c.accepted) == nil }, time.Minute, 20*time.Millisecond)
			require.ErrorContains(t, handshake(c.refused), "remote error: tls")
			stop()
			require.NoError(t, <-ended)
		})
	}
}
