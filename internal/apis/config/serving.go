package config

import (
	"cmp"
	"crypto/tls"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"strconv"
	"strings"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

// Authorization configures the authorization of requests to the kubelet API.
type Authorization struct {
	// Webhook configures authorization by the API server.
	Webhook WebhookAuthorization `json:"webhook,omitzero"`
}

// WebhookAuthorization configures the cache of the API server's decisions.
type WebhookAuthorization struct {
	// CacheAuthorizedTTL is how long a decision to allow a request is cached. Unset means 5m, and 0s disables
	// caching.
	CacheAuthorizedTTL *metav1.Duration `json:"cacheAuthorizedTTL,omitempty"`
	// CacheUnauthorizedTTL is how long a decision to deny a request is cached. Unset means 30s, and 0s disables
	// caching.
	CacheUnauthorizedTTL *metav1.Duration `json:"cacheUnauthorizedTTL,omitempty"`
}

// HealthzAddress returns the host:port of the health endpoint, or "" if it is disabled.
func (c *Configuration) HealthzAddress() string {
	if c.HealthzPort == 0 {
		return ""
	}
	return net.JoinHostPort(cmp.Or(c.HealthzBindAddress, "127.0.0.1"), strconv.Itoa(int(c.HealthzPort)))
}

// TLS returns the protocol settings of the kubelet API. The configuration must be valid.
func (c *Configuration) TLS() *tls.Config {
	out := &tls.Config{MinVersion: tlsVersion(c.TLSMinVersion)}
	for _, name := range c.TLSCipherSuites {
		out.CipherSuites = append(out.CipherSuites, cipherSuite(name))
	}
	for _, id := range c.TLSCurvePreferences {
		out.CurvePreferences = append(out.CurvePreferences, tls.CurveID(id))
	}
	return out
}

// tlsVersion returns 0 for an unknown name.
func tlsVersion(name string) uint16 {
	return map[string]uint16{
		"": tls.VersionTLS12, "VersionTLS10": tls.VersionTLS10, "VersionTLS11": tls.VersionTLS11,
		"VersionTLS12": tls.VersionTLS12, "VersionTLS13": tls.VersionTLS13,
	}[name]
}

// cipherSuite returns 0 for an unknown name.
func cipherSuite(name string) uint16 {
	if strings.HasSuffix(name, "_CHACHA20_POLY1305") { // the older spelling, which hardening guides still use
		name += "_SHA256"
	}
	for _, s := range slices.Concat(tls.CipherSuites(), tls.InsecureCipherSuites()) {
		if s.Name == name {
			return s.ID
		}
	}
	return 0
}

func (c *Configuration) checkServing(l *errorList) {
	l.check(tlsVersion(c.TLSMinVersion) != 0, "tlsMinVersion", "%q is not a TLS version, such as VersionTLS13", c.TLSMinVersion)
	for i, name := range c.TLSCipherSuites {
		l.check(cipherSuite(name) != 0, fmt.Sprintf("tlsCipherSuites[%d]", i),
			"%q is not a cipher suite, such as TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256", name)
	}
	for i, id := range c.TLSCurvePreferences {
		known := id > 0 && id < 1<<16 && !strings.HasPrefix(tls.CurveID(id).String(), "CurveID(")
		l.check(known, fmt.Sprintf("tlsCurvePreferences[%d]", i), "%d is not a supported key exchange, such as 29 for X25519", id)
	}
	l.check(c.HealthzPort >= 0 && c.HealthzPort < 1<<16, "healthzPort", "%d is not a port", c.HealthzPort)
	_, err := netip.ParseAddr(c.HealthzBindAddress)
	l.check(c.HealthzBindAddress == "" || err == nil, "healthzBindAddress", "%q is not an IP address", c.HealthzBindAddress)
}
