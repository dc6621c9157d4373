package reach

import (
	"crypto/tls"
	"fmt"
	"net/http"
	"net/url"
	"strings"

	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/pod"
)

// maxHeaderBytes limits the size of response headers.
const maxHeaderBytes = 64 << 10

// Request builds the request of an httpGet probe or lifecycle hook for the pod IP ip. Errors have pod.ClassInvalid.
func Request(c *corev1.Container, ip string, get *corev1.HTTPGetAction, userAgent string) (*http.Request, error) {
	address, err := Address(c, ip, get.Host, get.Port)
	if err != nil {
		return nil, err
	}
	target, err := url.Parse(get.Path)
	if err != nil {
		target = &url.URL{Path: get.Path} // treat it as a literal path
	}
	target.Scheme, target.Host = "http", address
	if strings.EqualFold(string(get.Scheme), string(corev1.URISchemeHTTPS)) {
		target.Scheme = "https"
	}
	r, err := http.NewRequest(http.MethodGet, target.String(), http.NoBody) //nolint:noctx // the caller sets the context
	if err != nil {
		return nil, pod.Errorf(pod.ClassInvalid, "", "cannot build the HTTP request: %w", err)
	}
	setHeaders(r, get.HTTPHeaders, userAgent)
	return r, nil
}

// maxRedirects is how many redirects on one host are followed.
const maxRedirects = 10

// Client returns an HTTP client that uses one connection per request and no proxy. It skips certificate verification,
// because probes check health and not identity. A redirect to another host is returned as the response.
func Client() *http.Client {
	return &http.Client{CheckRedirect: checkRedirect, Transport: &http.Transport{
		DialContext: Dialer().DialContext, DisableKeepAlives: true, DisableCompression: true,
		TLSClientConfig:        &tls.Config{InsecureSkipVerify: true},
		MaxResponseHeaderBytes: maxHeaderBytes,
	}}
}

// checkRedirect follows only redirects to the same host.
func checkRedirect(r *http.Request, via []*http.Request) error {
	if r.URL.Hostname() != via[0].URL.Hostname() {
		return http.ErrUseLastResponse
	}
	if len(via) >= maxRedirects {
		return fmt.Errorf("stopped after %d redirects", maxRedirects)
	}
	return nil
}

// setHeaders adds the headers from the spec, keeping duplicates. User-Agent and Accept have defaults, which an empty
// value suppresses. Host sets the request's host.
func setHeaders(r *http.Request, headers []corev1.HTTPHeader, userAgent string) {
	for _, h := range headers {
		r.Header.Add(h.Name, h.Value)
	}
	r.Host = r.Header.Get("Host")
	r.Header.Del("Host")
	if _, found := r.Header["User-Agent"]; !found {
		r.Header.Set("User-Agent", userAgent)
	}
	accept, found := r.Header["Accept"]
	switch {
	case !found:
		r.Header.Set("Accept", "*/*")
	case accept[0] == "":
		r.Header.Del("Accept")
	}
	// An empty User-Agent stays in the map, or net/http would send its default.
}
